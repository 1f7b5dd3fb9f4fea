//! What a seed decides before anything runs: how large the cluster is, what it holds, and which faults it will see.
//!
//! Each seed sees only some kinds of faults, each with a weight of its own: a run that sees everything at once seldom
//! gets far enough into any one of them.

use levee_proto::NodeId;
use levee_proto::api::{DiskClass, PackCode, Software, is_pair};
use levee_testing::TestRng;
use std::time::Duration;
use uuid::Uuid;

/// The longest that an operation of a slow disk takes, milliseconds.
pub const SLOWEST: u64 = 5000;

/// Something that goes wrong, or that an operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A daemon is killed, and started again.
    Kill,
    /// A node loses power, and gets it back.
    PowerLoss,
    /// All nodes lose power at once.
    Blackout,
    /// A daemon is stopped for a while, and goes on as if nothing had happened.
    Freeze,
    /// A node is cut off from the others, in both directions or in one.
    Partition,
    /// A link breaks; what was sent on it may arrive later.
    BreakLinks,
    /// The operator has a volume served by another node.
    Move,
    /// The guest of a volume dies, and is started again.
    GuestCrash,
    /// The meta servers cannot be reached.
    MetaOutage,
    /// A disk fails an operation, and with it a shard.
    DiskError,
    /// A disk is slow, or all of them are, or one does nothing for a while.
    SlowDisk,
    /// What a disk holds is not what was written to it.
    Corruption,
    /// Sectors of a disk cannot be read, until they are written.
    BadSectors,
    /// What a disk returns is not what it holds.
    BadRead,
    /// A node crashes at chosen disk writes, again and again.
    CrashLoop,
    /// Several faults in a row, too fast to recover between.
    Storm,
    /// The node of a gateway is cut off while its guest writes, and another takes over.
    Failover,
    /// Takeovers one after the other, each with other nodes away.
    Takeovers,
    /// A disk's replicas are to be put elsewhere, because the operator drains it or gives it up.
    Evacuate,
    /// A node is gone for ever, and declared dead.
    LoseNode,
    /// A daemon is stopped and started gracefully.
    Restart,
    /// A daemon restarts just after it has responded to a fence.
    RestartAfterFence,
    /// A store writes a checkpoint.
    Checkpoint,
    /// A snapshot is taken, deleted, cloned or read.
    Snapshot,
    /// The meta servers go on with an older state.
    OldMeta,
    /// A volume is rolled back many times in a row.
    Rollbacks,
    /// A volume is deleted, and another gets its name.
    Recreate,
    /// A node or the leader is in trouble, and volumes fail over without an operator.
    Unattended,
    /// A volume is migrated, or that is given up.
    Migration,
    /// Several users have a volume in turn, and former ones come back.
    Users,
    /// Disks are full, or have room again.
    Fill,
    /// The class or the copies of a volume are changed.
    Storage,
    /// Something happens at a critical moment of a pack.
    Pack,
    /// A disk hangs, a daemon is frozen, a node is cut off in one direction, or the meta servers are down, for long.
    Outage,
}

/// A kind of stress without faults: see `trials.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trial {
    Saturation,
    Pauses,
    FullDisks,
    Outages,
    /// A disk loses its last batch, or is put back to an earlier state, while a gateway runs.
    LostWrites,
    /// Most disks of a chunk are put back while none does.
    OldDisks,
}

const ALL: [Fault; 21] = [
    Fault::Kill,
    Fault::PowerLoss,
    Fault::Blackout,
    Fault::Freeze,
    Fault::Partition,
    Fault::BreakLinks,
    Fault::Move,
    Fault::GuestCrash,
    Fault::MetaOutage,
    Fault::DiskError,
    Fault::SlowDisk,
    Fault::Corruption,
    Fault::BadRead,
    Fault::Storm,
    Fault::Failover,
    Fault::Takeovers,
    Fault::Evacuate,
    Fault::LoseNode,
    Fault::Restart,
    Fault::Checkpoint,
    Fault::Snapshot,
];

