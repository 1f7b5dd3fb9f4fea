//! The partitions of a mapped volume. `partx` and `blkid` read the table, which may come from a guest.

use crate::limits::{MAX_LABEL, MAX_LISTED_PARTITIONS};
use crate::program::{probe, run, run_accepting};
use anyhow::{Context, Result};
use levee_proto::units::show_size;
use nix::sys::stat::{major, minor};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The unit of `partx` and of sysfs, whatever the device's is.
const SECTOR: u64 = 512;
/// The types of an MBR's extended partition, which only holds others.
const EXTENDED: [&str; 3] = ["0x5", "0xf", "0x85"];

#[derive(Debug, PartialEq)]
pub struct Partition {
    pub number: u32,
    start: u64,
    sectors: u64,
}

/// Empty if the disk has no partition table.
pub fn all(disk: &Path) -> Result<Vec<Partition>> {
    const NO_PARTITIONS: i32 = 1;
    if probe(disk, "PTTYPE", None)?.is_none() {
        return Ok(Vec::new());
    }
    let options = ["--raw", "--noheadings", "--output=NR,START,SECTORS,TYPE", "-"];
    let table = run_accepting(Command::new("partx").args(options).arg(disk), &[0, NO_PARTITIONS])?;
    Ok(table.lines().filter_map(parse).collect())
}

fn parse(line: &str) -> Option<Partition> {
    let mut fields = line.split(' ');
    let (number, start, sectors) = (fields.next()?.parse().ok()?, fields.next()?, fields.next()?);
    let partition = Partition { number, start: start.parse().ok()?, sectors: sectors.parse().ok()? };
    (!EXTENDED.contains(&fields.next().unwrap_or_default())).then_some(partition)
}

/// Such as `1 (512 MiB, vfat), 2 (19.5 GiB, ext4, "root")`.
pub fn listed(disk: &Path, partitions: &[Partition]) -> String {
    let shown = partitions.iter().take(MAX_LISTED_PARTITIONS).map(|partition| partition.describe(disk));
    let more = partitions.get(MAX_LISTED_PARTITIONS).map(|_| "and more".into());
    shown.chain(more).collect::<Vec<_>>().join(", ")
}

impl Partition {
    fn describe(&self, disk: &Path) -> String {
        let (offset, size) = (self.start.saturating_mul(SECTOR), self.sectors.saturating_mul(SECTOR));
        let tag = |tag| probe(disk, tag, Some((offset, size))).ok().flatten();
        let label = tag("LABEL").map(|label| format!(", {:?}", label.chars().take(MAX_LABEL).collect::<String>()));
        let content = tag("TYPE").unwrap_or("unknown content".into());
        format!("{} ({}, {content}{})", self.number, show_size(size), label.unwrap_or_default())
    }

    /// The kernel may not have read the table, or an older one.
    pub fn device(&self, disk: &Path) -> Result<PathBuf> {
        if let Some(device) = self.known_device(disk)? {
            return Ok(device);
        }
        let updated = run(Command::new("partx").args(["--update", "--nr", &self.number.to_string(), "-"]).arg(disk));
        // udev may have added it meanwhile.
        let why = updated.err().map_or("it may lie beyond the end of the volume".into(), |error| error.to_string());
        self.known_device(disk)?
            .with_context(|| format!("the kernel has no device for partition {}: {why}", self.number))
    }

    fn known_device(&self, disk: &Path) -> Result<Option<PathBuf>> {
        let wanted = [("partition", self.number.into()), ("start", self.start), ("size", self.sectors)];
        let is_it = |entry: &fs::DirEntry| {
            let number = |name| fs::read_to_string(entry.path().join(name)).ok()?.trim().parse::<u64>().ok();
            wanted.iter().all(|(name, value)| number(*name) == Some(*value))
        };
        let found = fs::read_dir(in_sysfs(disk.metadata()?.rdev()))?.flatten().find(is_it);
        Ok(found.map(|entry| Path::new("/dev").join(entry.file_name())))
    }
}

/// Whether the device of this number is a partition of that disk.
pub fn is_on(device: u64, disk: u64) -> bool {
    let parent = in_sysfs(device).canonicalize().ok().and_then(|path| Some(path.parent()?.to_owned()));
    parent.is_some() && parent == in_sysfs(disk).canonicalize().ok()
}

fn in_sysfs(device: u64) -> PathBuf {
    format!("/sys/dev/block/{}:{}", major(device), minor(device)).into()
}
