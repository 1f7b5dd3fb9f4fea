//! Where the other members are, and what was heard of them.
//!
//! A member is looked for where the group's membership says, and where `--peers` says if that fails: after a move of
//! all members the membership is out of date, after a move of one member `--peers` is.

use super::messages::{identity, membership_id};
use super::{LeaderId, LogId, Pins, Replicated, Vote, unsupported};
use crate::error::Error;
use axum::http::HeaderMap;
use levee_proto::api::ProblemKind;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use uuid::Uuid;

/// What this member tells others of itself.
#[derive(Clone, Copy, Debug)]
pub struct Identity {
    pub id: u64,
    pub folder: Uuid,
    /// The newest level that it knows.
    pub level: u32,
}

/// What another member has told.
#[derive(Clone, Debug)]
pub struct Seen {
    pub folder: Uuid,
    pub level: u32,
    pub at: Instant,
    /// When it first reported this level.
    pub level_since: Instant,
}

/// Knows where the members are.
#[derive(Clone)]
pub struct Directory {
    pub own: Identity,
    pub pins: Arc<Pins>,
    replicated: Replicated,
    peers: Arc<BTreeMap<u64, String>>,
    notes: Arc<Mutex<BTreeMap<u64, Note>>>,
    started: Instant,
}

#[derive(Default)]
struct Note {
    seen: Option<Seen>,
    /// How often an address did not work: says which one is next.
    failures: usize,
    /// The recorded address during those failures.
    recorded: Option<String>,
    /// What was said of it last, not to repeat it.
    trouble: Option<String>,
    /// What it has said that it holds, and to which leader.
    holds: Option<(LeaderId, LogId)>,
}

impl Note {
    /// A new address is tried first. Followers rarely call the leader, so no failure would lead them to it.
    fn turn(&mut self, recorded: Option<&str>) -> usize {
        if self.recorded.as_deref() != recorded
            && std::mem::replace(&mut self.recorded, recorded.map(Into::into)).is_some()
        {
            self.failures = 0;
        }
        self.failures
    }
}

impl Directory {
    pub fn new(own: Identity, pins: Pins, replicated: Replicated, peers: BTreeMap<u64, String>) -> Directory {
        Directory {
            own,
            pins: Arc::new(pins),
            replicated,
            peers: Arc::new(peers),
            notes: Arc::default(),
            started: Instant::now(),
        }
    }

    fn notes(&self) -> MutexGuard<'_, BTreeMap<u64, Note>> {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Where the member is. `logged` is its address in the log, which after a restart is applied only by a new leader.
    pub fn url(&self, id: u64, logged: Option<&str>) -> Option<String> {
        let membership = self.replicated.membership();
        let recorded = membership.membership().get_node(&id).map(|node| node.addr.as_str());
        let given = self.peers.get(&id).map(String::as_str);
        let mut urls: Vec<&str> = [logged, recorded, given].into_iter().flatten().collect();
        urls.dedup();
        let turn = self.notes().get_mut(&id).map_or(0, |note| note.turn(recorded));
        urls.get(turn % urls.len().max(1)).map(|url| url.to_string())
    }

    /// The address did not work.
    pub fn failed(&self, id: u64) {
        self.notes().entry(id).or_default().failures += 1;
    }

    /// Anybody can claim to be a member, so only known ones are remembered.
    fn is_known(&self, id: u64) -> bool {
        self.replicated.membership().membership().get_node(&id).is_some() || self.peers.contains_key(&id)
    }

    fn heard(&self, id: u64, folder: Uuid, level: u32) {
        if !self.is_known(id) {
            return;
        }
        let (mut notes, at) = (self.notes(), Instant::now());
        let seen = &mut notes.entry(id).or_default().seen;
        let level_since = seen.as_ref().filter(|seen| seen.level == level).map_or(at, |seen| seen.level_since);
        *seen = Some(Seen { folder, level, at, level_since });
    }

    pub fn seen(&self, id: u64) -> Option<Seen> {
        self.notes().get(&id).and_then(|note| note.seen.clone())
    }

    /// Whether it was heard within the last while; this member always is.
    pub fn is_alive(&self, id: u64, within: Duration) -> bool {
        id == self.own.id || self.seen(id).is_some_and(|seen| seen.at.elapsed() < within)
    }

