//! Checks that what a backup has written is in the repository.
//!
//! A write to a file system can succeed and be lost: while a disk is unmounted, its mount point takes the files. Each
//! check therefore reads the description first, which a bare mount point lacks.

use crate::crew::Crew;
use crate::hash::Hash;
use crate::manifest::Backup;
use crate::objects::MAPS;
use crate::repository::Repository;
use anyhow::{Result, ensure};
use std::collections::{BTreeMap, BTreeSet};

impl Repository {
    /// `objects` has the names by path.
    pub(crate) async fn confirm_objects(
        &self,
        objects: &BTreeMap<String, Hash>,
        healed: &BTreeSet<Hash>,
    ) -> Result<()> {
        if !self.store.is_file_system() || mutant!("written objects are not confirmed") {
            return Ok(());
        }
        self.check().await?;
        let mut crew = Crew::downloads();
        for (path, name) in objects {
            crew.start(self.clone().confirm_object(path.clone(), healed.get(name).copied())).await?;
        }
        while crew.next().await?.is_some() {}
        Ok(())
    }

    async fn confirm_object(self, path: String, healed: Option<Hash>) -> Result<()> {
        let is_stored = match healed {
            None => self.has_object(&path).await?,
            // The damaged file exists too, so only the content is proof.
            Some(name) if path.starts_with(MAPS) => self.map(name).await.map(|_| true)?,
            Some(name) => self.salvage_data(name).await?.lost.is_empty(),
        };
        ensure!(is_stored, self.lost_write(&path));
        Ok(())
    }

    pub(crate) async fn confirm_manifest(&self, backup: &Backup) -> Result<()> {
        if self.store.is_file_system() {
            self.check().await?;
            ensure!(self.find(&backup.name).await?.as_ref() == Some(backup), self.lost_write(&backup.name));
        }
        Ok(())
    }

    fn lost_write(&self, what: &str) -> String {
        format!("{} was written, but is not there: check that its disk stays mounted, and try again", self.shown(what))
    }
}