/// How a volume is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VolumeSetup {
    pub copies: u8,
    pub min_copies: u8,
    pub size: u64,
    /// Requests that its guest has outstanding at a time.
    pub depth: u64,
}

/// One cluster and its fate.
#[derive(Clone, Debug)]
pub struct Setup {
    pub seed: u64,
    pub nodes: u32,
    pub disks_per_node: u32,
    pub cores: u16,
    /// Shards of each disk.
    pub shards: u16,
    /// Whether disks begin so full that space has to be made all the time.
    pub nearly_full: bool,
    pub volumes: Vec<VolumeSetup>,
    /// Faults, and how likely each is.
    pub faults: Vec<(Fault, u64)>,
    /// How many faults there are.
    pub rounds: u64,
    /// Longest pause between faults.
    pub pause: Duration,
    /// One way.
    pub network_delay: (Duration, Duration),
    pub disk_delay: (Duration, Duration),
    /// Mean pause of a guest's worker between requests.
    pub think: Duration,
    /// When faults stop, a disk that is out of service is put back into it; else what was on it must get elsewhere.
    pub revive: bool,
    /// Of daemons' clocks, parts per million.
    pub drift: i32,
    /// Between looks at what may be committed.
    pub commit_period: Duration,
    /// Bytes of snapshots that a daemon remembers; 0: none.
    pub shared_cache: u64,
    /// Bytes of writes in flight to one disk.
    pub write_window: u64,
    /// What the cluster has to stand before the faults begin.
    pub trial: Option<Trial>,
    /// Disks that are still slow when faults have stopped.
    pub slow: Option<SlowDisks>,
    /// What entries of blocks may take in memory, bytes of each shard.
    pub index_memory: u64,
    /// The code with which volumes are packed, if they are.
    pub cold: Option<PackCode>,
    /// Gateways confirm their reads, as for an iSCSI target.
    pub confirms_reads: bool,
    /// All daemons are new enough for write quorums and baselines.
    pub has_quorums: bool,
    /// The shipping leader runs: see [`crate::repair`].
    pub has_leader: bool,
    pub domains: Domains,
}

/// What the three failure domains of a cluster are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Domains {
    None,
    Zones,
    Racks,
}

impl Domains {
    pub fn of(node: NodeId) -> u32 {
        node.0 % 3
    }

    /// The node's label of this kind.
    pub fn label(self, kind: Domains, node: NodeId) -> Option<String> {
        (self == kind).then(|| format!("d{}", Domains::of(node)))
    }
}

/// Disks that are slow for good, in some of the runs with slow disks: everything has to become whole all the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowDisks {
    /// Nodes whose disks are.
    pub nodes: u32,
    /// The longest time of an operation.
    pub most: Duration,
}

impl Setup {
    /// What a disk says that it has room for, bytes. Fragments count like whole chunks.
    pub fn disk_capacity(&self) -> u64 {
        levee_proto::CHUNK_SIZE * if self.cold.is_some() { 256 } else { 64 }
    }

