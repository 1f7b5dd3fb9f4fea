//! Notices that a unit cannot serve although the meta servers cannot say so, as when its node is cut off.
//!
//! While they are merely down, some commands wait for them, and the others go on. So a unit counts as stalled only if
//! reads of blocks that are known to be allocated wait, too.

use crate::clock;
use crate::limits::{GIVE_WAY_AFTER, PROBE_AFTER};
use crate::unit::Unit;
use levee_export::limits::SECTOR;
use levee_export::{Command, Kind, Outcome};
use std::time::Instant;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;

pub struct Stall {
    completed: u64,
    /// When the unit last showed that it works, or had nothing to do.
    since: Instant,
    probes: [Option<Receiver<Outcome>>; 2],
}

impl Stall {
    pub fn new() -> Stall {
        Stall { completed: 0, since: clock::now(), probes: Default::default() }
    }

    /// Is called often. Returns whether the unit's initiators are better off at another target.
    pub fn check(&mut self, unit: &Unit, is_cut_off: bool) -> bool {
        let (progress, now) = (unit.progress(), clock::now());
        let has_ended = |probe: &mut Receiver<Outcome>| probe.try_recv() != Err(TryRecvError::Empty);
        let has_responded = self.probes.iter_mut().filter_map(|probe| probe.take_if(has_ended)).count() > 0;
        let before = std::mem::replace(&mut self.completed, progress.completed.get());
        if has_responded || self.completed != before || self.completed == progress.submitted.get() || !is_cut_off {
            self.since = now;
        }
        if now >= self.since + PROBE_AFTER {
            for (probe, offset) in self.probes.iter_mut().zip(&progress.allocated) {
                probe.get_or_insert_with(|| unit.medium.submit(Command::new(Kind::Read, offset.get(), SECTOR)));
            }
        }
        now >= self.since + GIVE_WAY_AFTER
    }
}
