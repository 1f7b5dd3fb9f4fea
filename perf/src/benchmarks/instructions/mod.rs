//! Instructions per 4 KiB request, by layer: the real daemons under callgrind, on a disk in memory.
//!
//! One of two nodes stores the data, and both serve volumes with one copy. With more copies, the order of responses
//! would change the count. The daemons and the load generator run one at a time, on a simulated clock (`preload.c`), so
//! that a core finds whole batches. Timers and cold index pages only add instructions, so the cheapest sample counts.
//! It includes no compaction or checkpoint, and nothing that the kernel does.

mod budget;
mod callgrind;
mod layers;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;
use levee_frontend::{FrontEnd, FrontEndOptions, Operation, Shape};
use levee_harness::cluster::Cluster;
use levee_harness::command::program;
use levee_harness::connect::connect_within;
use levee_harness::options::{Place, say};
use levee_harness::{interrupt, load};
use levee_proto::BLOCK_SIZE;
use serde::Serialize;

use crate::figures;
use crate::tmpfs::{MEMORY_DISKS, TmpfsDir};
use budget::{BUDGET, CASES, DATA_PATH, DATA_PATH_LAYERS};
use callgrind::{Profiled, TIMEOUT};
use layers::Profile;

/// Requests in a batch: all slots of a virtqueue.
const BATCH: u64 = levee_frontend::limits::SLOTS_PER_QUEUE as u64;
/// Batches in a sample.
const BATCHES: u64 = 8;
const SAMPLES: usize = 5;
const VOLUME_SIZE: u64 = 64 << 20;
/// The typical volume's snapshots, and the bytes that are written before each.
const TYPICAL_SNAPSHOTS: usize = 7;
const TYPICAL_CHANGE: u64 = 1 << 20;
/// Blocks between consecutive requests. It is odd, so that no block repeats.
const STRIDE: u64 = 6257;
const LOCK_RETRY: Duration = Duration::from_millis(1);
const POLL_TIME: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Args)]
#[command(mut_arg("base_port", |port| port.default_value("18400")))]
pub struct InstructionOptions {
    #[command(flatten)]
    pub place: Place,
    /// List the N most expensive functions of each case
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub functions: usize,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/instructions.json", value_name = "FILE")]
    pub out: PathBuf,
}

/// Instructions per request in one of [`CASES`], summed over both daemons.
#[derive(Serialize)]
struct Case {
    name: &'static str,
    layers: BTreeMap<&'static str, u64>,
    /// The data path's count in each sample.
    samples: Vec<u64>,
    /// Count, layer and name, the most expensive first.
    functions: Vec<(u64, &'static str, String)>,
}

#[derive(Serialize)]
pub struct Report {
    cases: Vec<Case>,
}

impl Case {
    fn new(name: &'static str, profiles: Vec<Profile>) -> Case {
        let requests = BATCH * BATCHES;
        let count = |profile: &Profile, row| match row {
            DATA_PATH => DATA_PATH_LAYERS.iter().map(|layer| profile.of_layer(layer) / requests).sum::<u64>(),
            layer => profile.of_layer(layer) / requests,
        };
        let samples = profiles.iter().map(|profile| count(profile, DATA_PATH)).collect();
        let best = profiles.into_iter().min_by_key(|profile| count(profile, DATA_PATH)).unwrap_or_default();
        let layers = BUDGET.iter().map(|(row, _)| (*row, count(&best, row))).collect();
        let functions = best.0.into_iter().map(|((layer, name), count)| (count / requests, layer, name));
        let mut functions: Vec<_> = functions.filter(|(count, ..)| *count > 0).collect();
        functions.sort_by(|a, b| b.cmp(a));
        Case { name, layers, samples, functions }
    }
}

impl Report {
    /// The counts by layer, and the most expensive `functions` of each case.
    pub fn table(&self, functions: usize) -> String {
        fn row(name: &str, cells: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
            cells.into_iter().fold(format!("{name:<12}"), |row, cell| format!("{row}{cell:>14}")) + "\n"
        }
        let mut out = format!("Instructions per 4 KiB request, in batches of {BATCH}\n{}", row("", CASES));
        for (name, limits) in BUDGET {
            out += &row(name, self.cases.iter().map(|case| case.layers[name]));
            out.extend(limits.map(|limits| row("  budget", limits)));
        }
        for case in self.cases.iter().filter(|_| functions > 0) {
            out += &format!("\n{}\n", case.name);
            for (count, layer, name) in case.functions.iter().take(functions) {
                out += &format!("{count:>7} {layer:<10} {name}\n");
            }
        }
        out
    }

