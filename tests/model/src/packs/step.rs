//! The steps of the pack model, and their descriptions in a counterexample.

use super::state::{CommitRequest, Response};
use std::fmt;

/// `g` is the index of a gateway, which is its epoch minus one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    TakeOver,
    Write { g: u8 },
    Discard { g: u8 },
    Acknowledge { g: u8 },
    Free,
    OpenVersion,
    Switch { g: u8 },
    SealChunk { g: u8 },
    ReportSealed { g: u8 },
    CompleteSnapshot,
    Begin { g: u8 },
    DelayedBegin,
    NoteCounter { g: u8 },
    Copy { g: u8 },
    SealFragment { g: u8 },
    Close { g: u8 },
    GiveUp { g: u8 },
    SendCommit(CommitRequest),
    Commit(CommitRequest),
    Receive { g: u8, response: Response },
    DeleteChunk { chunk: u8 },
    DeletePack { pack: u8 },
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::TakeOver => write!(f, "a new gateway opens the volume and fences the chunk in the map"),
            Step::Write { g } => write!(f, "gateway {} starts a write", g + 1),
            Step::Discard { g } => write!(f, "gateway {} starts a discard", g + 1),
            Step::Acknowledge { g } => write!(f, "gateway {}'s chunk stores it, and it is acknowledged", g + 1),
            Step::Free => write!(f, "the successor holds no data, and is freed with its tombstones"),
            Step::OpenVersion => write!(f, "a snapshot begins: the meta server opens version 2"),
            Step::Switch { g } => write!(f, "gateway {} switches to version 2", g + 1),
            Step::SealChunk { g } => write!(f, "gateway {} seals its chunk at version 1", g + 1),
            Step::ReportSealed { g } => write!(f, "gateway {} reports that version 1 is sealed", g + 1),
            Step::CompleteSnapshot => write!(f, "the meta server completes the snapshot"),
            Step::Begin { g } => write!(f, "gateway {} reserves the next pack", g + 1),
            Step::DelayedBegin => write!(f, "a delayed Begin replaces the reservation"),
            Step::NoteCounter { g } => write!(f, "gateway {} notes the write counter", g + 1),
            Step::Copy { g } => write!(f, "gateway {} copies the entries to its pack", g + 1),
            Step::SealFragment { g } => write!(f, "gateway {} seals a fragment", g + 1),
            Step::Close { g } => write!(f, "gateway {} closes its chunk", g + 1),
            Step::GiveUp { g } => write!(f, "gateway {} abandons its pack", g + 1),
            Step::SendCommit(request) => write!(f, "gateway {} sends {request}", request.g + 1),
            Step::Commit(request) => write!(f, "the meta server executes {request}"),
            Step::Receive { g, response } => write!(f, "gateway {} receives the response: {response}", g + 1),
            Step::DeleteChunk { chunk } => write!(f, "the replicas of chunk {} are deleted", chunk + 1),
            Step::DeletePack { pack } => write!(f, "the fragments of pack {} are deleted", pack + 1),
        }
    }
}

impl fmt::Display for CommitRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Commit(pack {}, version {})", self.pack + 1, self.version + 1)
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Response::Committed { chunk } => write!(f, "committed, continue with chunk {}", chunk + 1),
            Response::Refused => write!(f, "refused, reopen the chunk"),
            Response::Deposed => write!(f, "stale epoch, stop"),
        }
    }
}
