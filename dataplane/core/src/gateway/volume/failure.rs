//! Why a guest's request, or one attempt at a read, did not succeed.

use super::Stopped;
use crate::sync::Listener;

/// Why a guest's request did not succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// It stays unanswered: the next gateway replays it.
    Stopped(Stopped),
    /// What was stored there can be read on no copy any more. Writing whole blocks brings them back.
    Lost,
}

/// Why blocks could not be read in one attempt.
pub enum Unread {
    Stopped(Stopped),
    /// No copy can be read at this moment; what may change that.
    NotNow(Listener),
    /// To be repeated at once: it yielded its blocks to a write, its chunk was packed, or its volume flattened.
    GaveWay,
    Lost,
}

impl From<Stopped> for Failure {
    fn from(stopped: Stopped) -> Failure {
        Failure::Stopped(stopped)
    }
}

impl From<Stopped> for Unread {
    fn from(stopped: Stopped) -> Unread {
        Unread::Stopped(stopped)
    }
}
