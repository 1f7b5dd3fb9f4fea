//! Virtual time, clocks that jump, and a store with faults. One seed decides everything.

use crate::host::Host;
use crate::process::Process;
use crate::store::{Call, Entry, Extent, Rejected, Stat, Store};
use anyhow::{Result, ensure};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::oneshot;
use uuid::Uuid;

pub const HOUR: u64 = 3_600_000;
pub const DAY: u64 = 24 * HOUR;
/// The store's clock, and those of the hosts.
pub const CLOCKS: usize = 4;
pub const STORE_CLOCK: usize = 0;

/// Chances in a thousand.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    pub failure: u64,
    pub lost_response: u64,
    /// An object goes to a bare mount point.
    pub lost_write: u64,
    pub slow_request: u64,
    /// For each entry of a listing.
    pub skip: u64,
    /// How long listings are out of date.
    pub listing_lag_ms: u64,
}

#[derive(Clone)]
pub struct File {
    pub bytes: Bytes,
    modified_ms: u64,
    created_ms: u64,
}

#[derive(Default)]
pub struct State {
    random: u64,
    /// The true time.
    pub now_ms: u64,
    timers: BTreeMap<(u64, u64), oneshot::Sender<()>>,
    pub offsets: [i64; CLOCKS],
    pub faults: Faults,
    pub capacity: Option<usize>,
    /// It rejects every write.
    pub is_over_quota: bool,
    pub files: BTreeMap<String, File>,
    /// When each file was last deleted, and first written.
    deleted_ms: BTreeMap<String, u64>,
    first_written_ms: BTreeMap<String, u64>,
    /// The files that were damaged on purpose and not written since, and those of them that `verify` has recorded.
    pub hit: BTreeSet<String>,
    pub recorded: BTreeSet<String>,
    pub grace_ms: u64,
    pub violations: Vec<String>,
}

impl State {
    /// SplitMix64.
    pub fn below(&mut self, limit: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ self.random >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) % limit
    }

    fn chance(&mut self, per_thousand: u64) -> bool {
        self.below(1000) < per_thousand
    }

    fn clock(&self, number: usize) -> u64 {
        self.now_ms.saturating_add_signed(self.offsets[number])
    }

    pub fn used(&self) -> usize {
        self.files.values().map(|file| file.bytes.len()).sum()
    }

    fn write(&mut self, path: &str, bytes: Bytes) -> Result<()> {
        ensure!(!self.is_over_quota, Rejected("the quota is used up".into()));
        ensure!(self.capacity.is_none_or(|capacity| self.used() + bytes.len() <= capacity), "the store is full");
        if (path.starts_with("data/") || path.starts_with("maps/")) && self.chance(self.faults.lost_write) {
            return Ok(());
        }
        let created_ms = self.files.get(path).map_or(self.now_ms, |file| file.created_ms);
        self.files.insert(path.into(), File { bytes, modified_ms: self.clock(STORE_CLOCK), created_ms });
        self.first_written_ms.entry(path.into()).or_insert(self.now_ms);
        self.hit.remove(path);
        self.recorded.remove(path);
        Ok(())
    }

    fn delete(&mut self, path: &str) {
        // A clean-up takes the store's time from its lock, which may be some minutes old.
        let age = self.first_written_ms.get(path).map_or(u64::MAX, |written| self.now_ms - written + HOUR / 4);
        if path.starts_with("data/") && age < self.grace_ms && !self.is_over_quota {
            self.violations.push(format!("{path} was deleted within the grace period"));
        }
        self.files.remove(path);
        self.deleted_ms.insert(path.into(), self.now_ms);
    }

    fn list(&mut self, directory: &str) -> Vec<Entry> {
        let as_of = self.now_ms - self.faults.listing_lag_ms;
        let files = self.files.iter().filter(|(_, file)| file.created_ms <= as_of);
        let gone = self.deleted_ms.iter().filter(|(path, at)| **at > as_of && !self.files.contains_key(*path));
        let all = files.map(|(path, file)| (path, file.bytes.len() as u64)).chain(gone.map(|(path, _)| (path, 0)));
        let entry = |(path, len): (&String, u64)| Some(Entry { name: path.strip_prefix(directory)?.into(), len });
        let mut entries: Vec<Entry> = all.filter_map(entry).collect();
        entries.retain(|_| !self.chance(self.faults.skip));
        entries
    }
}

#[derive(Clone)]
pub struct World(Arc<Mutex<State>>);

