//! One shard: whether it is in service, and when it is tried again if it is not.

use super::recover::{DaemonDisk, DaemonShard, STALLED, stalled};
use crate::disks::watched::Watch;
use levee_core::load::{Rates, Totals};
use levee_core::store::Usage;
use levee_proto::api::Load;
use levee_proto::{ChunkId, VolumeId};
use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;
use tracing::error;

/// Before a failed shard is first tried again; then twice as long each time.
pub const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Attempts to take a shard back into service in one outage: four minutes of them.
pub const MAX_ATTEMPTS: u32 = 8;
/// Attempts before the disk is reported as failed, and what was on it re-replicated.
pub const PATIENCE: u32 = 3;
/// A disk is also reported if it has so many outages that are not forgotten yet. One is forgotten in each period.
pub const MAX_OUTAGES: u32 = 10;
pub const OUTAGE_PERIOD: Duration = Duration::from_secs(300);

/// The place of a shard: one incarnation of it follows another.
pub struct Slot {
    pub rates: Cell<Rates>,
    pub standing: RefCell<Standing>,
    pub attempts: Rc<RefCell<Attempts>>,
}

/// The newest incarnation of a shard.
pub struct Standing {
    /// `None`: it could not be recovered when the daemon started.
    pub shard: Option<(DaemonShard, DaemonDisk)>,
    /// Why it is out of service, if it is.
    pub out: Option<String>,
}

/// Attempts to take a shard back into service.
#[derive(Clone, Copy, Default)]
pub struct Attempts {
    /// Since the shard last worked.
    pub made: u32,
    /// When all outages so far are forgotten.
    forgotten_at: Duration,
    /// Bytes that the last recovery wrote. Only further ones show that the disk works.
    pub written_by_recovery: u64,
    /// When the next one is due; `None`: there is nothing to attempt.
    pub due: Option<Duration>,
    /// An attempt is being made, or the failed shard has not ended yet.
    pub under_way: bool,
    /// The outage has lasted too long, or is not one to wait for: it is to be reported.
    pub lasting: bool,
    /// The disk has hung during a discard, so it gets no more of them.
    pub no_discard: bool,
}

impl Attempts {
    /// A shard that was in service has failed. `written`: bytes that it has written, including its recovery.
    pub fn interrupted(&mut self, written: u64, now: Duration) {
        self.forgotten_at = self.forgotten_at.max(now) + OUTAGE_PERIOD;
        let is_flapping = self.forgotten_at > now + OUTAGE_PERIOD * (MAX_OUTAGES - 1);
        if written > self.written_by_recovery && !is_flapping {
            self.made = 0;
        }
        self.failed(now);
        self.lasting |= is_flapping;
    }

    /// The shard is out of service, or still is: when it is tried again.
    pub fn failed(&mut self, now: Duration) {
        let pause = RETRY_AFTER * 2u32.pow(self.made.min(MAX_ATTEMPTS));
        self.due = (self.made < MAX_ATTEMPTS).then(|| now + pause);
        self.lasting |= self.made >= PATIENCE;
    }

    pub fn begin(&mut self) {
        (self.made, self.due, self.under_way) = (self.made + 1, None, true);
    }
}

/// How one shard does.
#[derive(Clone, Debug, PartialEq)]
pub struct ShardReport {
    pub number: u16,
    pub in_service: bool,
    /// As last known.
    pub usage: Option<Usage>,
    /// A sample of its damaged replicas.
    pub damaged: Vec<(VolumeId, ChunkId)>,
    pub oldest_io: Duration,
    pub read_errors: u32,
    /// Since the shard was last recovered, and lately.
    pub totals: Totals,
    pub load: Load,
}

impl Slot {
    /// Looks whether the shard has failed since the last look.
    pub fn look(&self, path: &Path, number: u16, now: Duration) -> bool {
        let Some(shard) = self.newly_failed(path, number, now) else { return false };
        let attempts = self.attempts.clone();
        // Begun while nothing here is borrowed: it may be done at once.
        let end = async move {
            // Nothing of it may be written any more before it is recovered.
            let _ = shard.close().await;
            attempts.borrow_mut().under_way = false;
        };
        levee_reactor::spawn_local(end).detach();
        true
    }

    /// Takes the shard out of service if it has failed since the last look.
    fn newly_failed(&self, path: &Path, number: u16, now: Duration) -> Option<DaemonShard> {
        let standing = &mut *self.standing.borrow_mut();
        let (shard, disk) = standing.shard.as_ref().filter(|_| standing.out.is_none())?;
        let watch = disk.watch();
        let is_stalled = disk.has_stalled(STALLED);
        if is_stalled {
            self.fail_stalled(watch);
        }
        let why = watch.failed().map(|why| why.to_string()).or_else(|| shard.failed().map(|e| e.to_string()))?;
        error!("disk {}, shard {number} failed: {why}; out of service, other copies are used", path.display());
        standing.out = Some(why);
        let attempts = &mut *self.attempts.borrow_mut();
        attempts.interrupted(watch.totals().write_bytes, now);
        attempts.lasting |= is_stalled;
        attempts.under_way = true;
        Some(shard.clone())
    }

    pub fn fail_stalled(&self, watch: &Watch) {
        let mut why = stalled(STALLED);
        if watch.is_discarding() {
            self.attempts.borrow_mut().no_discard = true;
            why += ", during a discard; discards are off until the daemon restarts, or for good with `no-discard`";
        }
        watch.fail(&why);
    }

    pub fn sample(&self, passed: Duration) {
        if let Some((_, disk)) = &self.standing.borrow().shard {
            let mut rates = self.rates.get();
            rates.sample(disk.watch().totals(), passed);
            self.rates.set(rates);
        }
    }

    /// Whether the shard is to be tried again now.
    pub fn is_due(&self, now: Duration) -> bool {
        let attempts = self.attempts.borrow();
        let busy = self.standing.borrow().shard.as_ref().is_some_and(|(_, disk)| disk.watch().is_busy());
        !attempts.under_way && !busy && attempts.due.is_some_and(|due| due <= now)
    }

    pub fn report(&self, number: u16) -> ShardReport {
        let standing = self.standing.borrow();
        let disk = standing.shard.as_ref().map(|(_, disk)| disk);
        let watch = disk.map(DaemonDisk::watch);
        let load = match standing.out.is_none() {
            true => self.rates.get().load(),
            false => Load::default(),
        };
        ShardReport {
            number,
            load,
            totals: watch.map(Watch::totals).unwrap_or_default(),
            in_service: standing.out.is_none(),
            usage: standing.shard.as_ref().map(|(shard, _)| shard.usage()),
            damaged: standing.shard.as_ref().map(|(shard, _)| shard.damaged_replicas()).unwrap_or_default(),
            oldest_io: disk.map(DaemonDisk::oldest).unwrap_or_default(),
            read_errors: watch.map(Watch::read_errors).unwrap_or_default(),
        }
    }
}
