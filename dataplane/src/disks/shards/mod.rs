//! One core's shards of all disks: recovered at the start, watched, taken out of service when they fail, and taken back
//! into service when the disk works again.
//!
//! A shard that failed holds an unknown end of its log; what it acknowledged is durable. Recovering it is what a
//! restart of the daemon would do, and is tried a few times in place, when nothing of the old shard is on its way to
//! the disk any more.

mod allowance;
mod recover;
mod slot;
#[cfg(test)]
mod tests;

pub use allowance::Allowance;
pub use recover::{DaemonDisk, ShardOptions};
pub use slot::ShardReport;

use crate::error::{Error, ErrorKind};
use crate::links::core_of_shard;
use crate::ports::GlommioRuntime;
use levee_core::load::Totals;
use levee_core::ports::Runtime;
use levee_core::replica::DiskShards;
use levee_core::store::{self, LargestIds, Superblock, Usage};
use levee_core::sync::join_all;
use levee_proto::api::{DiskLoad, Findings, Load};
use levee_proto::{ChunkId, DiskId};
use recover::{check, fail_if_stalled, recover, recover_soundly};
use slot::{Attempts, Slot, Standing};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;
use tracing::{error, info, warn};

pub(super) type ServedShards = DiskShards<DaemonDisk, GlommioRuntime>;

/// Between two checks of each disk's end and superblock.
pub const PROBE_EVERY: Duration = Duration::from_secs(5);
/// A shard is not closed cleanly if one operation takes so long: guests wait for the next daemon meanwhile.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// All shards of one core.
pub struct Shards {
    rt: GlommioRuntime,
    core: u16,
    cores: usize,
    options: ShardOptions,
    /// By position. The position of a disk that was removed is not used again.
    disks: RefCell<BTreeMap<usize, Rc<DiskOfCore>>>,
}

struct DiskOfCore {
    path: PathBuf,
    superblock: Superblock,
    /// This core's, by number.
    mine: BTreeMap<u16, Slot>,
    removed: Cell<bool>,
}

/// A core's share of a disk.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DiskShare {
    /// Bytes that may hold live data.
    pub capacity: u64,
    /// Bytes of live data.
    pub used: u64,
    /// Why the disk cannot be used, if it cannot.
    pub failed: Option<String>,
    /// What it did lately.
    pub load: DiskLoad,
    pub totals: Totals,
    pub shards: Vec<ShardReport>,
}

/// A shard, by the position of its disk and its number.
pub type Place = (usize, u16);

impl Shards {
    pub fn new(core: u16, cores: usize, options: ShardOptions) -> Shards {
        Shards { rt: GlommioRuntime, core, cores, options, disks: RefCell::default() }
    }

    /// Recovers this core's shards of a disk, all at once, and returns the bytes that they may hold. After an error
    /// the disk is kept as a failed one, until it is removed.
    pub async fn add(
        &self,
        position: usize,
        path: PathBuf,
        superblock: Superblock,
        allowance: Option<Allowance>,
    ) -> Result<u64, Error> {
        let numbers = (0..superblock.shards).filter(|n| core_of_shard(*n, self.cores) == self.core);
        let slots = numbers.clone().map(|number| self.first_slot(&path, &superblock, number, allowance.as_ref()));
        let mine = numbers.zip(join_all(slots).await).collect();
        let disk = Rc::new(DiskOfCore { path, superblock, mine, removed: Cell::new(false) });
        self.disks.borrow_mut().insert(position, disk.clone());
        match disk.mine.values().find_map(|slot| slot.standing.borrow().out.clone()) {
            Some(why) => Err(Error::new(ErrorKind::Disk, why)),
            None => Ok(disk.report().capacity),
        }
    }

    /// Lets go of a disk: its shards are closed, gracefully if it works.
    pub async fn remove(&self, position: usize) {
        let disk = self.disks.borrow_mut().remove(&position);
        if let Some(disk) = disk {
            disk.close().await;
        }
    }

    /// Looks at what the disks have done since the last look, `passed` ago.
    pub fn sample(&self, passed: Duration) {
        for ((_, number), disk) in self.places() {
            disk.mine[&number].sample(passed);
        }
    }

