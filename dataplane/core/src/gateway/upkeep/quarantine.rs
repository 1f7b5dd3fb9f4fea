//! The quarantine of a disk that was evicted for being slow.
//!
//! The disk is fenced again at once and caught up in the background, but guests' writes are not sent to it: while it is
//! slow, they would only get it evicted again. The requests of the catch-up are the probes. The quarantine ends when
//! they have been fast for a while, when the disk is needed, or at its deadline.

use super::disks::Disks;
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::Session;
use crate::ports::Runtime;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(50);
/// A request is fast if it takes at most this fraction of the answer timeout.
const FAST_FRACTION: u32 = 10;
/// All requests must be fast for this fraction of the longest quarantine.
const PROBATION_FRACTION: u32 = 8;

impl<R: Runtime, C: Cluster> Disks<R, C> {
    /// Ends the disk's quarantine when it is time, unless the session ends first.
    pub(super) async fn supervise_quarantine(&self, session: &Session, generation: u64) {
        let (rt, evictions) = (&self.volume.rt, &session.evictions);
        let fast = self.volume.options.answer_timeout / FAST_FRACTION;
        let probation = fast + evictions.longest_quarantine() / PROBATION_FRACTION;
        let may_end_early = !evictions.is_relapse() && !crate::mutant!("a quarantine ignores recovery");
        let mut fast_since = rt.now();
        while session.is_live(generation) {
            let now = rt.now();
            if session.is_overdue(now, fast, false) {
                fast_since = now;
            }
            let has_recovered = now >= fast_since + probation && may_end_early;
            if has_recovered || now >= evictions.quarantine_deadline() || self.slow.is_needed(session) {
                evictions.end_quarantine(now);
                return self.slow.resume_writes(session);
            }
            rt.sleep(POLL).await;
        }
    }
}
