//! What `levee login` remembers: one cluster, and the access to it.

use super::files::{read, token_in};
use crate::client::Access;
use crate::values;
use anyhow::Context;
use levee_client::with_tls;
use serde::{Deserialize, Serialize};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

#[derive(Serialize, Deserialize)]
pub struct Profile {
    pub urls: Vec<String>,
    #[serde(flatten)]
    pub access: Access,
}

impl Profile {
    /// Where this user's login is kept.
    pub fn path() -> anyhow::Result<PathBuf> {
        let dir = |name| std::env::var_os(name).map(PathBuf::from).filter(|dir| dir.is_absolute());
        let config = dir("XDG_CONFIG_HOME").or_else(|| Some(dir("HOME")?.join(".config")));
        Ok(config.context("there is no place for a login: set HOME or XDG_CONFIG_HOME")?.join("levee/login.json"))
    }

    /// None if this user is not logged in.
    pub fn current() -> anyhow::Result<Option<Profile>> {
        Profile::path().map_or(Ok(None), |path| Profile::load(&path))
    }

    pub fn load(path: &Path) -> anyhow::Result<Option<Profile>> {
        if !path.exists() {
            return Ok(None);
        }
        // The parser's message is dropped, since it could quote the token.
        let profile = serde_json::from_str(&read(path)?).ok().filter(Profile::is_valid);
        profile.map(Some).with_context(|| format!("{} is damaged: delete it, and log in again", path.display()))
    }

    fn is_valid(&self) -> bool {
        let has_urls = !self.urls.is_empty() && self.urls.iter().all(|url| values::url(url).is_ok());
        has_urls && token_in(&self.access.token.0, "the login").is_ok()
    }

    pub fn store(&self, path: &Path) -> anyhow::Result<()> {
        if let Some(dir) = path.parent() {
            let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
            created.with_context(|| format!("cannot create {}", dir.display()))?;
        }
        levee_trust::write_private(path, &(serde_json::to_string_pretty(self)? + "\n")).context("cannot save the login")
    }

    pub fn is_for(&self, urls: &[String]) -> bool {
        share_a_server(&self.urls, urls)
    }
}

/// Schemes are ignored, because a cluster keeps its addresses when it is secured.
pub fn share_a_server(these: &[String], those: &[String]) -> bool {
    these.iter().any(|this| those.iter().any(|that| with_tls(this) == with_tls(that)))
}
