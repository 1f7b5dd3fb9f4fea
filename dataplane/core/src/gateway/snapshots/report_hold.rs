//! Holding answers back while the volumes of a group move to their next versions.
//!
//! A group of snapshots is of one moment if no answer to a write at a new version comes before all of the group have
//! moved: else a guest could follow it up with a write to another volume that still goes to the frozen version.
//!
//! Invariants:
//! - A write that is held back keeps its blocks: nobody reads what may have to be in no snapshot.
//! - The meta server is told that the volume has moved when no gateway before this one can answer a write any more.
//! - A hold that was abandoned is reported before anything else about versions is.

use super::Snapshots;
use crate::gateway::chunk::Mark;
use crate::gateway::cluster::{Accomplished, Cluster};
use crate::ports::Runtime;
use levee_proto::Version;
use std::rc::Rc;
use std::time::Duration;
use tracing::warn;

/// Guests wait for their answers no longer than this for the other volumes of a group.
const MAX_HOLD: Duration = Duration::from_secs(1);

impl<R: Runtime, C: Cluster> Snapshots<R, C> {
    /// Begins to hold answers back, or ends it, as the meta server says.
    pub(super) fn follow_hold(self: &Rc<Self>, hold: Option<Version>) {
        let Some(above) = hold.filter(|v| *v > self.hold.given_up.get()) else {
            self.hold.release();
            return;
        };
        if self.hold.above.replace(Some(above)) == Some(above) {
            return;
        }
        let this = self.clone();
        self.volume.rt.spawn(async move {
            this.volume.pause(MAX_HOLD).await;
            this.give_up_hold(above);
        });
    }

    fn give_up_hold(&self, above: Version) {
        if self.volume.is_stopped() || self.hold.above.get() != Some(above) {
            return;
        }
        crate::reached!("hold given up");
        self.hold.given_up.set(above);
        let waiting = self.hold.release();
        warn!(
            volume = %self.volume.name(),
            "other volumes of the group do not move to their next versions: {waiting} writes are answered, and there \
             will be no snapshot of the group"
        );
        self.volume.changed.notify();
    }

    /// Reports how holds go, for as long as the gateway runs.
    pub async fn keep_hold_reported(self: &Rc<Self>) {
        self.follow_hold(self.volume.versions.told().hold);
        while !self.volume.is_stopped() {
            let changed = self.volume.changed.listen();
            if !self.report_hold().await {
                changed.await;
            }
        }
    }

    /// Whether there was something to report.
    async fn report_hold(self: &Rc<Self>) -> bool {
        let hold = &self.hold;
        let given_up = hold.given_up.get();
        if hold.reported.get() < given_up {
            self.accomplished(Accomplished::HoldGivenUp(given_up)).await;
            hold.reported.set(given_up);
            self.volume.changed.notify();
            return true;
        }
        let Some(above) = hold.above.get().filter(|v| *v > hold.moved.get()) else { return false };
        let is_ours = self.volume.count(Mark::Unserved) == 0;
        if !is_ours && !crate::mutant!("moved before it is fenced") {
            return false;
        }
        self.accomplished(Accomplished::Moved(above)).await;
        hold.moved.set(above);
        true
    }
}
