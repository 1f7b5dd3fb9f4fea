//! One daemon with one volume on a block device, and a guest that fills it.
//!
//! Every block holds one repeated byte. A zram device stores nothing of such blocks.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use levee_frontend::{FrontEnd, FrontEndOptions, Operation, Tag};
use levee_harness::cluster::{Cluster, Shape};
use levee_harness::options::{Place, say};
use levee_harness::process::Daemon;
use levee_proto::BLOCK_SIZE;

pub const VOLUME: &str = "vol";
pub const NODE: &str = "node-1";
/// The node's own first disk, which takes no data.
const FIRST_DISK: u64 = 1 << 30;
/// Each block of so many, 256 MiB, is written once before the next ones are. Otherwise most writes would leave an
/// outdated page of the index in the log, and those do take the device's memory.
pub const WINDOW: u64 = 1 << 16;
/// Odd, so that its multiples reach every block of a window.
const STRIDE: u64 = 40_503;
const PATIENCE: Duration = Duration::from_secs(120);

/// Starts one node that keeps all data on the device, which it formats.
pub fn start(place: &Place, disk: &Path) -> Result<Cluster> {
    let disk = disk.display().to_string();
    let shape = Shape { allow_format: Some(disk.clone()), ..Shape::new(place.base_port, 1, FIRST_DISK) };
    let cluster = Cluster::create_shaped(&place.dir.join("cluster"), &shape)?;
    let first = cluster.disk_of(NODE)?["id"].to_string();
    cluster.levee(&["disk", "add", NODE, &disk, "--format", "--class", "ssd"])?;
    cluster.levee(&["disk", "weight", &first, "0"])?;
    Ok(cluster)
}

/// Creates the volume, and returns its socket.
pub fn attach(cluster: &Cluster, size: u64) -> Result<PathBuf> {
    cluster.levee(&["volume", "create", VOLUME, "--copies", "1", "--size", &size.to_string()])?;
    Ok(cluster.attach_at(VOLUME, NODE)?.socket)
}

pub fn daemon(cluster: &Cluster) -> Result<Daemon> {
    cluster.daemons()?.into_iter().find(Daemon::is_storage).context("the storage daemon has ended")
}

/// One in `every` of the first blocks, each far from the one before. `blocks` is a multiple of [`WINDOW`].
pub fn shuffled(blocks: u64, every: u64) -> impl Iterator<Item = u64> {
    let of_window = move |first| (0..WINDOW / every).map(move |n| first + n * STRIDE % WINDOW);
    (0..blocks).step_by(WINDOW as usize).flat_map(of_window)
}

pub fn write_of(block: u64) -> Operation {
    Operation::Write { offset: block * BLOCK_SIZE as u64, len: BLOCK_SIZE }
}

pub struct Guest {
    front: FrontEnd,
    queues: usize,
}

impl Guest {
    pub fn connect(socket: &Path, queues: usize, depth: usize) -> Result<Guest> {
        let options = FrontEndOptions { socket: socket.into(), queues, max_data: BLOCK_SIZE };
        let front = FrontEnd::connect_with_slots(options, depth)?;
        for (queue, slot) in (0..queues).flat_map(|queue| (0..depth).map(move |slot| (queue, slot))) {
            front.put_data(Tag { queue, slot }, 0, &[0x5a; BLOCK_SIZE]);
        }
        Ok(Guest { front, queues })
    }

    /// Writes `count` blocks, and tells of each tenth.
    pub fn write(&mut self, what: &str, mut blocks: impl Iterator<Item = u64>, count: u64) -> Result<()> {
        for tenth in 0..10 {
            say(&format!("{what}: {} %", tenth * 10));
            self.carry_out(blocks.by_ref().take(count.div_ceil(10) as usize).map(write_of))?;
        }
        Ok(())
    }

    pub fn carry_out(&mut self, operations: impl Iterator<Item = Operation>) -> Result<()> {
        let (mut operations, mut in_flight) = (operations.peekable(), 0);
        let (mut done, mut last_answer) = (Vec::new(), Instant::now());
        while in_flight > 0 || operations.peek().is_some() {
            while let Some(tag) = (0..self.queues).find_map(|queue| self.front.free_slot(queue))
                && let Some(operation) = operations.next()
            {
                self.front.submit(tag, operation, levee_frontend::Shape::default());
                in_flight += 1;
            }
            self.front.kick();
            self.front.poll(Duration::from_millis(10), &mut done)?;
            for completion in done.drain(..) {
                ensure!(completion.status == 0, "a request failed");
                (in_flight, last_answer) = (in_flight - 1, Instant::now());
            }
            ensure!(last_answer.elapsed() < PATIENCE, "requests are not answered: is the disk large enough?");
        }
        Ok(())
    }
}
