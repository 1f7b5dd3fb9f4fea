//! Moves that restore [the spread](super::spread) of crowded chunks, as after an outage of a zone.

use crate::limits::MAX_MOVES_UNDER_WAY;
use crate::machine::{Change, SPREAD, State, invalid, may_begin};
use crate::placement::choose_disks::{Room, Scope, Taken};
use crate::placement::spread::{Crowded, Spread};
use crate::placement::storage_changes::{Targets, busy_disks};
use levee_proto::VolumeId;
use levee_proto::api::{PlannedMove, Problem};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Chunks that one step examines.
const CHUNKS_PER_STEP: usize = 4096;
/// Searches for a target disk in one step. Each looks at all nodes.
const SEARCHES_PER_STEP: usize = 256;

/// Begins those of the moves that are still possible.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Respread {
    pub moves: Vec<PlannedMove>,
}

impl Change for Respread {
    type Answer = ();
    const LEVEL: u32 = SPREAD;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        match self.moves.len() {
            0..=MAX_MOVES_UNDER_WAY => Ok(()),
            _ => Err(invalid(format!("a step moves at most {MAX_MOVES_UNDER_WAY} copies"))),
        }
    }

    fn weight(&self) -> usize {
        self.moves.len() * 96
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let must_wait = state.is_rebalancing() || state.is_recovering();
        for one in self.moves.iter().filter(|_| !must_wait) {
            if state.check_move(one).is_ok() && may_begin(one, state.moves_under_way()) {
                state.tables.local_moves.insert(one.replica, *one);
                state.touch_servers(BTreeSet::from([one.volume]));
            }
        }
        Ok(())
    }
}

impl State {
    /// Plans moves for the volume's crowded chunks from `next` on, and advances it; to 0 after the last chunk.
    pub fn plan_respread(&self, id: VolumeId, next: &mut u32, targets: Targets<'_>) -> Vec<PlannedMove> {
        let Some(volume) = self.volume(id) else { return Vec::new() };
        let Targets { alive, full, space, planned, .. } = targets;
        let mut moves: Vec<PlannedMove> = self.moves_under_way().chain(planned).copied().collect();
        let (spread, first, mut rooms, mut searches) = (Spread::of(self), moves.len(), BTreeMap::new(), 0);
        for (count, (&index, chunk)) in volume.chunks.range(std::mem::take(next)..).enumerate() {
            if count >= CHUNKS_PER_STEP || searches >= SEARCHES_PER_STEP {
                *next = index;
                break;
            }
            let mut crowded = spread.crowded(volume, chunk);
            crowded.retain(|it| chunk.replicas.len() == usize::from(volume.copies) && alive.contains(&it.place.node));
            // The local copy moves last.
            crowded.sort_by_key(|it| volume.user().is_some_and(|user| user.node == it.place.node));
            for Crowded { place, siblings, class, code } in crowded {
                searches += 1;
                let scope = Scope { alive, full, space, class, reserve: false };
                let room = rooms.entry(class).or_insert_with(|| Room::of(self, scope));
                let taken = Taken {
                    nodes: siblings.iter().filter(|it| **it != place).map(|it| it.node).collect(),
                    last_resort: BTreeSet::new(),
                    disks: siblings.iter().map(|it| it.disk).chain(busy_disks(&moves)).collect(),
                    chunk: chunk.places().find(|(_, it)| *it == place).map_or(chunk.id, |(owner, _)| owner),
                };
                let found = match code.map(|code| self.pack_limit(code, volume.copies, volume.class)) {
                    Some(limit) => (room.pick_fragment(&taken, &limit, Some(place.node)))
                        .filter(|(node, _)| limit.allows(Some(place.node), *node, &taken.nodes)),
                    None => room.pick(&taken),
                };
                let Some((node, to)) = found else { continue };
                let one = PlannedMove { volume: id, index, replica: place.replica, from: place.disk, to, bytes: 0 };
                if self.is_better(&siblings, &place, node) && may_begin(&one, moves.iter()) {
                    room.take_place(node, to, taken.chunk);
                    moves.push(one);
                    break;
                }
            }
        }
        // More moves are likely here, once these have finished.
        *next = moves.get(first).map_or(*next, |one| one.index);
        moves.split_off(first)
    }
}
