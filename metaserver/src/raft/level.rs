//! The level that a log entry or a snapshot needs, and the errors of members that are too old.

use super::types::Entry;
use crate::error::Error;
use levee_format::NEWER;
use levee_meta_state::MIN_LEVEL;
use levee_proto::api::{ProblemKind, Software};
use openraft::EntryPayload;

/// The level that one must know to apply the entry.
pub fn entry_level(entry: &Entry) -> u32 {
    match &entry.payload {
        EntryPayload::Normal(batch) => batch.level,
        _ => 0,
    }
}

/// Why a member cannot go on with what later ones have written.
pub fn too_old(needed: u32, known: u32) -> String {
    format!(
        "the group's log was {NEWER}: it is at level {needed}, this levee-metad knows {known}; install the version of \
         the other members"
    )
}

/// Why another member, which knows levels up to `level`, cannot take part, if it is too old.
pub fn unsupported(id: u64, level: u32) -> Option<String> {
    (level < MIN_LEVEL).then(|| {
        let own = Software::current().version;
        format!(
            "version mismatch: meta server {id} is too old for meta servers of {own} (it knows level {level}, and they \
             need {MIN_LEVEL}): upgrade it, and restart it with its directory"
        )
    })
}

/// Refuses to guess what later programs mean.
pub fn check_level(needed: u32, known: u32) -> Result<(), Error> {
    if needed <= known { Ok(()) } else { Err(Error::new(ProblemKind::Conflict, too_old(needed, known))) }
}
