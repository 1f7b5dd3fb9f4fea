//! The cluster of one part, and its volumes.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use levee_harness::cluster::{Cluster, Shape};
use levee_harness::load;
use serde_json::Value;

use super::PackOptions;
use super::report::Pair;

pub const NODES: usize = 7;
pub const GATEWAY: &str = "node-1";
pub const PLAIN: &str = "plain";
pub const PACKED: &str = "packed";
pub const BLOCK: usize = 4 << 10;
/// The files are sparse.
pub const DISK_SIZE: u64 = 8 << 30;
/// Figures from heartbeats are final when they have not changed for this time.
const STABLE_TIME: Duration = Duration::from_secs(3);
const STABLE_LIMIT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub struct Rig {
    pub cluster: Cluster,
}

impl Rig {
    pub fn start(options: &PackOptions, disk_size: u64) -> Result<Rig> {
        let shape = Shape::new(options.place.base_port, NODES, disk_size);
        Ok(Rig { cluster: Cluster::create_shaped(&options.place.dir.join("cluster"), &shape)? })
    }

    /// Creates and attaches a volume. `extra` are options of `levee volume create`.
    pub fn create(&self, name: &str, size: u64, extra: &[&str]) -> Result<PathBuf> {
        self.cluster.levee(&[&["volume", "create", name, "--size", &size.to_string()], extra].concat())?;
        Ok(self.cluster.attach_at(name, GATEWAY)?.socket)
    }

    /// With the default time of an hour, chunks are packed only on request.
    pub fn set_policy(&self, name: &str, extra: &[&str]) -> Result<()> {
        self.cluster.levee(&[&["volume", "cold", name, "--code", "4+2"], extra].concat()).map(drop)
    }

    /// Two full volumes, one of them packed. Returns their sockets.
    pub fn create_pair(&self, size: u64, volume: &[&str], policy: &[&str]) -> Result<Pair<PathBuf>> {
        let pair = Pair { plain: self.create(PLAIN, size, volume)?, packed: self.create(PACKED, size, volume)? };
        load::fill(&pair.plain, size)?;
        load::fill(&pair.packed, size)?;
        self.set_policy(PACKED, policy)?;
        self.pack_all(PACKED)?;
        Ok(pair)
    }

    pub fn pack(&self, name: &str) -> Result<Value> {
        self.cluster.levee(&["volume", "pack", name, "--wait"])
    }

    /// Fails unless every chunk has a pack afterwards.
    pub fn pack_all(&self, name: &str) -> Result<()> {
        let volume = self.pack(name)?;
        let (packs, chunks) = (&volume["cold"]["packs"], &volume["chunks"]);
        ensure!(packs == chunks, "only {packs} of the {chunks} chunks of volume {name} were packed");
        Ok(())
    }

    /// A counter in the gateway's report about the packed volume.
    pub fn counter(&self, name: &str) -> Result<u64> {
        stable(|| {
            let count = self.cluster.volume(PACKED)?["attachment"]["report"]["packs"][name].as_u64();
            count.with_context(|| format!("the gateway does not report `{name}`"))
        })
    }

    /// Bytes on all disks, after the deletions.
    pub fn used(&self) -> Result<u64> {
        stable(|| Ok(self.cluster.used()?.iter().sum()))
    }

    pub fn drain(&self, disk: &Value) -> Result<()> {
        self.cluster.levee(&["disk", "drain", &disk["id"].to_string()]).map(drop)
    }
}

fn stable(read: impl Fn() -> Result<u64>) -> Result<u64> {
    let (begun, mut changed, mut last) = (Instant::now(), Instant::now(), read()?);
    while changed.elapsed() < STABLE_TIME {
        ensure!(begun.elapsed() < STABLE_LIMIT, "a figure of the idle cluster keeps changing");
        std::thread::sleep(POLL_INTERVAL);
        let now = read()?;
        if now != last {
            (changed, last) = (Instant::now(), now);
        }
    }
    Ok(last)
}

/// Measures both volumes, in an order that alternates with the round.
pub fn interleaved<T>(round: u32, sockets: &Pair<PathBuf>, measure: impl Fn(&Path) -> Result<T>) -> Result<Pair<T>> {
    if round.is_multiple_of(2) {
        Ok(Pair { plain: measure(&sockets.plain)?, packed: measure(&sockets.packed)? })
    } else {
        Ok(Pair { packed: measure(&sockets.packed)?, plain: measure(&sockets.plain)? })
    }
}
