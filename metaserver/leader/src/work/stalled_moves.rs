//! Moves that get nowhere make room for others, and those to a disk that has filled up leave its space to guests.

use crate::Moment;
use crate::health::View;
use crate::limits::MOVE_STALL;
use crate::observed::bulk::{Bulk, closed_disks};
use levee_meta_state::{Command, SkipMoves};
use levee_proto::ReplicaId;
use std::collections::{BTreeMap, BTreeSet};

/// Since when each move has been under way, as far as this term reaches back.
#[derive(Default)]
pub struct Moves(BTreeMap<ReplicaId, Moment>);

impl Moves {
    pub fn watch(&mut self, view: &View<'_>, commands: &mut Vec<Command>) {
        let under_way: BTreeSet<ReplicaId> = view.state.moves_under_way().map(|one| one.replica).collect();
        self.0.retain(|replica, _| under_way.contains(replica));
        for replica in under_way {
            self.0.entry(replica).or_insert(view.now);
        }
        let stalled = |since: &Moment| view.now.saturating_duration_since(*since) >= MOVE_STALL;
        let mut replicas: BTreeSet<ReplicaId> =
            self.0.iter().filter(|(_, since)| stalled(since)).map(|(r, _)| *r).collect();
        if !self.0.is_empty() {
            let closed = closed_disks(view.state, view.observed, Bulk::Growing);
            replicas.extend(view.state.moves_under_way().filter(|one| closed.contains(&one.to)).map(|one| one.replica));
        }
        if !replicas.is_empty() {
            commands.push(SkipMoves { replicas }.into());
        }
    }
}
