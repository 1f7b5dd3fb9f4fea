//! Backups, deletions, retention, clean-ups, verifications and restores at the same time, on a store with faults.
//!
//! The store fails requests, loses responses and writes, skips and delays listings, damages files, fills up, and
//! rejects all writes. Commands are killed and suspended, and one clock jumps. A backup that was reported as complete
//! must be restorable unless damage has hit it, and `verify` must name exactly those that are not. `SEEDS` and `FROM`
//! choose the seeds.
//!
//! Not simulated: two wrong clocks, a store without conditional writes, a catalog that is damaged while listings are
//! wrong, a process that is suspended between checking its lock and its next request, and a store that accepts writes
//! again during a clean-up without a lock.

mod commands;
mod model;
mod world;

use futures_lite::future::or;
use levee_probe::set_mutant;
use levee_test_support::progress::ProgressFile;
use model::Run;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use world::{CLOCKS, DAY, Faults, HOUR, World};

const ROUNDS: usize = 14;
/// Seeds after which a campaign saves its progress.
const SAVE_INTERVAL: u64 = 100;

/// Each switches off one rule.
const MUTANTS: [&str; 18] = [
    "a backup outlives its lock",
    "a deleted backup may be a base",
    "a full store is cleaned beside a backup",
    "a full store is cleaned beside a restore",
    "a restore may begin after the deletion",
    "an entry below the checkpoint counts",
    "checksums of files are ignored",
    "damaged objects are reused",
    "frames are not verified",
    "retention ignores the volume",
    "the listing of backups is trusted",
    "the listing of locks is trusted",
    "the listing of restores is trusted",
    "the reserve is never released",
    "the store's clock decides alone",
    "there is no grace period",
    "unreadable backups count as deleted",
    "written objects are not confirmed",
];

impl Run {
    fn new(world: &World) -> Run {
        let damages_catalog = world.below(6) == 0;
        let listings = |choices: &[u64]| if damages_catalog { 0 } else { world.pick(choices) };
        let faults = Faults {
            failure: world.pick(&[0, 0, 3, 15]),
            lost_response: world.pick(&[0, 0, 3, 15]),
            lost_write: world.pick(&[0, 0, 0, 30]),
            slow_request: world.pick(&[0, 10, 40]),
            skip: listings(&[0, 50, 500, 900]),
            listing_lag_ms: listings(&[0, 0, 1000, 2 * DAY]),
        };
        let run =
            Run { world: world.clone(), model: Default::default(), is_encrypted: world.below(3) == 0, damages_catalog };
        let grace_ms = world.pick(&[0, 0, 12 * HOUR]);
        (run.model().faults, world.state().grace_ms) = (faults, grace_ms);
        run
    }

    async fn command(self) {
        let world = &self.world;
        world.sleep(world.below(world.pick(&[50, 1500, 5000]))).await;
        let volume = world.below(3) as usize;
        let kind = world.pick(&["backup", "backup", "backup", "clean", "clean", "delete", "verify", "restore", "lazy"]);
        let is_backup = kind == "backup";
        if is_backup && std::mem::replace(&mut self.model().volumes[volume].is_busy, true) {
            return;
        }
        let work = async {
            match kind {
                "backup" => self.back_up(volume, world.pick(&[0, 0, 0, 10_000, HOUR])).await,
                "clean" => self.clean(world.below(2) == 0).await,
                "delete" => self.delete_and_clean().await,
                "verify" => self.verify().await,
                "restore" => self.restore_any().await,
                _ => self.restore_lazily().await,
            }
        };
        let lifetime = if world.below(12) == 0 { world.below(2000) } else { 2 * HOUR };
        let kill = async {
            world.sleep(lifetime).await;
            anyhow::bail!("killed")
        };
        let is_done = or(work, kill).await.is_ok();
        let mut model = self.model();
        model.volumes[volume].is_busy &= !is_backup;
        *model.successes.entry(kind).or_default() += u64::from(is_done);
    }

