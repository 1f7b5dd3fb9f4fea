//! Cleaning a store that rejects every write, such as one whose quota is used up.
//!
//! No lock and no mark can be written there. But a backup needs a lock too, so none can begin. Objects are therefore
//! deleted without a grace period, in batches, until a lock can be taken. A client with other rights may still begin a
//! backup, and reuse an object of the batch under way. That is detected after the batch, and reported.

use crate::backups::Inventory;
use crate::clean::{CleanOptions, Cleaned, refusal};
use crate::limits::DELETE_BATCH;
use crate::repository::Repository;
use crate::store::Rejected;
use crate::users::Purpose;
use anyhow::{Context, Result, ensure};

impl Repository {
    pub(crate) async fn clean_full(&self, options: CleanOptions) -> Result<Cleaned> {
        let unlocked_catalog = async || match mutant!("a full store is cleaned beside a backup") {
            true => self.catalog().await,
            false => self.check_others(None, true).await,
        };
        let mut catalog = unlocked_catalog().await?;
        let (first, Inventory { mut backups, unreadable }) = (catalog.next, self.inventory_by(&catalog).await?);
        // A missing backup counts as deleted, because a deletion cannot be recorded here.
        if let Some(backup) = unreadable.into_iter().find(|backup| !backup.is_missing) {
            return Err(refusal(&backup.name, backup.error));
        }
        if backups.is_empty() && !options.allow_empty {
            return Ok(Cleaned { skipped: true, ..Cleaned::default() });
        }
        let restores = self.restores(None, &mut catalog).await?.running;
        backups.extend(restores.into_iter().filter(|_| !mutant!("a full store is cleaned beside a restore")));
        let unreferenced = self.unreferenced(&self.referenced(&backups).await?).await?;
        let (paths, mut cleaned) = (Vec::from_iter(unreferenced.keys().cloned()), Cleaned::default());
        let check_unused = || async {
            ensure!(unlocked_catalog().await?.next == first, "the repository was changed: try again");
            anyhow::Ok(())
        };
        for batch in paths.chunks(DELETE_BATCH) {
            self.delete_batch(batch, &unreferenced, &mut cleaned, &check_unused).await?;
            check_unused().await.context("a backup that has just begun may lack objects: run `levee backup verify`")?;
            match self.enter(Purpose::CleanUp).await {
                Err(error) if error.is::<Rejected>() => {}
                entered => {
                    let rest = self.clean_and_leave(entered?, CleanOptions { allow_missing: true, ..options }).await?;
                    cleaned.deleted.objects += rest.deleted.objects;
                    cleaned.deleted.bytes += rest.deleted.bytes;
                    return Ok(Cleaned { deleted: cleaned.deleted, ..rest });
                }
            }
        }
        Ok(cleaned)
    }
}