    async fn first_slot(
        &self,
        path: &Path,
        superblock: &Superblock,
        number: u16,
        allowance: Option<&Allowance>,
    ) -> Slot {
        let mut attempts = Attempts::default();
        let standing = match recover(path, superblock, number, self.options, allowance).await {
            Ok((shard, disk, report)) => {
                match report.is_clean() {
                    true => info!("disk {}, shard {number}: {report}", path.display()),
                    false => error!("disk {}, shard {number}: {report}", path.display()),
                }
                Standing { shard: Some((shard, disk)), out: None }
            }
            Err(e) => {
                error!("disk {}, shard {number}: {e}; continuing without it", path.display());
                attempts.failed(self.rt.now());
                attempts.lasting = true;
                Standing { shard: None, out: Some(e.to_string()) }
            }
        };
        Slot { rates: Cell::default(), standing: RefCell::new(standing), attempts: Rc::new(RefCell::new(attempts)) }
    }

    /// All shards, each with the disk that it is on.
    fn places(&self) -> Vec<(Place, Rc<DiskOfCore>)> {
        let disks = self.disks.borrow();
        let of = |(i, disk): (&usize, &Rc<DiskOfCore>)| {
            let (i, disk) = (*i, disk.clone());
            let numbers: Vec<u16> = disk.mine.keys().copied().collect();
            numbers.into_iter().map(move |number| ((i, number), disk.clone()))
        };
        disks.iter().flat_map(of).collect()
    }

    /// What the core's replicas live on, by the ids of the disks.
    pub fn in_service(&self, ids: &BTreeMap<usize, DiskId>) -> BTreeMap<DiskId, ServedShards> {
        ids.iter().filter_map(|(position, id)| Some((*id, self.of_disk(*position)?))).collect()
    }

    /// The shards of one disk. None if one of them was never recovered: nobody may take its replicas for ones that do
    /// not exist. A shard that has failed since is among them, and says so to whoever asks it.
    pub fn of_disk(&self, position: usize) -> Option<ServedShards> {
        let disk = self.disks.borrow().get(&position).cloned()?;
        let shard = |(number, slot): (&u16, &Slot)| Some((*number, slot.standing.borrow().shard.clone()?.0));
        let mine = disk.mine.iter().map(shard).collect::<Option<BTreeMap<_, _>>>()?;
        Some(DiskShards { total: disk.superblock.shards, mine })
    }

    /// Looks for shards that have failed; whether there are new ones. Says so once.
    pub fn look(&self) -> bool {
        let mut found = false;
        for ((_, number), disk) in self.places() {
            found |= disk.mine[&number].look(&disk.path, number, self.rt.now());
        }
        found
    }

    /// Checks that each disk is still there and still ours, unless an earlier request to it is overdue.
    pub fn probe(&self) {
        for ((_, number), disk) in self.places() {
            let standing = disk.mine[&number].standing.borrow();
            let Some((_, watched)) = standing.shard.as_ref().filter(|_| standing.out.is_none()) else { continue };
            let (watched, superblock) = (watched.clone(), disk.superblock.clone());
            if watched.watch().failed().is_none() && watched.oldest() < PROBE_EVERY {
                levee_reactor::spawn_local(async move { check(&watched, &superblock).await }).detach();
            }
        }
    }

    /// Shards that are to be tried again now.
    pub fn due(&self) -> Vec<Place> {
        let now = self.rt.now();
        let due = |((_, number), disk): &(Place, Rc<DiskOfCore>)| disk.mine[number].is_due(now);
        self.places().into_iter().filter(due).map(|(place, _)| place).collect()
    }

    /// Recovers a failed shard; whether it is back. The replicas on it are to be served again then.
    pub async fn try_again(&self, place: Place) -> bool {
        let Some(disk) = self.disks.borrow().get(&place.0).cloned() else { return false };
        let slot = &disk.mine[&place.1];
        slot.attempts.borrow_mut().begin();
        let superblock = &disk.superblock;
        let no_discard = self.options.no_discard || slot.attempts.borrow().no_discard;
        let back = recover_soundly(&disk.path, superblock, place.1, ShardOptions { no_discard, ..self.options }).await;
        slot.attempts.borrow_mut().under_way = false;
        let show = format!("disk {}, shard {}", disk.path.display(), place.1);
        match back {
            Ok((shard, _)) if disk.removed.get() => {
                let _ = shard.close().await;
                false
            }
            Ok(recovered) => {
                info!("{show}: it works again and is back in service");
                let attempts = &mut *slot.attempts.borrow_mut();
                (attempts.lasting, attempts.written_by_recovery) = (false, recovered.1.watch().totals().write_bytes);
                *slot.standing.borrow_mut() = Standing { shard: Some(recovered), out: None };
                true
            }
            Err(e) => {
                slot.attempts.borrow_mut().failed(self.rt.now());
                let due = slot.attempts.borrow().due;
                match due {
                    Some(_) => warn!("{show}: still out of service: {e}"),
                    None => error!("{show}: stays out of service: {e}; replace the disk, or start the daemon again"),
                }
                slot.standing.borrow_mut().out = Some(e.to_string());
                false
            }
        }
    }

