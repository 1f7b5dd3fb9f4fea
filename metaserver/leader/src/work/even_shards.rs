//! Moves copies off shards that are fuller than the rest of their disks. Repairs and rebalances go first.

use super::optional_moves::{Destinations, must_wait};
use crate::Moment;
use crate::health::View;
use crate::observed::free_space::{fullest_percent, used_percent};
use levee_meta_state::{Command, Disk, Position, Respread};
use levee_proto::DiskId;
use levee_proto::api::DiskState;
use std::collections::BTreeSet;
use std::time::Duration;

/// A disk is evened out while its fullest shard is this many percentage points above its whole use.
const TOLERANCE_POINTS: u8 = 4;
/// The pause doubles with each pass over all chunks in which none could move.
const MIN_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub struct Shards {
    next: Position,
    /// In this pass.
    has_moved: bool,
    pause: Duration,
    paused_until: Moment,
}

impl Shards {
    pub fn tend(&mut self, view: &View<'_>, is_repairing: bool, commands: &mut Vec<Command>) {
        let state = view.state;
        if must_wait(view, is_repairing) || view.now < self.paused_until {
            return;
        }
        let disks: BTreeSet<DiskId> =
            state.disks().filter(|(id, disk)| is_uneven(view, *id, disk)).map(|(id, _)| id).collect();
        if disks.is_empty() {
            *self = Shards::default();
            return;
        }
        let may_move = |id| {
            let redundancy = view.redundancy(id);
            redundancy.degraded_chunks == 0 && !redundancy.unconfirmed && !state.is_blocked(id)
        };
        let destinations = Destinations::with_filling(view);
        let step = state.plan_shard_moves(&disks, self.next, may_move, destinations.targets(&[], true));
        self.has_moved |= !step.moves.is_empty();
        self.next = step.next.unwrap_or_default();
        commands.extend((!step.moves.is_empty()).then(|| Respread { moves: step.moves }.into()));
        if step.next.is_none() {
            let doubled = (self.pause * 2).clamp(MIN_PAUSE, MAX_PAUSE);
            self.pause = if std::mem::take(&mut self.has_moved) { Duration::ZERO } else { doubled };
            self.paused_until = view.now + self.pause;
        }
    }
}

fn is_uneven(view: &View<'_>, id: DiskId, disk: &Disk) -> bool {
    let percents = fullest_percent(view.observed, id, disk).zip(used_percent(view.observed, id, disk));
    percents.is_some_and(|(fullest, whole)| fullest - whole >= TOLERANCE_POINTS)
        && disk.state() == DiskState::InService
        && view.is_up(disk.node)
        && view.observed.disk_works(disk.node, id)
}
