//! Every bound of this crate, and the units of its format.

use std::time::Duration;

/// The unit of what has changed, bytes.
pub const BLOCK: usize = 4096;
/// Blocks of a region.
pub const REGION_BLOCKS: u16 = 1024;
/// The part of a disk whose changes share an object, bytes.
pub const REGION: u64 = REGION_BLOCKS as u64 * BLOCK as u64;
/// Regions of a map.
pub const MAP_REGIONS: u64 = 256;

/// Largest object with blocks, bytes before compression.
pub const MAX_DATA: usize = REGION as usize;
/// Largest map: every block of its regions in an object of its own.
pub const MAX_MAP: usize = 48 << 20;
/// Largest description of a backup: 64 TiB with a map for each GiB.
pub const MAX_MANIFEST: usize = 16 << 20;
/// Largest mark of a user.
pub const MAX_MARK: usize = 4096;

/// A region whose blocks are in more objects is stored as a whole when it changes again: reading it takes a request for
/// each of them.
pub const MAX_OBJECTS: usize = 16;

/// Regions and maps that are kept in memory for volumes that are being restored, beside those that are in use.
pub const KEPT_REGIONS: usize = 32;
pub const KEPT_MAPS: usize = 16;
/// Most that is read of a backup at once, bytes.
pub const MAX_READ: u64 = 4 * REGION;

/// Objects that are written, and read, at the same time.
pub const UPLOADS: usize = 16;
pub const DOWNLOADS: usize = 32;

/// Wait for one answer of an object store, and how often a request is repeated.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
pub const RETRIES: usize = 5;
/// Requests to an SFTP server at the same time: each has a connection, and servers refuse some where many begin.
pub const SFTP_REQUESTS: usize = 8;

/// How often whoever works on a repository renews its mark.
pub const RENEWAL: Duration = Duration::from_secs(30);
/// With an older mark, work must not be completed any more.
pub const VALID: Duration = Duration::from_secs(10 * 60);
/// A mark of this age is of somebody who is gone. Much longer than [`VALID`] and all attempts of one request.
pub const STALE: Duration = Duration::from_secs(30 * 60);

/// How often whoever restores a volume says that it still needs its backup.
pub const RESTORE_RENEWAL: Duration = Duration::from_secs(3600);
/// A restore of which nothing was heard for so long has ended. Much longer than a cluster is ever down.
pub const RESTORE_STALE: Duration = Duration::from_secs(30 * 24 * 3600);
