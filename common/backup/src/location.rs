//! Where a repository is: a folder, a bucket of an object store, or a folder of an SFTP server.
//!
//! What it takes to enter comes from the environment, as other clients take it: for `s3://` from `AWS_ENDPOINT_URL`,
//! `AWS_REGION`, `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or from `~/.aws`; for `oss://` from `OSS_ENDPOINT`,
//! `ALIBABA_CLOUD_ACCESS_KEY_ID` and `ALIBABA_CLOUD_ACCESS_KEY_SECRET`; for `swift://` from `OS_STORAGE_URL` and
//! `OS_AUTH_TOKEN`, as `swift auth` prints them. For `sftp://`, `ssh` does it, as its own configuration says.

use crate::limits::{REQUEST_TIMEOUT, RETRIES, SFTP_REQUESTS};
use anyhow::{Context, Result, bail, ensure};
use opendal::Operator;
use opendal::layers::{ConcurrentLimitLayer, RetryLayer, TimeoutLayer};
use opendal::services::{Fs, Oss, S3, Sftp, Swift};
use std::env::var_os;
use std::path::{Path, PathBuf};

/// An object store asks for a region, whether it has any or not.
const REGION: &str = "us-east-1";
/// Files are written there before they get their names.
pub const UNNAMED: &str = ".unnamed/";

#[derive(Debug, PartialEq, Eq)]
pub enum Location<'l> {
    Folder(PathBuf),
    /// Its bucket, or container, and a prefix.
    ObjectStore(Store, &'l str, &'l str),
    /// `[USER@]HOST[:PORT]`, and a path.
    Sftp(&'l str, &'l str),
}

/// Whose protocol an object store speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Store {
    S3,
    Oss,
    Swift,
}

impl Location<'_> {
    pub fn parse(text: &str) -> Result<Location<'_>> {
        let folder = |path: &str| Ok(Location::Folder(std::path::absolute(path).context("a directory must be named")?));
        let Some((scheme, place)) = text.split_once("://") else { return folder(text) };
        let (name, path) = place.split_once('/').unwrap_or((place, ""));
        // Addresses appear in logs and in the cluster's state.
        let has_password = name.rsplit_once('@').is_some_and(|(user, _)| user.contains(':'));
        ensure!(!has_password, "credentials do not belong in a repository's URL: see `levee backup init --help`");
        let store = match scheme {
            "file" => return folder(place),
            "sftp" => {
                ensure!(!name.is_empty() && !path.is_empty(), "{text} is not complete: sftp://USER@HOST/PATH");
                return Ok(Location::Sftp(name, path));
            }
            "s3" => Store::S3,
            "oss" => Store::Oss,
            "swift" => Store::Swift,
            _ => bail!(
                "'{scheme}://' is not known: a repository is a directory, s3://BUCKET/PREFIX, oss://BUCKET/PREFIX, \
                 swift://CONTAINER/PREFIX or sftp://USER@HOST/PATH"
            ),
        };
        ensure!(!name.is_empty(), "{text} lacks a bucket: {scheme}://BUCKET/PREFIX");
        Ok(Location::ObjectStore(store, name, path))
    }

    /// What reads and writes there. A folder is made if it is missing.
    pub fn connect(&self) -> Result<Operator> {
        let operator = match self {
            Location::Folder(path) => {
                let text = |path: &Path| Some(path.to_str()?.to_string());
                let (root, unnamed) = (text(path), text(&path.join(UNNAMED)));
                let (root, unnamed) = root.zip(unnamed).with_context(|| format!("{} is not UTF-8", path.display()))?;
                Operator::new(Fs::default().root(&root).atomic_write_dir(&unnamed))?
            }
            Location::ObjectStore(store, bucket, prefix) => store.connect(bucket, &format!("/{prefix}"))?,
            Location::Sftp(server, path) => {
                let sftp = Sftp::default().endpoint(&format!("ssh://{server}")).root(&format!("/{path}"));
                Operator::new(sftp)?.layer(ConcurrentLimitLayer::new(SFTP_REQUESTS))
            }
        };
        let timeouts = TimeoutLayer::new().with_timeout(REQUEST_TIMEOUT).with_io_timeout(REQUEST_TIMEOUT);
        let retries = RetryLayer::new().with_max_times(RETRIES).with_jitter();
        Ok(operator.layer(timeouts).layer(retries))
    }

    /// Whether a file that is being written can be seen: such files are to get their names later.
    pub fn shows_parts(&self) -> bool {
        matches!(self, Location::Sftp(..))
    }
}

impl Store {
    fn connect(self, bucket: &str, root: &str) -> Result<Operator> {
        #[allow(
            deprecated,
            reason = "the other provider takes minutes to build, for key exchanges that few stores know"
        )]
        let provider = rustls::crypto::ring::default_provider();
        // One may be installed already.
        let _ = provider.install_default();
        opendal_http_transport_reqwest::install_default();
        Ok(match self {
            Store::S3 => {
                let store = S3::default().bucket(bucket).root(root);
                let has_region = var_os("AWS_REGION").or(var_os("AWS_DEFAULT_REGION")).is_some();
                Operator::new(if has_region { store } else { store.region(REGION) })?
            }
            Store::Oss => {
                let endpoint = told("OSS_ENDPOINT", "the address of the object store")?;
                Operator::new(Oss::default().bucket(bucket).root(root).endpoint(&endpoint))?
            }
            Store::Swift => {
                let url = told("OS_STORAGE_URL", "the address of the account, as `swift auth` prints it")?;
                let token = told("OS_AUTH_TOKEN", "a token, as `swift auth` prints it")?;
                Operator::new(Swift::default().container(bucket).root(root).endpoint(&url).token(&token))?
            }
        })
    }
}

/// What a variable of the environment says.
fn told(variable: &str, what: &str) -> Result<String> {
    std::env::var(variable).with_context(|| format!("{variable} is not set: it is to be {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_told_by_their_schemes() {
        let store = |store, name, path| Location::ObjectStore(store, name, path);
        let good = [
            ("s3://b/a/c", store(Store::S3, "b", "a/c")),
            ("oss://b", store(Store::Oss, "b", "")),
            ("swift://c/p", store(Store::Swift, "c", "p")),
            ("sftp://me@host:22/srv/backups", Location::Sftp("me@host:22", "srv/backups")),
            ("file:///srv", Location::Folder("/srv".into())),
            ("/srv", Location::Folder("/srv".into())),
        ];
        for (text, place) in good {
            assert_eq!(Location::parse(text).unwrap(), place);
        }
        for bad in ["", "s3://", "oss:///p", "sftp://host", "sftp:///p", "ftp://host/p"] {
            assert!(Location::parse(bad).is_err(), "{bad}");
        }
    }
}