    /// Equal seeds give equal setups.
    pub fn of(seed: u64) -> Setup {
        let rng = &mut TestRng::new(seed ^ 0x5e7u64.rotate_left(32));
        let is_two_hosts = TestRng::new(seed ^ 0x2_4057).one_in(12);
        let nodes = (rng.between(3, 6) as u32).min(if is_two_hosts { 2 } else { u32::MAX });
        let cores = rng.between(1, 2) as u16;
        let mut volumes: Vec<_> = (0..1 + u64::from(rng.one_in(3))).map(|_| some_volume(rng, nodes)).collect();
        let has_quorums = is_two_hosts || !TestRng::new(seed ^ 0x9_0a0b).one_in(4);
        if is_two_hosts || (has_quorums && TestRng::new(seed ^ 0x2_c091).one_in(12)) {
            volumes.iter_mut().for_each(|volume| (volume.copies, volume.min_copies) = (2, 2));
        }
        let is_redundant = volumes.iter().all(|v| v.min_copies >= 2 && !(has_quorums && is_pair(v.copies)));
        let (rounds, pause) = (rng.between(4, 16), rng.spread(20, 3000));
        let (requests, depth) = (rng.spread(60, 400), volumes.iter().map(|v| v.depth).sum::<u64>());
        let think = (rounds * pause / 2 + 300) * 1000 * depth / requests;
        let nearly_full = rng.one_in(12);
        let mut faults = compatible_faults(seed, rng, is_redundant, nearly_full);
        let cold = some_code(seed, nodes, nearly_full, &mut faults);
        let is_slow = faults.iter().any(|(fault, _)| *fault == Fault::SlowDisk);
        // A disk that takes seconds is not asked three times for each write, too.
        let index_memory = if is_slow { u64::MAX } else { some_index_memory(seed, &faults) };
        Setup {
            seed,
            nodes,
            disks_per_node: if rng.one_in(3) { 2 } else { 1 },
            cores,
            shards: rng.between(1, u64::from(cores)) as u16,
            nearly_full,
            volumes,
            faults,
            rounds,
            pause: Duration::from_millis(pause),
            network_delay: some_range(rng, 5, 2000),
            disk_delay: some_range(rng, 5, 2000),
            think: Duration::from_micros(think.max(1000)),
            revive: rng.one_in(2),
            drift: rng.below(100_000) as i32 - 50_000,
            // Short in half of the runs: no run lasts long.
            commit_period: Duration::from_millis(if rng.one_in(2) { rng.spread(20, 300) } else { 2000 }),
            shared_cache: some_cache(seed),
            write_window: some_window(seed),
            confirms_reads: TestRng::new(seed ^ 0xc0_4f12).one_in(3),
            trial: some_trial(seed).filter(|_| !nearly_full),
            slow: if is_slow { some_slow_disks(seed, nodes) } else { None },
            index_memory,
            cold,
            has_quorums,
            has_leader: false,
            domains: Domains::None,
        }
    }

    pub fn has(&self, fault: Fault) -> bool {
        self.faults.iter().any(|(other, _)| *other == fault)
    }

    /// Classes alternate in runs that change them, so a node with two disks has both.
    pub fn class_of(&self, disk: Uuid) -> DiskClass {
        let (node, number) = (disk.as_u128() >> 32, disk.as_u128() & 1);
        if self.has(Fault::Storage) && (node + number).is_multiple_of(2) { DiskClass::Hdd } else { DiskClass::Ssd }
    }

    /// What daemons report of themselves.
    pub fn software(&self) -> Option<Software> {
        (self.has(Fault::Storage) || self.cold.is_some() || self.has_quorums).then(Software::current)
    }
}

/// `is_redundant`: every acknowledged write is on two nodes.
fn compatible_faults(seed: u64, rng: &mut TestRng, is_redundant: bool, nearly_full: bool) -> Vec<(Fault, u64)> {
    let mut faults = some_faults(rng);
    if !is_redundant {
        faults.retain(|(fault, _)| !matches!(fault, Fault::Corruption | Fault::LoseNode));
    }
    if faults.iter().any(|(fault, _)| *fault == Fault::Corruption) {
        faults.retain(|(fault, _)| !matches!(fault, Fault::Evacuate | Fault::LoseNode));
    }
    some_bad_sectors(seed, is_redundant, &mut faults);
    faults.extend(late_faults(seed));
    some_crash_loops(seed, nearly_full, &mut faults);
    some_storage_changes(seed, nearly_full, &mut faults);
    for (fault, _) in faults.iter_mut().filter(|(fault, _)| *fault == Fault::Restart && seed % 16 == 15) {
        *fault = Fault::RestartAfterFence;
    }
    if faults.is_empty() {
        faults.push((Fault::Kill, 1));
    }
    faults
}

