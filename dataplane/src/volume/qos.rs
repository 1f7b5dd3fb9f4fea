//! A served volume's I/O limits, and what it has used of them.

use levee_proto::VolumeId;
use levee_proto::api::{IoDemand, IoRates, IoShare, MEASURES, Throttled, VolumeQos, VolumeVersions};
use levee_vhost::{IoLimits, IoUsage};
use std::time::{Duration, Instant};

/// Demand is averaged over at least this time, which is a little less than that between two heartbeats.
const DEMAND_WINDOW: Duration = Duration::from_millis(400);
/// A volume that uses this percentage of its share would probably use more.
const EXHAUSTED_PERCENT: u64 = 90;
/// After this time without a new share, the volume continues with the sustained rates of the last one.
const SHARE_AGE: Duration = Duration::from_millis(1500);

pub struct Qos {
    /// The number of the versions that brought the settings.
    number: u64,
    settings: VolumeQos,
    share: Option<(IoShare, Instant)>,
    demand: IoDemand,
    /// The counters when the demand was last computed.
    measured: ([u64; MEASURES], Instant),
    throttled: Throttled,
    sampled_at: Instant,
}

impl Qos {
    pub fn new(volume: VolumeId, versions: &VolumeVersions) -> Qos {
        let now = Instant::now();
        Qos {
            number: versions.number,
            settings: versions.qos.as_deref().cloned().unwrap_or_default(),
            share: None,
            demand: IoDemand { volume, used: [0; MEASURES], exhausted: 0 },
            measured: ([0; MEASURES], now),
            throttled: Throttled::default(),
            sampled_at: now,
        }
    }

    pub fn follow(&mut self, versions: &VolumeVersions) {
        if versions.number <= self.number {
            return;
        }
        let settings = versions.qos.as_deref().cloned().unwrap_or_default();
        // No further share would arrive to replace the old one.
        if !is_limited(&settings) {
            self.share = None;
        }
        (self.number, self.settings) = (versions.number, settings);
    }

    pub fn set_share(&mut self, share: IoShare) {
        self.share = is_limited(&self.settings).then(|| (share, Instant::now()));
    }

    pub fn limits(&self) -> IoLimits {
        let VolumeQos { limits, burst, weight, project_limits, .. } = self.settings;
        let told = self.share.map(|(share, at)| if at.elapsed() < SHARE_AGE { share.rates } else { share.sustained });
        // Until the leader has divided a project's limit, no volume exceeds the whole.
        let share = IoRates::from_fn(|at| told.and_then(|told| told.each()[at]).or(project_limits.each()[at]));
        IoLimits { rates: limits, burst, share, weight }
    }

    /// What to tell the leader; nothing if the volume has no limits.
    pub fn demand(&mut self, usage: &IoUsage) -> Option<IoDemand> {
        let (before, elapsed) = (self.measured.0, self.measured.1.elapsed());
        if elapsed >= DEMAND_WINDOW {
            let rate = |at: usize| usage.used[at].saturating_sub(before[at]) as f64 / elapsed.as_secs_f64();
            let used: [u64; MEASURES] = std::array::from_fn(|at| rate(at).round() as u64);
            let share = self.limits().share.each();
            let is_exhausted =
                |at: &usize| share[*at].is_some_and(|share| used[*at] * 100 >= share.saturating_mul(EXHAUSTED_PERCENT));
            let exhausted = (0..MEASURES).filter(is_exhausted).map(|at| 1_u8 << at).sum();
            self.demand = IoDemand { used, exhausted, ..self.demand };
            self.measured = (usage.used, Instant::now());
        }
        is_limited(&self.settings).then_some(self.demand)
    }

    /// To be called about once a second.
    pub fn sample(&mut self, usage: &IoUsage) {
        let elapsed_ms = std::mem::replace(&mut self.sampled_at, Instant::now()).elapsed().as_millis() as u64;
        let total_ms = usage.delayed_for.as_millis() as u64;
        let percent = (total_ms.saturating_sub(self.throttled.total_ms) * 100).div_ceil(elapsed_ms.max(1));
        self.throttled = Throttled { requests: usage.delayed_requests, total_ms, percent: percent.min(100) as u32 };
    }

    pub fn throttled(&self) -> Option<Box<Throttled>> {
        (self.throttled.requests > 0).then(|| Box::new(self.throttled))
    }
}

fn is_limited(settings: &VolumeQos) -> bool {
    !settings.limits.is_unlimited() || !settings.project_limits.is_unlimited()
}
