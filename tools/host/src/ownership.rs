//! Ends an attachment, but not one that somebody else has made since.
//!
//! The meta servers compare the owner or the tenure. A lasting attachment may be the source of a migration, which ends
//! differently, so its volume is read again before every attempt.

use crate::attachment::lasting_user;
use crate::limits::DETACH_PATIENCE;
use levee_api_client::limits::DETACH_RETRY;
use levee_api_client::{MetaClient, Result};
use levee_proto::api::{MigrationSide, ProblemKind, VolumeInfo};
use std::time::Instant;
use uuid::Uuid;

/// Which attachment a client may end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    None,
    /// A temporary attachment of this owner.
    Recorded(Uuid),
    /// The attachments of a session's tenure, unless somebody else has requested them too.
    Lasting(u64),
    /// The attachments of this tenure, whoever has requested them.
    Found(u64),
    /// The same for an iSCSI target.
    Claimed(u64),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Leave,
    Detach,
    /// The source of this migration leaves the volume to the target.
    EndMigration(u64),
}

impl Ownership {
    /// Of the attachment that `volume` shows.
    pub fn of(volume: &VolumeInfo) -> Ownership {
        let lasting = lasting_user(volume).map_or(Ownership::None, |user| Ownership::Found(user.tenure()));
        volume.attachment_owner().map_or(lasting, Ownership::Recorded)
    }

    pub fn lasting(tenure: Option<u64>) -> Ownership {
        tenure.map_or(Ownership::None, Ownership::Lasting)
    }

    /// The inverse of [`Ownership::lasting`], for a record that outlives the process.
    pub fn lasting_tenure(self) -> Option<u64> {
        if let Ownership::Lasting(tenure) = self { Some(tenure) } else { None }
    }

    pub async fn release(self, meta: &MetaClient, name: &str) -> Result<()> {
        let released = match self {
            Ownership::None => Ok(()),
            Ownership::Recorded(owner) => meta.detach_owned(name, owner, DETACH_PATIENCE).await,
            Ownership::Claimed(tenure) => meta.release_from_target(name, tenure).await.map(drop),
            Ownership::Lasting(tenure) | Ownership::Found(tenure) => self.compare_and_detach(meta, name, tenure).await,
        };
        released.or_else(|error| if error.is(ProblemKind::NotFound) { Ok(()) } else { Err(error) })
    }

    /// A detach is refused until the gateway has reported that the client's own connection is closed.
    async fn compare_and_detach(self, meta: &MetaClient, name: &str, tenure: u64) -> Result<()> {
        let (begun, unless_kept) = (Instant::now(), matches!(self, Ownership::Lasting(_)));
        loop {
            let outcome = match self.step(&meta.volume(name).await?) {
                Step::Leave => return Ok(()),
                Step::Detach => meta.detach_tenure(name, tenure, unless_kept, false).await,
                Step::EndMigration(id) => meta.end_migration(name, MigrationSide::Target, Some(id)).await,
            };
            match outcome {
                Err(error) if error.is(ProblemKind::Conflict) && begun.elapsed() < DETACH_PATIENCE => {}
                outcome => return outcome.map(drop),
            }
            tokio::time::sleep(DETACH_RETRY).await;
        }
    }

    pub(crate) fn step(self, volume: &VolumeInfo) -> Step {
        let current = lasting_user(volume).map(|user| user.tenure());
        match (self, &volume.migration) {
            (Ownership::Lasting(own) | Ownership::Found(own), Some(pending)) if pending.source_tenure == own => {
                Step::EndMigration(pending.id)
            }
            (Ownership::Lasting(own) | Ownership::Found(own), None) if current == Some(own) => Step::Detach,
            _ => Step::Leave,
        }
    }
}