    /// How the core's share of each disk does.
    pub fn report(&self) -> BTreeMap<usize, DiskShare> {
        self.disks.borrow().iter().map(|(position, disk)| (*position, disk.report())).collect()
    }

    /// What the core's replicas on a disk take: those of chunks from `from` on, by chunk, at most `max`.
    pub fn replica_sizes(&self, position: usize, from: ChunkId, max: usize) -> Vec<store::ReplicaBytes> {
        let Some(disk) = self.disks.borrow().get(&position).cloned() else { return vec![] };
        let of = |slot: &Slot| Some(slot.standing.borrow().shard.as_ref()?.0.replica_bytes(from, max));
        let mut all: Vec<_> = disk.mine.values().filter_map(of).flatten().collect();
        all.sort_by_key(|r| r.chunk);
        all.truncate(max);
        all
    }

    /// The bad blocks that shards have found since the last call.
    pub fn take_findings(&self) -> Vec<Findings> {
        let disks = self.disks.borrow();
        let slots = disks.values().flat_map(|disk| disk.mine.values());
        let of = |slot: &Slot| slot.standing.borrow().shard.as_ref().map(|(shard, _)| shard.take_findings());
        slots.filter_map(of).flatten().collect()
    }

    /// The largest ids on all disks.
    pub fn largest_ids(&self) -> LargestIds {
        let disks = self.disks.borrow();
        let slots = disks.values().flat_map(|disk| disk.mine.values());
        let of = |slot: &Slot| slot.standing.borrow().shard.as_ref().map(|(shard, _)| shard.largest_ids());
        slots.filter_map(of).fold(LargestIds::default(), LargestIds::with)
    }

    /// Closes the shards gracefully.
    pub async fn close(&self) {
        let disks: Vec<_> = self.disks.borrow().values().cloned().collect();
        join_all(disks.iter().map(|disk| disk.close_shards())).await;
        info!("core {}: shards closed", self.core);
    }
}

impl DiskOfCore {
    fn report(&self) -> DiskShare {
        let shards: Vec<_> = self.mine.iter().map(|(number, slot)| slot.report(*number)).collect();
        let sum = |of: fn(&Usage) -> u64| shards.iter().filter_map(|s| s.usage.as_ref().map(of)).sum();
        let lasting = |slot: &&Slot| slot.attempts.borrow().lasting;
        let failed = self.mine.values().filter(lasting).find_map(|slot| slot.standing.borrow().out.clone());
        let load = DiskLoad {
            load: shards.iter().fold(Load::default(), |sum, s| sum.plus(&s.load)),
            oldest_io_us: shards.iter().map(|s| s.oldest_io.as_micros() as u64).max().unwrap_or(0),
        };
        let totals = shards.iter().fold(Totals::default(), |sum, s| sum.plus(&s.totals));
        DiskShare { capacity: sum(|u| u.capacity), used: sum(|u| u.used), failed, load, totals, shards }
    }

    /// Closes the shards for good: the disk is taken away.
    async fn close(&self) {
        self.removed.set(true);
        self.close_shards().await;
    }

    async fn close_shards(&self) {
        for (number, slot) in &self.mine {
            let Some((shard, disk)) = slot.standing.borrow().shard.clone() else { continue };
            if let Err(e) = futures_lite::future::or(shard.close(), fail_if_stalled(&disk, CLOSE_TIMEOUT)).await {
                warn!(
                    "disk {}, shard {number} was not closed cleanly: {e}; it recovers at the next start",
                    self.path.display()
                );
            }
        }
    }
}