    /// Other commands are under way when the quota runs out, and may go on afterwards.
    async fn exceed_quota(&self) {
        (self.model().has_been_full, self.world.state().is_over_quota) = (true, true);
        if let Some(victim) = self.any_complete().filter(|_| self.world.below(2) == 0) {
            let _ = self.delete(&victim.backup.name).await;
        }
        let is_done = self.clean(true).await.is_ok();
        *self.model().successes.entry("clean over quota").or_default() += u64::from(is_done);
        while Arc::strong_count(&self.model().clean_ups) > 1 {
            self.world.sleep(1000).await;
        }
        self.world.state().is_over_quota = false;
    }

    /// Moves the one clock that is unreliable.
    fn jump(&self, clock: usize) {
        let offset = self.world.pick(&[0, 0, 1, -1, 40, -40, 4000]) * DAY as i64;
        self.world.state().offsets[clock] = offset;
    }

    fn damage(&self) {
        let mut state = self.world.state();
        let kinds: &[&str] = if self.damages_catalog {
            &["log/", "catalog", "garbage", "data/"]
        } else {
            &["data/", "data/", "maps/", "backups/"]
        };
        let prefix = kinds[state.below(4) as usize];
        let paths: Vec<String> = state.files.keys().filter(|path| path.starts_with(prefix)).cloned().collect();
        let Some(path) = paths.get(state.below(paths.len().max(1) as u64) as usize) else { return };
        let mut bytes = state.files[path].bytes.to_vec();
        let (at, bit) = (state.below(bytes.len().max(1) as u64) as usize, state.below(8));
        // A manifest counts as missing only if the catalog has heard that it was written.
        let is_certain = state.faults.failure + state.faults.lost_response == 0 && !self.model().has_been_full;
        match state.below(4) {
            0 if prefix != "backups/" || is_certain => _ = state.files.remove(path),
            1 => bytes.truncate(at),
            _ => bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1 << bit),
        }
        state.files.entry(path.clone()).and_modify(|file| file.bytes = bytes.into());
        state.hit.insert(path.clone());
    }

    async fn round(&self, wrong_clock: usize) {
        let world = &self.world;
        if world.below(6) == 0 {
            self.damage();
        }
        let room = (world.below(8) == 0).then(|| world.below(3000) as usize);
        let capacity = room.map(|room| world.state().used() + room);
        world.state().capacity = capacity;
        self.model().has_been_full |= room.is_some();
        self.forget_expired_restores();
        let (before, existed) = (self.check_all().await, BTreeSet::from_iter(self.model().complete.keys().cloned()));
        let mut commands: Vec<_> = (0..2 + world.below(4)).map(|_| tokio::spawn(self.clone().command())).collect();
        world.sleep(world.below(3000)).await;
        if world.below(3) == 0 {
            self.jump(wrong_clock);
        }
        if world.below(8) == 0 {
            self.exceed_quota().await;
        }
        if world.below(3) == 0 {
            // These meet the backups that are suspended.
            world.sleep(HOUR * 3 / 4).await;
            for _ in 0..world.pick(&[0, 2]) {
                let _ = self.clean(true).await;
            }
            commands.extend((0..3).map(|_| tokio::spawn(self.clone().command())));
        }
        for command in commands {
            command.await.unwrap();
        }
        self.forget_expired_restores();
        let after = self.check_all().await;
        self.check_verdicts(&before, &after, &existed);
        // Clean-ups go on only when the operator gives up a backup whose manifest or map is damaged.
        for name in after.iter().filter(|_| world.below(3) == 0) {
            let _ = self.delete(name).await;
        }
        world.sleep(world.pick(&[0, HOUR, HOUR, HOUR, 13 * HOUR, 13 * HOUR, 31 * DAY])).await;
    }

    /// Without faults, the next backups are intact, and a full repository can be emptied.
    async fn recover(&self) -> anyhow::Result<()> {
        let world = &self.world;
        {
            let mut state = world.state();
            (state.faults, state.capacity, state.offsets) = (Faults::default(), None, [0; CLOCKS]);
        }
        // Longer than any clock was ahead.
        world.sleep(5000 * DAY).await;
        self.model().pinned.clear();
        let (broken, existed) = (self.check_all().await, BTreeSet::from_iter(self.model().complete.keys().cloned()));
        self.verify().await?;
        self.check_verdicts(&broken, &broken, &existed);
        self.back_up(0, 0).await?;
        let used = world.state().used();
        world.state().capacity = Some(used);
        let inventory = self.client(true).0.inventory().await?;
        for name in inventory.backups.iter().map(|it| &it.name).chain(inventory.unreadable.iter().map(|it| &it.name)) {
            self.delete(name).await?;
        }
        for _ in 0..3 {
            self.clean(true).await?;
            world.sleep(31 * DAY).await;
        }
        let is_left = |path: &&String| ["data/", "maps/", "restores/", "users/"].iter().any(|it| path.starts_with(it));
        let left: Vec<String> = world.state().files.keys().filter(is_left).cloned().collect();
        anyhow::ensure!(left.is_empty(), "these are left: {left:?}");
        Ok(())
    }
}

