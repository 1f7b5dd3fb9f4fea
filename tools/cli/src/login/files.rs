//! Files with tokens and with the certificates of authorities.

use crate::limits::MAX_CREDENTIAL_FILE;
use anyhow::{Context, ensure};
use levee_api_client::Access;
use levee_proto::api::{Authority, Secret};
use levee_trust::{Token, authorities_in, write_private};
use std::path::Path;

/// What `levee up` and `levee init` write into their directories.
pub const TOKEN_FILE: &str = "admin.token";
pub const CA_FILE: &str = "ca.pem";
/// It lies beside the login or the admin token while `levee security enable` is unfinished.
pub const PROGRESS_FILE: &str = "securing.json";

pub fn read(path: &Path) -> anyhow::Result<String> {
    let text = levee_file::read_text(path).with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(text.len() as u64 <= MAX_CREDENTIAL_FILE, "{} is too large for a token or a certificate", path.display());
    Ok(text)
}

/// Accepts Levee's tokens and JSON web tokens only, so that a wrong file is not sent anywhere.
pub fn token_in(text: &str, source: &str) -> anyhow::Result<Secret> {
    let text = text.trim_start_matches('\u{feff}').trim();
    Token::check_version(source, text)?;
    let is_jwt = text.split('.').count() == 3 && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
    ensure!(is_jwt || Token::parse(text).is_some(), "{source} does not hold a token: `levee token create` makes one");
    Ok(Secret(text.into()))
}

pub fn read_token(path: &Path) -> anyhow::Result<Secret> {
    token_in(&read(path)?, &path.display().to_string())
}

pub fn write_token(path: &Path, token: &Secret) -> anyhow::Result<()> {
    write_private(path, &format!("{}\n", token.0)).context("cannot save the token")
}

pub fn read_authorities(path: &Path) -> anyhow::Result<Vec<Authority>> {
    let wrong = || format!("{} is not what `levee security ca show` prints", path.display());
    authorities_in(&read(path)?).with_context(wrong)
}

pub fn pem(authorities: &[Authority]) -> String {
    authorities.iter().map(|authority| authority.certificate.as_str()).collect()
}

/// The same token, naming another authority. Tokens of an OIDC provider name none.
pub fn pinned(token: &Secret, authority: &str) -> Secret {
    let Some(mut token) = Token::parse(&token.0) else { return token.clone() };
    token.authority = authority.into();
    token.text()
}

/// The admin's access to the embedded cluster in this directory; none if the token was taken away.
pub fn in_directory(dir: &Path) -> anyhow::Result<Option<Access>> {
    if !dir.join(TOKEN_FILE).exists() {
        return Ok(None);
    }
    Ok(Some(Access::new(read_token(&dir.join(TOKEN_FILE))?, &read_authorities(&dir.join(CA_FILE))?)))
}
