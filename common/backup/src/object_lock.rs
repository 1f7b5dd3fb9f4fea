//! S3 Object Lock: the store refuses to delete a version of an object until its retention ends.
//!
//! Levee never deletes a version. Its deletions add delete markers, which the store always accepts and which would hide
//! a protected backup, so it checks the retention itself first. Locks and the catalog are hidden and replaced freely.
//!
//! A bucket's default retention begins with each upload, but backups share objects. So before a backup is published,
//! all that it needs is retained for longer than its manifest will be.

use crate::crew::Crew;
use crate::limits::RETENTION_SURPLUS_DIVISOR;
use crate::manifest::Backup;
use crate::objects::{DATA, MAPS};
use crate::repository::Repository;
use crate::store::{DESCRIPTION, DESCRIPTION_COPY, Retained, Version};
use anyhow::{Context, Result};
use std::collections::BTreeSet;
use std::time::Duration;

/// Object Lock protects this backup from deletion.
#[derive(Debug)]
pub struct Locked {
    pub name: String,
    /// `None`: it has a legal hold.
    pub until_ms: Option<u64>,
}

impl std::fmt::Display for Locked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Object Lock protects backup {}", self.name)
    }
}

impl std::error::Error for Locked {}

/// The retention that the objects of a new backup need.
#[derive(Clone, Copy)]
struct Extension {
    /// Those that end earlier are extended. It leaves time to publish the manifest.
    needed_ms: u64,
    /// Later than needed, so that the next backups find most objects retained.
    to: Retained,
}

impl Repository {
    /// For how long the bucket protected the repository's description when it was created.
    pub async fn initial_retention(&self) -> Result<Option<Duration>> {
        Ok(self.store.version(DESCRIPTION).await?.as_ref().and_then(Version::period))
    }

    /// Those of the paths that are locked.
    pub(crate) async fn locked(&self, paths: &[String]) -> Result<BTreeSet<String>> {
        let Some(first) = paths.first() else { return Ok(BTreeSet::new()) };
        if !self.store.keeps_versions() && self.store.version(first).await?.is_none() {
            return Ok(BTreeSet::new());
        }
        let if_locked = |(repository, path): (Repository, String)| async move {
            Ok(repository.store.version(&path).await?.is_some_and(|it| it.is_locked()).then_some(path))
        };
        let checks: Vec<_> = paths.iter().map(|path| if_locked((self.clone(), path.clone()))).collect();
        Ok(crate::crew::all(checks).await?.into_iter().flatten().collect())
    }

    /// `recent` is a file that was just written, and so shows the bucket's default retention.
    pub(crate) async fn extend_retention(&self, backup: &Backup, recent: &str) -> Result<()> {
        let Some(version) = self.store.version(recent).await? else { return Ok(()) };
        let (Some(default), Some(period)) = (version.retained, version.period()) else { return Ok(()) };
        let surplus_ms = period.as_millis() as u64 / RETENTION_SURPLUS_DIVISOR;
        let to = Retained { until_ms: default.until_ms + surplus_ms, ..default };
        let extension = Extension { needed_ms: default.until_ms + surplus_ms / 2, to };
        let mut crew = Crew::downloads();
        for path in [DESCRIPTION, DESCRIPTION_COPY] {
            crew.start(self.clone().extend(path.into(), extension)).await?;
        }
        for map in backup.maps.values().collect::<BTreeSet<_>>() {
            crew.start(self.clone().extend(format!("{MAPS}{map}"), extension)).await?;
            for object in self.map(*map).await?.objects() {
                crew.start(self.clone().extend(format!("{DATA}{object}"), extension)).await?;
            }
        }
        while crew.next().await?.is_some() {}
        Ok(())
    }

    /// A missing object is left to `verify`, which records it so that the next backup heals it.
    async fn extend(self, path: String, Extension { needed_ms, to }: Extension) -> Result<()> {
        let suffices = |version: &Version| version.retained.is_some_and(|it| it.until_ms >= needed_ms);
        let Some(version) = self.store.version(&path).await?.filter(|it| !suffices(it)) else { return Ok(()) };
        // The mode of a running retention cannot be changed.
        let running = version.retained.filter(|it| it.until_ms > version.now_ms);
        let retained = Retained { until_ms: to.until_ms, ..running.unwrap_or(to) };
        let Err(error) = self.store.retain(&path, &version, retained).await else { return Ok(()) };
        // Another backup may have extended it further, and it cannot be shortened.
        if self.store.version(&path).await?.as_ref().is_some_and(suffices) {
            return Ok(());
        }
        Err(error).with_context(|| format!("cannot extend the retention of {path} (s3:PutObjectRetention)"))
    }
}
