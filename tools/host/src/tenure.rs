//! Decides whether a volume still has the user that it had when it was acquired. It does no I/O.

use crate::attachment;
use levee_proto::api::{Attachment, FrontEndId, VolumeInfo};
use uuid::Uuid;

/// What ends a user's hold.
#[derive(Clone, Copy)]
pub enum Policy {
    /// For a command. If it has an `exclusive` owner, it also ends when a user takes the same attachment over.
    Temporary { exclusive: Option<Uuid> },
    /// For a disk that follows its volume through failovers and migrations.
    Following,
    /// For an iSCSI target, whose initiators log in elsewhere instead.
    Pinned,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Standing {
    Held,
    Migrating,
    Lost(Loss),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Loss {
    #[error("detached")]
    Detached,
    #[error("detached and deleted")]
    Deleted,
    #[error("attached anew to {0}")]
    Reattached(String),
    #[error("attached by somebody else")]
    TakenOver,
    #[error("migrated")]
    Migrated,
    #[error("seized")]
    Seized,
    #[error("written by somebody else")]
    Superseded,
}

/// One user's hold on a volume. It lasts through failovers.
#[derive(Clone, Copy)]
pub struct Tenure {
    pub id: Option<u64>,
    pub seizures: Option<u32>,
}

impl Tenure {
    pub fn of(volume: &VolumeInfo) -> Tenure {
        Tenure { id: attachment::user(volume).map(Attachment::tenure), seizures: volume.seizures }
    }

    /// The volume's attachment, if it is still this user's.
    pub fn own(self, volume: &VolumeInfo) -> Option<&Attachment> {
        attachment::user(volume).filter(|user| Some(user.tenure()) == self.id)
    }

    /// During a migration the daemons pass the volume back and forth themselves.
    pub fn is_migrating(self, volume: &VolumeInfo) -> bool {
        volume.migration.as_ref().is_some_and(|it| [Some(it.id), Some(it.source_tenure)].contains(&self.id))
    }

    /// `front_end`: the last one that the user has written through, if that is known.
    pub fn standing(self, policy: Policy, front_end: Option<FrontEndId>, volume: &VolumeInfo) -> Standing {
        let (is_own, is_seized) = (self.own(volume).is_some(), volume.seizures != self.seizures);
        Standing::Lost(match policy {
            Policy::Following if self.is_migrating(volume) => return Standing::Migrating,
            Policy::Following if is_seized => Loss::Seized,
            Policy::Following if !is_own && volume.last_migration >= self.id => Loss::Migrated,
            Policy::Following if is_superseded(front_end, volume) => Loss::Superseded,
            _ if !is_own => {
                attachment::user(volume).map_or(Loss::Detached, |it| Loss::Reattached(it.node_name.clone()))
            }
            Policy::Temporary { exclusive: Some(owner) } if volume.attachment_owner() != Some(owner) => Loss::TakenOver,
            _ => return Standing::Held,
        })
    }
}

/// Whether another front end has written. Daemons cannot tell that on a new route, which has a new front end.
pub(crate) fn is_superseded(front_end: Option<FrontEndId>, volume: &VolumeInfo) -> bool {
    front_end.zip(volume.writer).is_some_and(|(own, last)| !last.admits(own))
}

/// The nodes to which a volume is published by an attachment, and their tenures.
pub fn holders(volume: &VolumeInfo) -> Vec<(&str, u64)> {
    match &volume.migration {
        Some(pending) => vec![(&pending.source, pending.source_tenure), (&pending.target, pending.id)],
        None if volume.is_served_by_target() => Vec::new(),
        None => attachment::user(volume).map(|user| (user.node_name.as_str(), user.tenure())).into_iter().collect(),
    }
}

/// A tenure in a host's files, which says whom a device or a mount was set up for. Only this module compares them.
#[derive(Clone, Copy)]
pub struct Recorded(pub u64);

impl Recorded {
    /// Whether the volume is still published with it.
    pub fn is_held(self, volume: &VolumeInfo) -> bool {
        holders(volume).iter().any(|(_, held)| *held == self.0)
    }

    /// Whether what was set up for it may serve `later`. Otherwise another host may have written in between.
    pub fn lasts_until(self, later: Recorded) -> bool {
        self.0 == later.0
    }
}
