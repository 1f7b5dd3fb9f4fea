//! `levee login`, `logout` and `whoami`.

use crate::cli::Global;
use crate::cluster::Target;
use crate::login::profile::Profile;
use crate::login::{files, given, prompt};
use crate::output::Output;
use anyhow::Context;
use levee_api_client::{Access, MetaClient};
use levee_client::with_tls;
use levee_proto::api::Session;
use serde_json::json;
use std::io::ErrorKind;

pub async fn login(global: &Global, out: &Output) -> anyhow::Result<()> {
    let (target, path) = (Target::find(global)?, Profile::path()?);
    let token = match &global.token_file {
        Some(file) => files::read_token(file)?,
        None => files::token_in(&prompt::read().context("cannot read the token")?, "standard input")?,
    };
    let access = given::access_with(global, token)?;
    let meta = target.client(Some(&access)).in_project(global.project.clone());
    let session = meta.session().await?;
    // A login during a rotation learns both authorities, and so outlasts it.
    let access = Access::new(access.token, &meta.security().await?.authorities);
    let profile = Profile { urls: target.urls.iter().map(|url| with_tls(url)).collect(), access };
    profile.store(&path)?;
    if let Some(file) = target.secured_dir().map(|dir| dir.join(files::TOKEN_FILE)).filter(|file| file.exists()) {
        out.note(&format!("note: commands that find {} use that token instead", file.display()));
    }
    out.result(&session, || format!("Logged in to {} as {}.", profile.urls.join(","), describe(&session)))
}

pub fn logout(out: &Output) -> anyhow::Result<()> {
    let path = Profile::path()?;
    Profile::check_version(&path)?;
    let (removed, text) = match std::fs::remove_file(&path) {
        Ok(()) => (true, "Logged out. The token stays valid until it expires or is revoked."),
        Err(e) if e.kind() == ErrorKind::NotFound => (false, "You were not logged in."),
        Err(e) => return Err(e).with_context(|| format!("cannot delete {}", path.display())),
    };
    out.result(&json!({ "logged_out": removed }), || text.into())
}

pub async fn whoami(meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    let session = meta.session().await?;
    out.result(&session, || describe(&session))
}

fn describe(session: &Session) -> String {
    let project = session.project.as_ref().map(|project| format!(" in project {project}")).unwrap_or_default();
    format!("{} with the role {}{project}", session.name, session.role.name())
}