    /// For how long nothing was heard of it, as far as this process can know.
    pub fn silence(&self, id: u64) -> Duration {
        self.seen(id).map_or(self.started, |seen| seen.at).elapsed()
    }

    /// The directory that the member's promises are in, if it is known.
    pub fn pinned(&self, id: u64) -> Option<Uuid> {
        self.pins.folder(id)
    }

    /// Remembers what is wrong with a member, and says so once.
    pub fn trouble(&self, id: u64, trouble: Option<String>) {
        let mut notes = self.notes();
        if trouble.is_none() && !notes.contains_key(&id) {
            return;
        }
        let note = notes.entry(id).or_default();
        if note.trouble != trouble {
            if let Some(trouble) = &trouble {
                tracing::error!("{trouble}");
            }
            note.trouble = trouble;
        }
    }

    pub fn trouble_of(&self, id: u64) -> Option<String> {
        self.notes().get(&id).and_then(|note| note.trouble.clone())
    }

    /// All other members that are known, and where they may be.
    pub fn others(&self) -> BTreeMap<u64, String> {
        let membership = self.replicated.membership();
        let ids = membership.membership().nodes().map(|(id, _)| *id).chain(self.peers.keys().copied());
        ids.filter(|id| *id != self.own.id).filter_map(|id| Some((id, self.url(id, None)?))).collect()
    }

    /// A member has told the leader of this vote that it holds the log up to here.
    pub fn holds(&self, id: u64, vote: &Vote, upto: LogId) {
        let mut notes = self.notes();
        let note = notes.entry(id).or_default();
        note.holds = note.holds.filter(|(leader, _)| *leader == vote.leader_id).max(Some((vote.leader_id, upto)));
    }

    /// The member begins with an empty directory: what it held before counts no more.
    pub fn begins_anew(&self, id: u64) {
        let mut notes = self.notes();
        let note = notes.entry(id).or_default();
        (note.holds, note.trouble) = (None, None);
    }

    /// Whether it has told that leader that it holds this entry.
    pub fn held(&self, id: u64, vote: &Vote, entry: LogId) -> bool {
        let holds = self.notes().get(&id).and_then(|note| note.holds);
        holds.is_some_and(|(leader, upto)| leader == vote.leader_id && upto.index >= entry.index)
    }

    /// Checks the sender of a message, and records the result. One with a newer membership may have been replaced in
    /// entries that this member can only get from it.
    pub fn check_sender(&self, id: u64, headers: &HeaderMap) -> Result<(), Error> {
        let Some((folder, level)) = identity(headers) else { return Ok(()) };
        if let Some(why) = unsupported(id, level) {
            self.trouble(id, self.is_known(id).then(|| why.clone()));
            return Err(Error::new(ProblemKind::Conflict, why));
        }
        let stranger = self.stranger(id, folder).filter(|_| !self.pins.are_older_than(membership_id(headers)));
        self.trouble(id, stranger.clone());
        if let Some(stranger) = stranger {
            return Err(Error::new(ProblemKind::Conflict, stranger));
        }
        self.heard(id, folder, level);
        Ok(())
    }

    /// Checks the sender of a response to the leader. One that is too old still gets the log: at the first entry above
    /// its level, it stops and says why.
    pub fn check_follower(&self, id: u64, headers: &HeaderMap) -> Result<(), Error> {
        let is_only_old = |(folder, level)| unsupported(id, level).is_some() && self.stranger(id, folder).is_none();
        self.check_sender(id, headers)
            .or_else(|e| if identity(headers).is_some_and(is_only_old) { Ok(()) } else { Err(e) })
    }

    /// What is wrong with a member that has this directory, if something is.
    pub fn stranger(&self, id: u64, folder: Uuid) -> Option<String> {
        let pinned = self.pinned(id)?;
        (pinned != folder).then(|| {
            format!(
                "meta server {id} has lost its data directory, and with it its votes, so it cannot take part: \
                 `levee meta replace {id}` re-adds it"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newly_recorded_address_is_tried_first() {
        let mut note = Note { failures: 3, ..Note::default() };
        assert_eq!(["old", "old", "new"].map(|recorded| note.turn(Some(recorded))), [3, 3, 0]);
    }
}
