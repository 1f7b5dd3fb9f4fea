//! The token and the authorities that options and environment variables name.

use super::files::{in_directory, read_authorities, read_token, token_in};
use super::profile::Profile;
use crate::cli::Global;
use crate::errors::Usage;
use levee_api_client::Access;
use levee_proto::api::Secret;
use levee_trust::Token;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// It is removed from the environment of daemons and of QEMU.
pub const TOKEN_VARIABLE: &str = "LEVEE_TOKEN";

/// An empty variable counts as absent.
pub fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

fn file(option: Option<&PathBuf>, name: &str) -> Option<PathBuf> {
    option.cloned().or_else(|| variable(name).map(PathBuf::from))
}

fn ca_file(global: &Global) -> Option<PathBuf> {
    file(global.ca_file.as_ref(), "LEVEE_CA_FILE")
}

/// The same options, with the files of options and environment as absolute paths.
pub fn with_absolute_files(global: &Global) -> std::io::Result<Global> {
    let mut global = global.clone();
    global.ca_file = ca_file(&global).map(std::path::absolute).transpose()?;
    global.token_file = file(global.token_file.as_ref(), "LEVEE_TOKEN_FILE").map(std::path::absolute).transpose()?;
    Ok(global)
}

pub fn token(global: &Global) -> anyhow::Result<Option<Secret>> {
    match variable(TOKEN_VARIABLE) {
        Some(text) => token_in(&text.to_string_lossy(), TOKEN_VARIABLE).map(Some),
        None => file(global.token_file.as_ref(), "LEVEE_TOKEN_FILE").map(|path| read_token(&path)).transpose(),
    }
}

/// Trusts the authorities of `--ca-file`, or else the one that the token names.
pub fn access_with(global: &Global, token: Secret) -> anyhow::Result<Access> {
    if let Some(path) = ca_file(global) {
        return Ok(Access::new(token, &read_authorities(&path)?));
    }
    let missing = || Usage("an OIDC token needs --ca-file with the output of `levee security ca show`".into());
    Ok(Access { authorities: vec![Token::parse(&token.0).ok_or_else(missing)?.authority], token })
}

/// The access to the cluster at `urls`: with the given token, else with that in `dir`, else with the login's.
pub fn access(global: &Global, urls: &[String], dir: Option<&Path>) -> anyhow::Result<Option<Access>> {
    if let Some(token) = token(global)? {
        return access_with(global, token).map(Some);
    }
    match saved(urls, dir)? {
        Some(saved) if ca_file(global).is_some() => access_with(global, saved.token).map(Some),
        saved => Ok(saved),
    }
}

/// The same, whatever options and environment say.
pub fn saved(urls: &[String], dir: Option<&Path>) -> anyhow::Result<Option<Access>> {
    match dir.map(in_directory).transpose()?.flatten() {
        Some(access) => Ok(Some(access)),
        None => Ok(Profile::current()?.filter(|profile| profile.is_for(urls)).map(|profile| profile.access)),
    }
}
