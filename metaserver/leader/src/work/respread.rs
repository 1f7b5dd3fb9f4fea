//! Moves copies and fragments out of crowded zones, racks and nodes. Repairs and rebalances go first.

use super::optional_moves::{Destinations, in_turn};
use crate::health::View;
use levee_meta_state::{Command, Respread};
use levee_probe::mutant;
use levee_proto::VolumeId;
use std::collections::BTreeMap;

/// Planning a step looks at all disks.
const STEPS_PER_TICK: usize = 4;

#[derive(Default)]
pub struct Spreading {
    /// The chunk with which each crowded volume continues.
    next: BTreeMap<VolumeId, u32>,
    /// The volume that had the last turn.
    last: VolumeId,
}

impl Spreading {
    pub fn tend(&mut self, view: &View<'_>, is_repairing: bool, commands: &mut Vec<Command>) {
        let (state, census) = (view.state, &view.observed.census);
        let crowded = census.all().filter(|(id, it)| it.crowded > 0 && !state.is_blocked(*id));
        self.next = crowded.map(|(id, _)| (id, self.next.get(&id).copied().unwrap_or(0))).collect();
        let must_wait =
            is_repairing || state.is_rebalancing() || state.is_recovering() || state.is_maintained(view.now_ms);
        if self.next.is_empty() || must_wait || mutant!("crowded chunks stay crowded") {
            return;
        }
        // Volumes with moves keep their gateways busy, instead of all being opened in turn.
        let moving = state.moving_volumes();
        let (active, idle): (Vec<_>, Vec<_>) = self.next.keys().partition(|id| moving.contains(id));
        let others = in_turn(idle.into_iter(), &mut self.last, STEPS_PER_TICK);
        let (destinations, mut moves) = (Destinations::of(view), Vec::new());
        for id in active.into_iter().take(STEPS_PER_TICK).chain(others) {
            let redundancy = view.redundancy(id);
            if redundancy.degraded_chunks == 0 && !redundancy.unconfirmed {
                let step =
                    state.plan_respread(id, self.next.entry(id).or_default(), destinations.targets(&moves, true));
                moves.extend(step);
            }
        }
        commands.extend((!moves.is_empty()).then(|| Respread { moves }.into()));
    }
}
