//! The space that packed data takes, and how much of it fits into a cluster.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use levee_frontend::{FrontEnd, FrontEndOptions, Operation, Shape};
use levee_harness::load;
use levee_harness::options::say;
use levee_harness::rng::Rng;
use levee_proto::units::show_size;

use super::PackOptions;
use super::report::{Pair, Stored};
use super::rig::{BLOCK, DISK_SIZE, NODES, PACKED, Rig};

const IMAGE: &str = "image";
/// The data between two passes: one group of chunks.
const STEP: u64 = 256 << 20;
const REQUEST: usize = 256 << 10;
const DEPTH: usize = 8;
/// Writes wait while disks are full. The cluster is full when none has completed for this time.
const FULL_AFTER: Duration = Duration::from_secs(8);
const TICK: Duration = Duration::from_millis(50);

/// Of random data, and of the image.
pub fn stored(options: &PackOptions) -> Result<(Option<Stored>, Option<Stored>)> {
    let rig = Rig::start(options, DISK_SIZE)?;
    let random = measure(&rig, PACKED, options.size, || {
        load::fill(&rig.create(PACKED, options.size, &[])?, options.size).map(drop)
    })?;
    let image = options.image.as_deref().map(|path| {
        let (size, data) = sizes_of(path).with_context(|| format!("cannot read {}", path.display()))?;
        ensure!(data > 0, "{} holds only zeros", path.display());
        measure(&rig, IMAGE, data, || {
            rig.cluster.create_volume(IMAGE, size)?;
            rig.cluster.levee(&["volume", "import", &path.to_string_lossy(), IMAGE, "--format", "raw"]).map(drop)
        })
    });
    let image = image.transpose()?;
    rig.cluster.destroy()?;
    Ok((Some(random), image))
}

fn measure(rig: &Rig, name: &str, data_bytes: u64, write: impl FnOnce() -> Result<()>) -> Result<Stored> {
    let before = rig.used()?;
    write()?;
    let plain = rig.used()?.saturating_sub(before);
    rig.set_policy(name, &[])?;
    rig.pack(name)?;
    Ok(Stored { data_bytes, disk_bytes: Pair { plain, packed: rig.used()?.saturating_sub(before) } })
}

/// The size of an image in whole blocks, and that of its blocks with data.
fn sizes_of(path: &Path) -> std::io::Result<(u64, u64)> {
    let (mut file, mut block) = (BufReader::new(File::open(path)?), Vec::new());
    let (mut size, mut data) = (0, 0);
    while file.by_ref().take(BLOCK as u64).read_to_end(&mut block)? > 0 {
        size += BLOCK as u64;
        data += if block.iter().any(|byte| *byte != 0) { BLOCK as u64 } else { 0 };
        block.clear();
    }
    Ok((size, data))
}

/// The bytes of random data that a new cluster acknowledges.
pub fn capacity(options: &PackOptions) -> Result<Pair<u64>> {
    Ok(Pair { plain: fill_cluster(options, false)?, packed: fill_cluster(options, true)? })
}

/// Each step is packed before the next is written, as if the data arrived more slowly than it becomes cold.
fn fill_cluster(options: &PackOptions, is_packed: bool) -> Result<u64> {
    let rig = Rig::start(options, options.small_disk)?;
    let size = (options.small_disk * NODES as u64).next_multiple_of(STEP);
    let socket = rig.create(PACKED, size, &[])?;
    if is_packed {
        rig.set_policy(PACKED, &[])?;
    }
    let mut front = FrontEnd::connect(FrontEndOptions { socket, queues: 1, max_data: REQUEST })?;
    let mut accepted = 0;
    while accepted < size {
        let written = write_step(&mut front, accepted)?;
        accepted += written;
        if written < STEP {
            break;
        }
        if is_packed && let Err(e) = rig.pack(PACKED) {
            say(&format!("with {} written: {e:#}", show_size(accepted)));
        }
    }
    drop(front);
    // A daemon would wait for the writes that cannot complete.
    rig.cluster.levee(&["down", "--kill", "--destroy"])?;
    Ok(accepted)
}

/// Returns the acknowledged bytes, which are fewer than a step if the cluster is full.
fn write_step(front: &mut FrontEnd, start: u64) -> Result<u64> {
    let mut rng = Rng::new(start);
    let data: Vec<u8> = (0..REQUEST / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
    let (mut submitted, mut written, mut progress) = (0, 0, Instant::now());
    while written < STEP && progress.elapsed() < FULL_AFTER {
        while submitted < STEP.min(written + (DEPTH * REQUEST) as u64) {
            let tag = front.free_slot(0).context("no slot is free")?;
            front.put_data(tag, 0, &data);
            front.submit(tag, Operation::Write { offset: start + submitted, len: REQUEST }, Shape::default());
            submitted += REQUEST as u64;
        }
        let mut done = Vec::new();
        front.kick();
        front.poll(TICK, &mut done)?;
        for completion in done {
            ensure!(completion.status == 0, "a write failed with status {}", completion.status);
            (written, progress) = (written + REQUEST as u64, Instant::now());
        }
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blocks_with_data_count_as_data() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut content = vec![0; 3 * BLOCK + 10];
        (content[BLOCK - 1], content[3 * BLOCK]) = (1, 1);
        std::fs::write(file.path(), content).unwrap();
        assert_eq!(sizes_of(file.path()).unwrap(), (4 * BLOCK as u64, 2 * BLOCK as u64));
    }
}
