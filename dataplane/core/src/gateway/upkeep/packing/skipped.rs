//! Why a job on a pack was not completed.

use crate::gateway::packs::Unreadable;
use crate::gateway::peers::PeerError;
use crate::pack::NotPacked;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Skipped {
    /// The chunk is being written or repaired, or a disk has not responded.
    Busy,
    /// The meta server has no place for the fragments.
    Refused(String),
    /// Operators should know of it, and trying again soon is of no use.
    Failed(String),
}

impl From<PeerError> for Skipped {
    fn from(error: PeerError) -> Skipped {
        match error {
            PeerError::Lost => Skipped::Busy,
            PeerError::Refused(_, why) => Skipped::Refused(format!("a disk refuses a fragment: {why}")),
        }
    }
}

impl From<Unreadable> for Skipped {
    fn from(why: Unreadable) -> Skipped {
        match why {
            Unreadable::Unavailable => Skipped::Busy,
            Unreadable::Lost => Skipped::Failed("some blocks of its pack are unreadable in too many fragments".into()),
        }
    }
}

impl From<NotPacked> for Skipped {
    fn from(why: NotPacked) -> Skipped {
        Skipped::Failed(match why {
            NotPacked::TooLarge => "its snapshots hold more than fits into one pack: delete some".into(),
            NotPacked::Corrupt => "its data changed in memory while it was being packed".into(),
        })
    }
}
