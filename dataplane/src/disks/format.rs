//! Making a file or device a Levee disk.

use super::exclusive::BUSY;
use super::lock::exclusively;
use super::owned::{PlainDisk, size_of_disk};
use super::signature;
use crate::args::FormatArgs;
use anyhow::{Context, Result, anyhow, bail, ensure};
use levee_core::store::{self, FormatError, Superblock};
use levee_proto::units::show_size;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::time::Duration;
use uuid::Uuid;

/// How long a device's lock is waited for. udev holds it while it probes the device, as after each change.
const UDEV_PATIENCE: Duration = Duration::from_secs(5);

/// Carries `levee-stored format` out.
pub fn format(args: &FormatArgs) -> Result<()> {
    let size = make_disk(args)?;
    println!("{} is a Levee disk of {} for {} core(s)", args.path.display(), show_size(size), args.cores);
    Ok(())
}

/// Makes a file or device a Levee disk; its size.
pub fn make_disk(args: &FormatArgs) -> Result<u64> {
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
    let lock = exclusively(file, &args.path, if is_device { UDEV_PATIENCE } else { Duration::ZERO })?;
    let made = make(&lock, args, is_device || has > 0);
    if made.is_err() && existing.is_none() {
        let _ = std::fs::remove_file(&args.path);
    }
    made.with_context(|| format!("cannot make {path} a disk"))
}

/// `exists`: it may hold something.
fn make(file: &File, args: &FormatArgs, exists: bool) -> Result<u64> {
    if exists {
        if let Some(found) = signature::find(file)?.or(signature::find_data(file)?)
            && !args.force
        {
            bail!("there is {found} on it: use --force if nothing on it is needed");
        }
    } else if let Some(size) = args.size {
        // Checked before the file grows, so that a refused size leaves nothing behind.
        plan(size, args.cores)?;
        file.set_len(size)?;
    }
    let size = size_of_disk(file)?;
    let superblock = Superblock { power_safe_cache: args.power_safe_cache, ..plan(size, args.cores)? };
    if exists {
        signature::wipe(file, size)?;
    }
    futures_lite::future::block_on(store::format_as(&PlainDisk::of(file)?, &superblock))?;
    file.sync_all()?;
    Ok(size)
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
}
