//! The rate of random writes to a packed volume, also if its packs are on slow disks.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use levee_faults::faults::disk::rules::Trouble;
use levee_faults::faults::disk::{FaultDisk, tidy_up_below};
use levee_harness::load::{self, LoadOptions, Pattern, Until};

use super::PackOptions;
use super::report::Pair;
use super::rig::{DISK_SIZE, NODES, PACKED, Rig, interleaved};

const DEPTH: usize = 32;
const COLD_DELAY: Duration = Duration::from_millis(8);

/// IOPS in each round.
pub fn packed(options: &PackOptions) -> Result<Vec<Pair<f64>>> {
    let rig = Rig::start(options, DISK_SIZE)?;
    let rounds = write_rounds(options, &rig, &rig.create_pair(options.size, &[], &[])?)?;
    rig.cluster.destroy()?;
    Ok(rounds)
}

/// The same with both volumes on SSDs, and the packs on disks that delay each operation.
pub fn tiered(options: &PackOptions) -> Result<Vec<Pair<f64>>> {
    ensure!(nix::unistd::geteuid().is_root(), "delaying disks needs root: leave this part out with --parts");
    tidy_up_below(&options.place.dir.join("cluster"))?;
    let rig = Rig::start(options, DISK_SIZE)?;
    // The class of the first disks is that of this machine's storage.
    rig.cluster.disks()?.iter().try_for_each(|disk| rig.drain(disk))?;
    add_disks(&rig, "ssd")?;
    let files = add_disks(&rig, "hdd")?;
    rig.cluster.down()?;
    let cold = files.iter().map(|file| FaultDisk::mount(file)).collect::<Result<Vec<_>>>()?;
    rig.cluster.up()?;
    cold.iter().for_each(|disk| disk.rules.set(Trouble::Delay { each: COLD_DELAY }));
    let sockets = rig.create_pair(options.size, &["--class", "ssd"], &["--cold-class", "hdd"])?;
    let rounds = write_rounds(options, &rig, &sockets)?;
    let delayed: u64 = cold.iter().map(|disk| disk.rules.clear()).sum();
    ensure!(delayed > 0, "no operation has reached the cold disks");
    rig.cluster.down()?;
    drop(cold);
    rig.cluster.destroy()?;
    Ok(rounds)
}

fn add_disks(rig: &Rig, class: &str) -> Result<Vec<PathBuf>> {
    let size = DISK_SIZE.to_string();
    let add = |node: String| {
        let file = rig.cluster.dir().join(&node).join(format!("{class}.img"));
        let path = file.to_string_lossy();
        rig.cluster.levee(&["disk", "add", &node, &path, "--format", "--size", &size, "--class", class])?;
        Ok(file)
    };
    (1..=NODES).map(|number| add(format!("node-{number}"))).collect()
}

fn write_rounds(options: &PackOptions, rig: &Rig, sockets: &Pair<PathBuf>) -> Result<Vec<Pair<f64>>> {
    let write = |socket: &Path| {
        Ok(load::run(&LoadOptions::new(socket, Pattern::Randwrite, DEPTH, Until::Elapsed(options.time)))?.iops)
    };
    let round = |round| {
        // Merges the writes of the last round, so that each begins with the data in packs.
        rig.pack_all(PACKED)?;
        interleaved(round, sockets, write)
    };
    (0..options.rounds).map(round).collect()
}
