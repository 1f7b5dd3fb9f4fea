//! What `levee login` remembers: one cluster, and the access to it.

use super::files::{read, token_in};
use crate::values;
use anyhow::{Context, ensure};
use levee_api_client::{Access, share_a_server};
use serde::{Deserialize, Serialize};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

const FORMAT: u32 = 1;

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
        let profile: Profile = levee_format::from_json(path.display(), read(path)?.as_bytes(), FORMAT)
            .map_err(|error| error.if_damaged("delete it, and log in again"))?;
        ensure!(profile.is_valid(), levee_format::Error::unexpected(path.display(), "a URL or the token is invalid"));
        Ok(Some(profile))
    }

    /// Call before replacing or deleting a login: refuses one that states a newer version.
    pub fn check_version(path: &Path) -> Result<(), levee_format::Error> {
        read(path).map_or(Ok(()), |text| levee_format::check_json(path.display(), text.as_bytes(), FORMAT))
    }

    fn is_valid(&self) -> bool {
        let has_urls = !self.urls.is_empty() && self.urls.iter().all(|url| values::url(url).is_ok());
        has_urls && token_in(&self.access.token.0, "the login").is_ok()
    }

    pub fn store(&self, path: &Path) -> anyhow::Result<()> {
        Profile::check_version(path)?;
        if let Some(dir) = path.parent() {
            let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
            created.with_context(|| format!("cannot create {}", dir.display()))?;
        }
        let text = serde_json::to_string_pretty(&levee_format::versioned(self, FORMAT))? + "\n";
        levee_trust::write_private(path, &text).context("cannot save the login")
    }

    pub fn is_for(&self, urls: &[String]) -> bool {
        share_a_server(&self.urls, urls)
    }
}