    /// Fails if a count exceeds its budget.
    pub fn check(&self) -> Result<()> {
        for (row, limits) in BUDGET {
            for (Case { name, layers, .. }, limit) in self.cases.iter().zip(limits.iter().flatten()) {
                ensure!(layers[DATA_PATH] > 0, "{name}: nothing was counted; does levee-stored have symbols?");
                ensure!(layers[row] <= *limit, "{name}, {row}: {} instructions exceed {limit}", layers[row]);
            }
        }
        Ok(())
    }
}

/// Counts the instructions, and writes the file.
pub fn run(options: &InstructionOptions) -> Result<Report> {
    interrupt::install()?;
    let report = measure(&options.place)?;
    figures::write(&options.out, &report)?;
    Ok(report)
}

fn measure(place: &Place) -> Result<Report> {
    let preload = callgrind::build_preload(&place.dir)?;
    say("starting a cluster and writing its data");
    let dir = TmpfsDir::create(place.base_port)?;
    let shape = ["--nodes", "2", "--disk-size", "2G"];
    let cluster = Cluster::create_with_program(program("levee")?, dir.path(), place.base_port, &shape, MEMORY_DISKS)?;
    cluster.levee(&["disk", "drain", &cluster.disk_of("node-2")?["id"].to_string()])?;
    let sockets = [
        create_volume(&cluster, &["local"], "node-1")?,
        create_volume(&cluster, &["remote"], "node-2")?,
        create_typical(&cluster)?,
    ];
    say("restarting the storage daemons under callgrind");
    let lock_path = dir.path().join("callgrind.lock");
    let lock = File::create(&lock_path)?;
    // The gateway of the remote volume stops first, while its copy is still reachable.
    let nodes = cluster.daemons()?.into_iter().rev().filter(|daemon| daemon.is_storage());
    let daemons = nodes.map(|node| Profiled::restart(&cluster, &node, &preload, &lock_path));
    let daemons = daemons.collect::<Result<Vec<_>>>()?;
    count(&daemons, &sockets, &lock).inspect_err(|_| daemons.iter().for_each(|daemon| say(&daemon.log())))
}

/// `arguments` are the name, and further options.
fn create_volume(cluster: &Cluster, arguments: &[&str], node: &str) -> Result<PathBuf> {
    cluster.levee(&[&["volume", "create", "--size", &VOLUME_SIZE.to_string(), "--copies", "1"], arguments].concat())?;
    let socket = cluster.attach_at(arguments[0], node)?.socket;
    load::fill(&socket, VOLUME_SIZE).map(|_| socket)
}

fn create_typical(cluster: &Cluster) -> Result<PathBuf> {
    create_volume(cluster, &["image", "--encrypt"], "node-1")?;
    cluster.snapshot("image@base")?;
    cluster.detach("image", TIMEOUT)?;
    cluster.levee(&["volume", "create", "typical", "--from", "image@base"])?;
    cluster.levee(&["qos", "set", "typical", "--iops", "5000000"])?;
    let socket = cluster.attach_at("typical", "node-1")?.socket;
    for n in 0..TYPICAL_SNAPSHOTS {
        load::fill(&socket, TYPICAL_CHANGE)?;
        cluster.snapshot(&format!("typical@s{n}"))?;
    }
    Ok(socket)
}

fn count(daemons: &[Profiled], sockets: &[PathBuf; 3], lock: &File) -> Result<Report> {
    let mut guests = sockets.iter().map(|socket| Guest::connect(socket, lock)).collect::<Result<Vec<_>>>()?;
    daemons.iter().try_for_each(Profiled::start_counting)?;
    let mut cases = Vec::new();
    for (n, name) in CASES.into_iter().enumerate() {
        say(name);
        let guest = &mut guests[n / 2];
        let start = guest.offset;
        let sample = |_| {
            // The first sample fills the clones' cache, and the others read from it.
            if name == "typical read" {
                guest.offset = start;
            }
            (0..BATCHES).try_for_each(|_| guest.run_batch(name.ends_with("write")))?;
            let mut profile = Profile::default();
            for daemon in daemons {
                profile.add(&daemon.dump()?);
            }
            Ok(profile)
        };
        cases.push(Case::new(name, (0..SAMPLES).map(sample).collect::<Result<_>>()?));
    }
    Ok(Report { cases })
}

struct Guest<'a> {
    front_end: FrontEnd,
    /// No core runs while this is locked.
    lock: &'a File,
    offset: u64,
}

