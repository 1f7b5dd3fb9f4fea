//! Making a file or device a Levee disk.

use super::exclusive::BUSY;
use super::lock::exclusively;
use super::owned::PlainDisk;
use super::{block_device, class_of, partition, signature};
use crate::args::FormatArgs;
use anyhow::{Context, Result, anyhow, bail, ensure};
use levee_core::store::{self, FormatError, Superblock};
use levee_proto::api::DiskClass;
use levee_proto::units::show_size;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::time::Duration;
use uuid::Uuid;

/// How long a device's lock is waited for. udev holds it while it probes the device, as after each change.
const UDEV_PATIENCE: Duration = Duration::from_secs(5);
/// The same for a file: a daemon closes a removed disk in the background.
const CLOSE_PATIENCE: Duration = Duration::from_secs(1);

/// By default, no shard is smaller: each has reserves of its own, and can be full alone.
const LEAST_DEFAULT_SHARD: u64 = 64 << 30;

/// Carries `levee-stored format` out.
pub fn format(args: &FormatArgs) -> Result<()> {
    let Superblock { size, shards, .. } = make_disk(args)?;
    let cores = args.cores.unwrap_or(shards);
    println!("{} is a Levee disk of {} for {cores} core(s)", args.path.display(), show_size(size));
    Ok(())
}

/// Makes a file or device a Levee disk.
pub fn make_disk(args: &FormatArgs) -> Result<Superblock> {
    let path = args.path.display();
    let existing = std::fs::metadata(&args.path).ok();
    ensure!(existing.is_some() || !args.path.is_symlink(), "{path} is a link to something that does not exist");
    let is_device = existing.as_ref().is_some_and(|m| m.file_type().is_block_device());
    let has = existing.as_ref().filter(|m| m.is_file()).map_or(0, |m| m.len());
    if let Some(m) = &existing {
        ensure!(is_device || m.is_file(), "{path} is neither a file nor a block device");
    }
    if args.power_safe_cache {
        ensure!(
            is_device,
            "{path} is not a block device: a file system has a cache of its own, which is not power-safe"
        );
    }
    match args.size {
        Some(_) if is_device => bail!("{path} is a block device: leave --size out, all of it is used"),
        None if !is_device && has == 0 => bail!("{path} is a file: set its size with --size"),
        Some(size) if has > 0 && size != has => {
            bail!("{path} exists and has {}: leave --size out, or remove it first", show_size(has))
        }
        _ => {}
    }
    let mut options = OpenOptions::new();
    // The kernel grants a device exclusively only if nobody has mounted it, or made it a part of another one.
    let exclusive = if is_device { libc::O_EXCL } else { 0 };
    options.read(true).write(true).create(!is_device).truncate(false).mode(0o600).custom_flags(exclusive);
    let file = options.open(&args.path).map_err(|e| match e.raw_os_error() {
        Some(libc::EBUSY) => anyhow!("{path} {BUSY}"),
        _ => anyhow!("cannot open {path}: {e}"),
    })?;
    let lock = exclusively(file, &args.path, if is_device { UDEV_PATIENCE } else { CLOSE_PATIENCE })?;
    let made = make(&lock, args, is_device || has > 0);
    if made.is_err() && existing.is_none() {
        let _ = std::fs::remove_file(&args.path);
    }
    made.with_context(|| format!("cannot make {path} a disk"))
}

/// `exists`: it may hold something.
fn make(file: &File, args: &FormatArgs, exists: bool) -> Result<Superblock> {
    if exists
        && let Some(found) = signature::find(file)?.or(signature::find_data(file)?)
        && !args.force
    {
        bail!("there is {found} on it: use --force if nothing on it is needed");
    }
    let total = args.size.map_or(partition::size_of(file), Ok)?;
    let has_table = partition::is_whole_device(file)? && partition::len_within(total) >= store::limits::MIN_DISK_SIZE;
    let (start, size) =
        if has_table { (levee_format::partition::START, partition::len_within(total)) } else { (0, total) };
    let machine_cores = levee_options::machine::default_cores();
    let cores = args.cores.unwrap_or_else(|| default_cores(size, class_of(&args.path), machine_cores));
    let superblock = Superblock { power_safe_cache: args.power_safe_cache, ..plan(size, cores)? };
    if exists {
        signature::wipe(file, total)?;
        if !args.no_discard {
            discard_all(file, total);
        }
    } else {
        file.set_len(total)?;
    }
    futures_lite::future::block_on(store::format_as(&PlainDisk::at(file, start)?, &superblock))?;
    if has_table {
        partition::write_table(file, size).context("cannot write the partition table")?;
    }
    file.sync_all()?;
    if has_table {
        block_device::reread_partitions(file);
    }
    Ok(superblock)
}

/// Leaves the wiped ends alone, because discarded blocks need not read as zeros.
fn discard_all(file: &File, size: u64) {
    let len = size / signature::WIPED * signature::WIPED - 2 * signature::WIPED;
    match block_device::discard(file, signature::WIPED..signature::WIPED + len) {
        Err(e) if e.kind() != io::ErrorKind::Unsupported => eprintln!("warning: discarding the disk failed: {e}"),
        _ => {}
    }
}

/// A hard disk gets one log, since it would seek between several.
fn default_cores(size: u64, class: DiskClass, machine_cores: u16) -> u16 {
    let most = if class == DiskClass::Hdd { 1 } else { (size / LEAST_DEFAULT_SHARD).max(1) };
    u64::from(machine_cores).min(most) as u16
}

/// Gives each core the same number of shards, and as few as the limit on a shard's size allows.
fn plan(size: u64, cores: u16) -> Result<Superblock, FormatError> {
    let (uuid, mut shards) = (*Uuid::new_v4().as_bytes(), cores);
    loop {
        match Superblock::plan(size, shards, uuid) {
            Err(FormatError::TooFewShards { .. }) => shards += cores,
            planned => return planned,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_disk_has_several_shards_for_each_core() {
        const TB: u64 = 1_000_000_000_000;
        let shards = |(size, cores)| plan(size, cores).unwrap().shards;
        assert_eq!([(16 * TB, 1), (20 * TB, 1), (20 * TB, 2), (62 * TB, 1), (62 * TB, 3)].map(shards), [1, 2, 2, 4, 6]);
        assert!(plan(u64::MAX, 1).is_err());
    }

    #[test]
    fn only_a_large_ssd_is_divided_among_all_cores_by_default() {
        let disks = [(4000, DiskClass::Ssd), (200, DiskClass::Ssd), (1, DiskClass::Ssd), (4000, DiskClass::Hdd)];
        assert_eq!(disks.map(|(gib, class)| default_cores(gib << 30, class, 8)), [8, 3, 1, 1]);
    }
}
