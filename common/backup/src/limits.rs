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
/// The part of a data object that is compressed, fetched and verified by itself, bytes.
pub const FRAME: usize = 64 << 10;
pub const MAX_FRAMES: usize = REGION as usize / FRAME;
/// Level of zstd: faster ones hardly compress, slower ones take longer than the network.
pub const COMPRESSION: i32 = 3;

/// Largest object with blocks, bytes before compression.
pub const MAX_DATA: usize = REGION as usize;
/// Largest map: every block of its regions in an object of its own.
pub const MAX_MAP: usize = 48 << 20;
/// Largest description of a backup: 64 TiB with a map for each GiB.
pub const MAX_MANIFEST: usize = 16 << 20;
/// Largest mark of a user.
pub const MAX_MARK: usize = 4096;
pub const MAX_DESCRIPTION: usize = 64 << 10;
/// Longest name of a backup.
pub const MAX_NAME: usize = 300;
/// Largest checkpoint of the catalog, and largest entry of its log with the objects that it may name.
pub const MAX_CATALOG: usize = 1 << 30;
pub const MAX_ENTRY: usize = 1 << 20;
pub const MAX_ENTRY_OBJECTS: usize = 10_000;
/// How often a command may lose the race for an entry of the log.
pub const CATALOG_ATTEMPTS: usize = 1000;
/// Objects up to this size are decoded without a thread of their own, bytes.
pub const MAX_INLINE: usize = 256 << 10;

/// A region whose blocks are in more objects is stored as a whole when it changes again: reading it takes a request for
/// each of them.
pub const MAX_OBJECTS: usize = 16;

/// A guest's miss fetches at least aligned groups of so many frames: a smaller request takes hardly less time.
pub const FETCHED_FRAMES: usize = 8;
/// The stored bytes that a restore may prefetch beyond what guests have read.
pub const PREFETCH_CREDIT: usize = 32 << 20;
/// A restore prefetches headers for so many maps, and so many for each.
pub const PREFETCHED_MAPS: usize = 8;
pub const PREFETCHED_HEADERS: usize = 512;

/// What is kept in memory for volumes that are being restored, unless more is in use: bytes of objects that were copied
/// into a volume, bytes of those that only guests have read, and maps.
pub const CACHED_COPIED: usize = 128 << 20;
pub const CACHED_FOR_GUESTS: usize = 256 << 20;
pub const KEPT_MAPS: usize = 16;
/// Most that is read of a backup at once, bytes.
pub const MAX_READ: u64 = 4 * REGION;

/// Objects that are written, and read, at the same time.
pub const UPLOADS: usize = 16;
pub const DOWNLOADS: usize = 32;

/// Wait for one answer of an object store, and how often a request is repeated.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
pub const RETRIES: u32 = 5;
/// Before the first retry. It doubles with each one.
pub const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The slowest uplink on which uploads do not time out, bytes per second.
pub const MIN_UPLOAD_RATE: usize = 32 << 10;
pub const OBJECT_STORE_REQUESTS: usize = 256;
/// The validity of a presigned request, which is sent at once. It allows for a wrong clock, as other requests do.
pub const PRESIGNED_FOR: Duration = Duration::from_secs(15 * 60);
/// Most that is kept of the response to a failed request of Object Lock, bytes.
pub const MAX_ERROR_RESPONSE: usize = 4096;
/// Objects are retained for up to this fraction of the bucket's period longer than their newest backup.
pub const RETENTION_SURPLUS_DIVISOR: u64 = 4;
/// Objects that the store may fail to return before a verification gives up.
pub const MAX_UNREACHABLE: usize = 100;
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
/// A restore that was not renewed for so long no longer keeps the data of a deleted backup.
pub const RESTORE_STALE: Duration = Duration::from_secs(30 * 24 * 3600);

/// The default time between marking an object and deleting it. With less than a day, daily runs follow each other.
pub const GRACE: Duration = Duration::from_secs(12 * 3600);
/// Objects that one clean-up marks, and about how many bytes each takes in its record.
pub const MAX_MARKED: usize = 2_000_000;
pub const MARKED_FILE_BYTES: usize = 80;
/// Objects that are deleted between two checks of the lock.
pub const DELETE_BATCH: usize = 100;
/// Deletions that the store may refuse before a clean-up gives up.
pub const MAX_REFUSED: u64 = 1000;
/// Space that is held for the records of deletions and clean-ups in a full repository, bytes.
pub const RESERVE: usize = 4 << 20;
/// A snapshot that is dated further into the future has a wrong time.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(3600);