fn some_volume(rng: &mut TestRng, nodes: u32) -> VolumeSetup {
    // Mostly the usual ones.
    let (copies, min_copies) = match rng.below(8) {
        0..4 => (3, 2),
        4 => (2, rng.between(1, 2)),
        5 => (3, rng.between(1, 3)),
        6 => (u64::from(nodes.min(5)), rng.between(1, 3)),
        _ => (rng.between(1, 3), 1),
    };
    let groups = if rng.one_in(4) { 2 } else { 1 };
    VolumeSetup { copies: copies as u8, min_copies: min_copies as u8, size: groups << 28, depth: rng.between(2, 10) }
}

/// None in half of the runs, and next to none in half of the others. Drawn apart: what else a seed decides does not
/// depend on it.
fn some_cache(seed: u64) -> u64 {
    let rng = &mut TestRng::new(seed ^ 0xcac4e);
    match rng.below(4) {
        0 => 1 << 20,
        1 => rng.between(8 << 10, 256 << 10),
        _ => 0,
    }
}

/// In half of the runs so small that a few writes fill it. Drawn apart.
fn some_window(seed: u64) -> u64 {
    let rng = &mut TestRng::new(seed ^ 0x717d_0e00);
    if rng.one_in(2) { rng.spread(8 << 10, 256 << 10) } else { 8 << 20 }
}

/// In four of ten runs. Drawn apart.
fn some_trial(seed: u64) -> Option<Trial> {
    match TestRng::new(seed ^ 0x7a1a_1500).index(30) {
        0 => Some(Trial::Saturation),
        1 => Some(Trial::Pauses),
        2 => Some(Trial::FullDisks),
        3..9 => Some(Trial::Outages),
        9..11 => Some(Trial::LostWrites),
        11 => Some(Trial::OldDisks),
        _ => None,
    }
}

/// One node's, all, or so many that fewer than two copies of a chunk may be quick. Drawn apart as well.
fn some_slow_disks(seed: u64, nodes: u32) -> Option<SlowDisks> {
    let rng = &mut TestRng::new(seed ^ 0x510e);
    let slow = match rng.below(8) {
        0 => 1,
        1 => nodes - 1,
        2 => nodes,
        _ => return None,
    };
    Some(SlowDisks { nodes: slow, most: Duration::from_millis(rng.spread(100, SLOWEST)) })
}

fn some_faults(rng: &mut TestRng) -> Vec<(Fault, u64)> {
    let mut faults: Vec<(Fault, u64)> = vec![];
    for fault in ALL {
        if rng.one_in(2) {
            faults.push((fault, rng.spread(1, 8)));
        }
    }
    faults
}

/// In a third of the runs, where another copy has every write. Drawn apart, and often: a single bad sector is soon
/// healed.
fn some_bad_sectors(seed: u64, is_redundant: bool, faults: &mut Vec<(Fault, u64)>) {
    let rng = &mut TestRng::new(seed ^ 0xbad_5ec7);
    if rng.one_in(3) && is_redundant {
        // The good copy may be on the node that is lost.
        faults.retain(|(fault, _)| *fault != Fault::LoseNode);
        let others: u64 = faults.iter().map(|(_, weight)| weight).sum();
        faults.push((Fault::BadSectors, 1 + others / 3));
    }
}

/// In most runs with nearly full disks, and in some others. Drawn apart.
fn some_crash_loops(seed: u64, nearly_full: bool, faults: &mut Vec<(Fault, u64)>) {
    if TestRng::new(seed ^ 0xc4a5_4e50).below(8) < if nearly_full { 6 } else { 1 } {
        let others: u64 = faults.iter().map(|(_, weight)| weight).sum();
        faults.push((Fault::CrashLoop, 1 + others / if nearly_full { 2 } else { 6 }));
    }
}

