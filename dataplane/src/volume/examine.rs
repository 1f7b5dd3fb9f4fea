//! What may be asked of a volume while it is served, and takes a while.

use super::Volume;
use levee_proto::api::{ScrubEvent, ScrubReport, UsageEvent, VerifyEvent, VolumeLatency};
use std::rc::Rc;
use std::time::Duration;

/// How long a verification waits for copies that are being caught up.
const VERIFY_PATIENCE: Duration = Duration::from_secs(120);
/// Examinations of one volume at a time. They go on when their caller hangs up, and tenants can ask for some.
const MAX_EXAMINATIONS: usize = 32;

impl Volume {
    /// A place for one more examination, which it holds until it ends.
    pub fn begin_examination(&self) -> Result<Rc<()>, String> {
        match Rc::strong_count(&self.0.examinations) <= MAX_EXAMINATIONS {
            true => Ok(self.0.examinations.clone()),
            false => {
                Err(format!("{MAX_EXAMINATIONS} commands are examining this volume: wait for them, then try again"))
            }
        }
    }

    /// Compares all copies; tells progress, and last what was found.
    pub async fn verify(&self, events: async_channel::Sender<VerifyEvent>) {
        let tell = |event| {
            // A reader that is slow misses progress, never the outcome.
            let _ = events.try_send(event);
        };
        let last = match self.0.gateway.verify(VERIFY_PATIENCE, tell).await {
            Ok(report) => VerifyEvent::Done(report),
            Err(stopped) => VerifyEvent::Failed { detail: stopped.0 },
        };
        let _ = events.send(last).await;
    }

    /// Reads all copies back, beside what guests do; tells progress, and last what was found.
    pub async fn scrub(&self, events: async_channel::Sender<ScrubEvent>) {
        if self.0.scrubbing.replace(true) {
            let detail = format!("volume '{}' is being scrubbed already: wait for that", self.name());
            let _ = events.send(ScrubEvent::Failed { detail }).await;
            return;
        }
        let tell = |done, total| {
            // A reader that is slow misses progress, never the outcome.
            let _ = events.try_send(ScrubEvent::Progress { done, total });
        };
        let last = match self.0.gateway.scrub(tell).await {
            Ok(found) => ScrubEvent::Done(ScrubReport {
                volume: self.name().to_string(),
                blocks: found.blocks,
                bad_blocks: found.bad,
                different_copies: found.different,
                skipped_copies: found.skipped,
            }),
            Err(stopped) => ScrubEvent::Failed { detail: stopped.0 },
        };
        self.0.scrubbing.set(false);
        let _ = events.send(last).await;
    }

    /// Where the time of its guest's requests goes.
    pub fn latency(&self) -> VolumeLatency {
        self.0.stats.latency()
    }

    /// Counts how much the volume and its snapshots take up; tells progress, and last what was found.
    pub async fn usage(&self, events: async_channel::Sender<UsageEvent>) {
        let tell = |done, total| {
            // A reader that is slow misses progress, never the outcome.
            let _ = events.try_send(UsageEvent::Progress { done, total });
        };
        let last = match self.0.gateway.usage(tell).await {
            Ok(usage) => UsageEvent::Done(usage),
            Err(why) => UsageEvent::Failed { detail: why.0 },
        };
        let _ = events.send(last).await;
    }
}