impl<'a> Guest<'a> {
    /// Returns when the gateway has taken the volume over.
    fn connect(socket: &Path, lock: &'a File) -> Result<Guest<'a>> {
        let options = FrontEndOptions { socket: socket.into(), queues: 1, max_data: BLOCK_SIZE };
        let mut guest = Guest { front_end: connect_within(&options, TIMEOUT)?, lock, offset: 0 };
        guest.run_batch(true)?;
        Ok(guest)
    }

    fn run_batch(&mut self, is_write: bool) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while self.lock.try_lock().is_err() {
            interrupt::check()?;
            ensure!(Instant::now() < deadline, "a core did not become idle within {} s", TIMEOUT.as_secs());
            std::thread::sleep(LOCK_RETRY);
        }
        while let Some(tag) = self.front_end.free_slot(0) {
            self.offset = (self.offset + STRIDE * BLOCK_SIZE as u64) % VOLUME_SIZE;
            let (offset, len) = (self.offset, BLOCK_SIZE);
            let operation = if is_write { Operation::Write { offset, len } } else { Operation::Read { offset, len } };
            self.front_end.put_data(tag, 0, &[0x5a; BLOCK_SIZE]);
            // Linux guests use indirect descriptors.
            self.front_end.submit(tag, operation, Shape { indirect: true, pieces: 1 });
        }
        self.front_end.kick();
        self.lock.unlock()?;
        let mut done = Vec::new();
        while done.len() < BATCH as usize {
            interrupt::check()?;
            ensure!(Instant::now() < deadline, "a batch did not complete within {} s", TIMEOUT.as_secs());
            self.front_end.poll(POLL_TIME, &mut done)?;
        }
        ensure!(done.iter().all(|completion| completion.status == 0), "a request failed");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_stay_within_the_instruction_budget() {
        let is_release = levee_harness::command::built().ends_with("release/levee");
        if !is_release || !cfg!(target_arch = "x86_64") {
            eprintln!("skipped: the instruction budget applies to release builds for x86-64");
            return;
        }
        let room = nix::sys::statvfs::statvfs(crate::tmpfs::ROOT).unwrap();
        if room.blocks_available() * room.fragment_size() < 5 << 30 {
            eprintln!("skipped: the instruction budget needs 5 GiB in {}", crate::tmpfs::ROOT);
            return;
        }
        interrupt::install().unwrap();
        let (dir, ports) = (tempfile::tempdir().unwrap(), levee_harness::ports::reserve(|_| {}));
        let report = measure(&Place { dir: dir.path().into(), base_port: ports.base }).unwrap();
        println!("{}", report.table(20));
        report.check().unwrap();
        for case in &report.cases {
            let is_encrypted = case.layers["encryption"] > BLOCK_SIZE as u64 / 4;
            assert_eq!(is_encrypted, !case.name.starts_with("local"), "{} took the wrong path", case.name);
        }
    }
}
