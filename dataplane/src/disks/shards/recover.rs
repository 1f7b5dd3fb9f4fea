//! Opening a disk and recovering a shard on it.

use super::allowance::Allowance;
use crate::disks::timeout::{CHECK_INTERVAL, expire};
use crate::disks::watched::Watched;
use crate::error::{Error, ErrorKind};
use crate::ports::{DirectDisk, GlommioRuntime};
use futures_lite::future::or;
use levee_core::ports::Disk as _;
use levee_core::store::{self, FormatError, RecoveryReport, Shard, Superblock};
use levee_proto::BLOCK_SIZE;
use std::path::Path;
use std::time::Duration;

/// An operation that takes longer is never going to end: the disk is taken out of service.
pub const STALLED: Duration = Duration::from_secs(30);

pub type DaemonDisk = Watched<DirectDisk, GlommioRuntime>;
pub type DaemonShard = Shard<DaemonDisk, GlommioRuntime>;

/// The daemon's options that concern shards.
#[derive(Clone, Copy, Default)]
pub struct ShardOptions {
    /// Memory for the index, bytes for each TiB of disks.
    pub index_memory: u64,
    pub no_discard: bool,
}

pub fn stalled(timeout: Duration) -> String {
    format!("an operation has not completed for {} seconds", timeout.as_secs())
}

/// Opens the disk, if it is at this path: names of devices shift.
async fn open(path: &Path, superblock: &Superblock) -> Result<DirectDisk, Error> {
    let time_out = async {
        expire(STALLED).await;
        Err(Error::new(ErrorKind::Disk, stalled(STALLED)))
    };
    or(open_and_identify(path, superblock), time_out).await
}

async fn open_and_identify(path: &Path, superblock: &Superblock) -> Result<DirectDisk, Error> {
    let disk = DirectDisk::open(path).await.map_err(Error::because(ErrorKind::Disk, "it cannot be opened"))?;
    let there = store::read_superblock(&disk)
        .await
        .map_err(Error::because(ErrorKind::Disk, "its superblock cannot be read"))?;
    match there.disk_uuid == superblock.disk_uuid {
        true => Ok(disk),
        false => Err(Error::new(ErrorKind::Disk, format!("another disk is at {} now", path.display()))),
    }
}

/// Least memory for the index of a disk.
const LEAST_INDEX: u64 = 64 << 20;
const TIB: u64 = 1 << 40;

/// Recovers a shard, whatever the end of its log is like. Its index may take its part of the memory for each TiB.
pub async fn recover(
    path: &Path,
    superblock: &Superblock,
    number: u16,
    options: ShardOptions,
    allowance: Option<&Allowance>,
) -> Result<(DaemonShard, DaemonDisk, RecoveryReport), Error> {
    let disk = Watched::new(open(path, superblock).await?.with_discards(!options.no_discard), GlommioRuntime);
    let of_disk = u128::from(superblock.size) * u128::from(options.index_memory) / u128::from(TIB);
    let of_shard = LEAST_INDEX.max(of_disk as u64) / u64::from(superblock.shards);
    let opening = Shard::open(disk.clone(), GlommioRuntime, superblock, number, of_shard);
    let opening = or(opening, fail_if_stalled(&disk, STALLED));
    let opened = match allowance {
        Some(allowance) => allowance.limit(opening, || disk.watch().totals().read_bytes).await,
        None => opening.await,
    };
    let (shard, report) = opened.map_err(|e| Error::new(ErrorKind::Disk, e.to_string()))?;
    Ok((shard, disk, report))
}

/// Watches a shard while it is being recovered or closed.
pub async fn fail_if_stalled<T>(disk: &DaemonDisk, timeout: Duration) -> T {
    loop {
        levee_reactor::sleep(CHECK_INTERVAL.min(timeout.saturating_sub(disk.oldest()))).await;
        if disk.has_stalled(timeout) {
            disk.watch().fail(&stalled(timeout));
            return std::future::pending().await;
        }
    }
}

/// Recovers a shard that failed in this process: only if its disk is whole and nothing is missing from the log.
pub async fn recover_soundly(
    path: &Path,
    superblock: &Superblock,
    number: u16,
    options: ShardOptions,
) -> Result<(DaemonShard, DaemonDisk), Error> {
    let probe = open(path, superblock).await?;
    probe
        .read(last_block(superblock), BLOCK_SIZE)
        .await
        .map_err(Error::because(ErrorKind::Disk, "its end cannot be read"))?;
    let (shard, disk, report) = recover(path, superblock, number, options, None).await?;
    let watch = disk.watch();
    if report.is_clean() && watch.failed().is_none() {
        return Ok((shard, disk));
    }
    let why = watch.failed().map_or_else(|| report.to_string(), |why| why.to_string());
    watch.fail("it was not taken back into service");
    // Ends its tasks: it fails at once.
    let _ = shard.close().await;
    Err(Error::new(ErrorKind::Disk, why))
}

/// Takes a shard out of service if its disk has shrunk, or if another program has overwritten it.
pub async fn check(disk: &DaemonDisk, superblock: &Superblock) {
    disk.probe(last_block(superblock)).await;
    match store::read_superblock(&disk.uncounted()).await {
        Ok(found) if found.disk_uuid != superblock.disk_uuid => disk.watch().fail("it was formatted again"),
        Err(FormatError::NotLevee | FormatError::Damaged) => {
            disk.watch().fail("both copies of its superblock are gone: did another program write to it?");
        }
        Ok(_) if disk.unwatched().has_lost_table().await.unwrap_or(false) => {
            disk.watch().fail("both of its partition tables are gone: did another program write to it?");
        }
        // A failed read says nothing about the content.
        _ => {}
    }
}

/// Where the last block of the disk begins, bytes.
fn last_block(superblock: &Superblock) -> u64 {
    (superblock.size - 1) / BLOCK_SIZE as u64 * BLOCK_SIZE as u64
}