/// In an eighth of the runs whose disks have room for more copies. Drawn apart.
fn some_storage_changes(seed: u64, nearly_full: bool, faults: &mut Vec<(Fault, u64)>) {
    let has_room = !nearly_full && faults.iter().all(|(fault, _)| *fault != Fault::Fill);
    if has_room && TestRng::new(seed ^ 0xc1a5_5e50).one_in(8) {
        let others: u64 = faults.iter().map(|(_, weight)| weight).sum();
        faults.push((Fault::Storage, 1 + others / 2));
    }
}

/// None, so that pages are always on disk; so little that only those written last stay; or enough. Mostly none where
/// sectors go bad. Drawn apart.
fn some_index_memory(seed: u64, faults: &[(Fault, u64)]) -> u64 {
    let rng = &mut TestRng::new(seed ^ 0x1dec_5000);
    let has_bad_sectors = faults.iter().any(|(fault, _)| *fault == Fault::BadSectors);
    match rng.below(8) {
        0 => rng.spread(1, 32 << 10),
        1 => 0,
        2..7 if has_bad_sectors => 0,
        _ => u64::MAX,
    }
}

/// In a third of the runs. A node that is lost for ever needs another one for its fragments. Drawn apart.
fn some_code(seed: u64, nodes: u32, nearly_full: bool, faults: &mut Vec<(Fault, u64)>) -> Option<PackCode> {
    let rng = &mut TestRng::new(seed ^ 0xc01d_9ac5);
    let most = u64::from(nodes) - u64::from(faults.iter().any(|(fault, _)| *fault == Fault::LoseNode));
    if !rng.one_in(3) || most < 3 || nearly_full {
        return None;
    }
    let width = rng.between(3, most);
    let parity = rng.between(1, (width - 2).min(3));
    let others: u64 = faults.iter().map(|(_, weight)| weight).sum();
    faults.push((Fault::Pack, 1 + others / 3));
    faults.extend(rng.one_in(2).then_some((Fault::Snapshot, 1 + others / 3)));
    Some(PackCode { data: (width - parity) as u8, parity: parity as u8 })
}

/// Those that came later are drawn apart, too.
fn late_faults(seed: u64) -> Vec<(Fault, u64)> {
    let rng = &mut TestRng::new(seed ^ 0x01d5_7a7e);
    let mut faults = vec![];
    if rng.one_in(4) {
        faults.push((Fault::OldMeta, rng.spread(2, 12)));
    }
    if rng.one_in(8) {
        faults.push((Fault::Recreate, rng.spread(1, 8)));
    }
    if rng.one_in(6) {
        faults.push((Fault::Unattended, rng.spread(6, 24)));
    }
    if rng.one_in(6) {
        faults.push((Fault::Migration, rng.spread(6, 24)));
    }
    if TestRng::new(seed ^ 0xf111_ed00).one_in(12) {
        faults.extend([(Fault::Fill, 8), (Fault::Snapshot, 16)]);
    }
    // An older meta state forgets writers.
    if rng.one_in(8) && faults.iter().all(|(fault, _)| *fault != Fault::OldMeta) {
        faults.push((Fault::Users, rng.spread(6, 24)));
    }
    if faults.iter().any(|(fault, _)| *fault == Fault::OldMeta) && rng.one_in(2) {
        faults.push((Fault::Snapshot, rng.spread(1, 8)));
    }
    if rng.one_in(12) {
        faults.push((Fault::Rollbacks, rng.spread(2, 8)));
    }
    if rng.one_in(5) {
        faults.push((Fault::Outage, rng.spread(2, 8)));
    }
    faults
}

/// In microseconds: a least and a most, of any order of magnitude.
fn some_range(rng: &mut TestRng, least: u64, most: u64) -> (Duration, Duration) {
    let high = rng.spread(least * 4, most);
    (Duration::from_micros(rng.between(least, high / 2 + least)), Duration::from_micros(high * 2))
}
