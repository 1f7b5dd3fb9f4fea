//! Records that keep the data of running restores.
//!
//! Each is a copy of the backup's manifest in `restores/`, so the backup can be deleted meanwhile. A restore works
//! without its record for as long as a backup with the same content exists: the repository may be read-only or a copy,
//! or the record may have expired while the cluster was off.

use crate::catalog::{Catalog, Event};
use crate::host::Moment;
use crate::limits::{MAX_MANIFEST, RESTORE_STALE};
use crate::manifest::{Backup, VERSIONS};
use crate::repository::{Repository, is_damage, unless_damaged};
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use uuid::Uuid;

const RESTORES: &str = "restores/";

fn path_of(id: Uuid) -> String {
    format!("{RESTORES}{id}")
}

/// What a record has beside the fields of a manifest.
#[derive(Serialize, Deserialize)]
struct Renewal {
    /// By the author's clock. Absent in the records of 0.2.0.
    renewed_ms: Option<u64>,
}

#[derive(Serialize)]
struct Record<'a> {
    #[serde(flatten)]
    backup: &'a Backup,
    #[serde(flatten)]
    renewal: Renewal,
}

pub struct BegunRestore {
    pub id: Uuid,
    pub backup: Backup,
    /// Why it has no record. The backup must then not be deleted before the restore is complete.
    pub unrecorded: Option<anyhow::Error>,
}

#[derive(Default)]
pub(crate) struct Restores {
    pub running: Vec<Backup>,
    /// Paths of records.
    pub expired: Vec<String>,
}

impl Repository {
    /// Keeps what a volume needs that is about to be restored from a backup.
    pub async fn begin_restore(&self, name: &str) -> Result<BegunRestore> {
        let (id, backup) = (self.host.new_id(), self.backup(name).await?);
        let unrecorded = self.pin(id, &backup).await.err();
        // A clean-up that no longer sees the backup will see the record.
        let is_there = self.find(name).await?.as_ref() == Some(&backup);
        if !is_there && !mutant!("a restore may begin after the deletion") {
            let _ = self.end_restore(id).await;
            anyhow::bail!("backup {name} was deleted meanwhile");
        }
        Ok(BegunRestore { id, backup, unrecorded })
    }

    /// Writes or renews a record.
    pub(crate) async fn pin(&self, id: Uuid, backup: &Backup) -> Result<()> {
        let (path, renewal) = (path_of(id), Renewal { renewed_ms: Some(self.host.now_ms()) });
        let is_new = self.store.stat(&path).await?.is_none();
        self.store.write(&path, self.encode(&path, &Record { backup, renewal }, VERSIONS)?).await?;
        if is_new {
            self.record(vec![Event::Restoring(id)]).await?;
        }
        self.store.sync().await
    }

    /// The volume has everything, or was never made.
    pub async fn end_restore(&self, id: Uuid) -> Result<()> {
        // A read-only store would refuse even the deletion of nothing.
        if self.store.stat(&path_of(id)).await?.is_none() { Ok(()) } else { self.remove(&path_of(id)).await }
    }

    /// The backup of a restore. `content` is its [`Backup::content`].
    pub(crate) async fn restored_backup(&self, id: Uuid, content: &str) -> Result<Backup> {
        let is_it = |backup: &Backup| backup.content().is_ok_and(|found| found == content);
        if let Some(backup) = unless_damaged(self.read_manifest(&path_of(id)).await)?.flatten().filter(is_it) {
            return Ok(backup);
        }
        let (inventory, doubt) = self.readable_inventory().await?;
        if let Some(backup) = inventory.backups.into_iter().find(is_it) {
            return Ok(backup);
        }
        doubt.map_or(Ok(()), Err)?;
        let address = self.address();
        ensure!(inventory.unreadable.is_empty(), "{address} has no readable backup for the restore {id}");
        anyhow::bail!("{address} no longer has the backup of the restore {id}: restore it again from a copy")
    }

    /// Reads all records, and leaves exactly their ids in the catalog.
    pub(crate) async fn restores(&self, now: Option<Moment>, catalog: &mut Catalog) -> Result<Restores> {
        let (latest, listed) = tokio::try_join!(biased; self.catalog(), self.store.list(RESTORES))?;
        let known = latest.restores.into_iter().filter(|_| !mutant!("the listing of restores is trusted"));
        let ids: BTreeSet<Uuid> = listed.iter().filter_map(|entry| entry.name.parse().ok()).chain(known).collect();
        let mut restores = Restores::default();
        catalog.restores.clear();
        catalog.has_gaps |= latest.has_gaps;
        for id in ids {
            let path = path_of(id);
            let Some(store_ms) = self.modified_ms(&path).await? else { continue };
            catalog.restores.insert(id);
            let renewal = unless_damaged(self.read_json::<Renewal>(&path, MAX_MANIFEST, VERSIONS).await)?.flatten();
            let renewed = Moment { store_ms, host_ms: renewal.and_then(|r| r.renewed_ms) };
            if now.is_some_and(|now| now.is_apart(&renewed, RESTORE_STALE)) {
                restores.expired.push(path);
                continue;
            }
            let backup = self.read_manifest(&path).await;
            let advice = if backup.as_ref().is_err_and(is_damage) { " (remove its file if it has ended)" } else { "" };
            let refusal = || format!("nothing was deleted, because it is unknown what restore {id} needs{advice}");
            restores.running.extend(backup.with_context(refusal)?);
        }
        Ok(restores)
    }
}