/// Returns how many commands have succeeded, or the first violation.
fn simulate(seed: u64) -> Result<BTreeMap<&'static str, u64>, String> {
    let world = World::new(seed);
    let (run, idle) = (Run::new(&world), world.clone());
    let runtime = tokio::runtime::Builder::new_current_thread().on_thread_park(move || idle.advance()).build().unwrap();
    runtime.block_on(async {
        run.client(false).0.initialize().await.unwrap();
        let (wrong_clock, faults) = (world.below(CLOCKS as u64) as usize, run.model().faults);
        world.state().faults = faults;
        for _ in 0..ROUNDS {
            run.round(wrong_clock).await;
        }
        if let Err(error) = run.recover().await {
            world.state().violations.push(format!("it does not recover: {error:#}"));
        }
    });
    let violation = world.state().violations.first().cloned();
    violation.map_or(Ok(run.model().successes.clone()), |violation| Err(format!("seed {seed}: {violation}")))
}

fn parameter(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

#[test]
fn no_complete_backup_is_lost() {
    let (from, seeds) = (parameter("FROM", 0), parameter("SEEDS", 300));
    let name = format!("backups-{seeds}-from-{from}");
    let file = std::env::var_os("LEVEE_PROGRESS").map(|it| ProgressFile::open(it.as_ref(), &name).unwrap());
    let saved = file.as_ref().and_then(ProgressFile::load).inspect(|(next, _)| println!("resuming at seed {next}"));
    let (next, mut successes) = saved.unwrap_or((from, BTreeMap::<String, u64>::new()));
    let mut violations = vec![];
    for seed in next..from + seeds {
        if let Some(file) = file.as_ref().filter(|_| violations.is_empty() && seed.is_multiple_of(SAVE_INTERVAL)) {
            file.save(&(seed, successes.clone())).unwrap();
        }
        match simulate(seed) {
            Ok(counts) => counts.into_iter().for_each(|(kind, n)| *successes.entry(kind.into()).or_default() += n),
            Err(violation) => violations.push(violation),
        }
    }
    file.filter(|_| violations.is_empty()).map(ProgressFile::remove).transpose().unwrap();
    println!("{seeds} seeds; commands that succeeded: {successes:?}");
    assert!(
        violations.is_empty(),
        "{} seeds fail:\n{}",
        violations.len(),
        violations[..violations.len().min(20)].join("\n")
    );
    assert!(seeds < 100 || successes.values().all(|count| *count >= seeds / 4), "too little has happened");
}

#[test]
fn a_seed_repeats() {
    assert_eq!(simulate(7), simulate(7));
}

#[test]
fn every_mutant_is_listed() {
    let sources = concat!(env!("CARGO_MANIFEST_DIR"), "/src");
    let found = std::process::Command::new("grep").args(["-rhoP", r#"mutant!\("\K[^"]+"#, sources]).output().unwrap();
    assert_eq!(BTreeSet::from_iter(str::from_utf8(&found.stdout).unwrap().lines()), BTreeSet::from(MUTANTS));
}

#[test]
fn every_mutant_is_found() {
    let mut missed = vec![];
    for mutant in MUTANTS {
        set_mutant(Some(mutant));
        match (0..parameter("MUTANT_SEEDS", 1000)).find_map(|seed| Some((seed, simulate(seed).err()?))) {
            Some((seed, violation)) => {
                println!("{mutant}: {violation}");
                set_mutant(None);
                assert!(simulate(seed).is_ok(), "seed {seed} also fails without the mutant");
            }
            None => missed.push(mutant),
        }
    }
    assert_eq!(missed, [""; 0]);
}