impl World {
    pub fn new(seed: u64) -> World {
        World(Arc::new(Mutex::new(State { random: seed, now_ms: 20_000 * DAY, ..State::default() })))
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub fn below(&self, limit: u64) -> u64 {
        self.state().below(limit)
    }

    pub fn pick<T: Clone>(&self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize].clone()
    }

    pub fn require(&self, holds: bool, violation: impl FnOnce() -> String) {
        if !holds {
            let text = violation();
            self.state().violations.push(text);
        }
    }

    pub fn sleep(&self, ms: u64) -> impl Future<Output = ()> + Send + use<> {
        let ((wake, woken), mut state) = (oneshot::channel(), self.state());
        let key = (state.now_ms + ms, state.below(u64::MAX));
        state.timers.insert(key, wake);
        async { woken.await.unwrap() }
    }

    /// Call when no task can run.
    pub fn advance(&self) {
        let mut state = self.state();
        while let Some(((at, _), wake)) = state.timers.pop_first() {
            if !wake.is_closed() {
                state.now_ms = at;
                drop(state);
                return wake.send(()).unwrap();
            }
        }
    }
}

/// One process, with its view of the store.
pub struct Client {
    pub world: World,
    pub clock: usize,
    /// It meets no faults, takes no time and cannot write.
    pub is_observer: bool,
    /// The process is suspended until then.
    pub resumes_ms: Mutex<u64>,
}

impl Client {
    pub async fn resumed(&self) {
        let left = self.resumes_ms.lock().unwrap().saturating_sub(self.world.state().now_ms);
        if left > 0 {
            self.world.sleep(left).await;
        }
    }

    fn request<'a, T: Send>(
        &'a self,
        writes: bool,
        effect: impl FnOnce(&mut State) -> Result<T> + Send + 'a,
    ) -> Call<'a, T> {
        Box::pin(async move {
            if self.is_observer {
                ensure!(!writes, "the store is read-only");
                let mut state = self.world.state();
                let faults = std::mem::take(&mut state.faults);
                let outcome = effect(&mut state);
                state.faults = faults;
                return outcome;
            }
            let faults = self.world.state().faults;
            let is_slow = self.world.state().chance(faults.slow_request);
            self.world.sleep(1 + self.world.below(if is_slow { 60_000 } else { 40 })).await;
            self.resumed().await;
            let mut state = self.world.state();
            ensure!(!state.chance(faults.failure), "the request has failed");
            let outcome = effect(&mut state);
            ensure!(!state.chance(faults.lost_response), "the response was lost");
            outcome
        })
    }
}

impl Store for Client {
    fn read<'a>(&'a self, path: &'a str, extent: Extent) -> Call<'a, Option<Vec<u8>>> {
        let range = match extent {
            Extent::UpTo(most) => 0..most + 1,
            Extent::Range(range) => range.start as usize..range.end as usize,
        };
        let part =
            move |File { bytes, .. }: &File| bytes[range.start.min(bytes.len())..range.end.min(bytes.len())].to_vec();
        self.request(false, move |state| Ok(state.files.get(path).map(part)))
    }

    fn stat<'a>(&'a self, path: &'a str) -> Call<'a, Option<Stat>> {
        let stat = |file: &File| Stat { len: file.bytes.len() as u64, modified_ms: Some(file.modified_ms) };
        self.request(false, move |state| Ok(state.files.get(path).map(stat)))
    }

    fn write<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()> {
        self.request(true, move |state| state.write(path, bytes))
    }

    fn create<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()> {
        self.request(true, move |state| if state.files.contains_key(path) { Ok(()) } else { state.write(path, bytes) })
    }

    fn list<'a>(&'a self, directory: &'a str) -> Call<'a, Vec<Entry>> {
        self.request(false, move |state| Ok(state.list(directory)))
    }

    fn delete<'a>(&'a self, paths: &'a [String]) -> Call<'a, ()> {
        self.request(true, move |state| {
            paths.iter().for_each(|path| state.delete(path));
            Ok(())
        })
    }

    fn sync(&self) -> Call<'_, ()> {
        self.request(true, |_| Ok(()))
    }
}

impl Host for Client {
    fn now_ms(&self) -> u64 {
        self.world.state().clock(self.clock)
    }

    fn uptime(&self) -> Duration {
        Duration::from_millis(self.world.state().now_ms)
    }

    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(self.world.sleep(duration.as_millis() as u64))
    }

    fn new_id(&self) -> Uuid {
        Uuid::from_u64_pair(self.world.below(u64::MAX), self.world.below(u64::MAX))
    }

    fn name(&self) -> String {
        format!("host {}", self.clock)
    }

    fn process(&self) -> Option<Process> {
        None
    }
}
