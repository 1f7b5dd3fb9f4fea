//! Where a repository is: a folder, a bucket of an object store, or a folder of an SFTP server.

use crate::store::DESCRIPTION;
use anyhow::{Context, Result, bail, ensure};
use std::path::{Path, PathBuf};

#[derive(Debug, PartialEq, Eq)]
pub enum Location<'l> {
    Folder(PathBuf),
    /// Its bucket, or container, and a prefix.
    ObjectStore(Protocol, &'l str, &'l str),
    /// `[USER@]HOST[:PORT]`, and a path.
    Sftp(&'l str, &'l str),
}

/// Whose protocol an object store speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    S3,
    Oss,
    Swift,
}

impl Location<'_> {
    pub fn parse(text: &str) -> Result<Location<'_>> {
        let Some((scheme, place)) = text.split_once("://") else { return folder(text, text) };
        let (name, path) = place.split_once('/').unwrap_or((place, ""));
        // Addresses appear in logs and in the cluster's state.
        let has_password = name.rsplit_once('@').is_some_and(|(user, _)| user.contains(':'));
        ensure!(!has_password, "credentials do not belong in a repository's URL: see `levee backup init --help`");
        let store = match scheme {
            "file" => return folder(text, place),
            "sftp" => {
                ensure!(!name.is_empty() && !path.is_empty(), "{text} is not complete: sftp://USER@HOST/PATH");
                return Ok(Location::Sftp(name, path));
            }
            "s3" => Protocol::S3,
            "oss" => Protocol::Oss,
            "swift" => Protocol::Swift,
            _ => bail!(
                "'{scheme}://' is not known: a repository is a directory, s3://BUCKET/PREFIX, oss://BUCKET/PREFIX, \
                 swift://CONTAINER/PREFIX or sftp://USER@HOST/PATH"
            ),
        };
        ensure!(!name.is_empty(), "{text} lacks a bucket: {scheme}://BUCKET/PREFIX");
        Ok(Location::ObjectStore(store, name, path))
    }
}

/// Whether a location without a known scheme was probably not meant as a directory below the current one: it is written
/// as for scp, NFS, rclone or Windows, lacks its colon, or has a `~` or `$` that no shell has expanded.
pub fn looks_remote(text: &str) -> bool {
    match text.split_once("://") {
        Some((scheme, path)) => scheme == "file" && !path.starts_with(['/', '.']),
        None => {
            let (first, rest) = text.split_once('/').unwrap_or((text, ""));
            let lacks_colon = ["s3", "oss", "swift", "sftp", "file"].contains(&first) && rest.starts_with('/');
            lacks_colon || first.contains([':', '@']) || first.starts_with(['~', '$', '\\'])
        }
    }
}

fn folder<'l>(text: &str, path: &str) -> Result<Location<'l>> {
    // 0.2.0 has created repositories under such names.
    ensure!(
        !looks_remote(text) || Path::new(path).join(DESCRIPTION).exists(),
        "'{text}' would be a directory on this machine: write sftp://USER@HOST/PATH or s3://BUCKET/PREFIX for a \
         server, or begin a local path with / or ./"
    );
    Ok(Location::Folder(std::path::absolute(path).context("a directory must be named")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_told_by_their_schemes() {
        let store = |store, name, path| Location::ObjectStore(store, name, path);
        let good = [
            ("s3://b/a/c", store(Protocol::S3, "b", "a/c")),
            ("oss://b", store(Protocol::Oss, "b", "")),
            ("swift://c/p", store(Protocol::Swift, "c", "p")),
            ("sftp://me@host:22/srv/backups", Location::Sftp("me@host:22", "srv/backups")),
            ("file:///srv", Location::Folder("/srv".into())),
            ("/srv/a:b", Location::Folder("/srv/a:b".into())),
            ("/srv", Location::Folder("/srv".into())),
        ];
        for (text, place) in good {
            assert_eq!(Location::parse(text).unwrap(), place);
        }
        assert!(Location::parse("./nas:/srv").is_ok());
        let remote = ["me@nas:/srv", "nas:/srv", "nas:srv", "s3:/b/p", "s3:b", "[::1]:/srv", "~/b", "file://nas/srv"];
        let remote = remote.into_iter().chain(["s3//b/p", "me@nas/srv", "$HOME/b"]);
        for bad in ["", "s3://", "oss:///p", "sftp://host", "sftp:///p", "ftp://host/p"].into_iter().chain(remote) {
            assert!(Location::parse(bad).is_err(), "{bad}");
        }
    }
}
