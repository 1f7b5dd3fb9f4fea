//! Every bound and size of the store, in one place. Sizes are bytes unless the name says otherwise.

use levee_proto::BLOCK_SIZE;

/// Whether the small limits apply, which let simulations reach every mechanism with little data.
#[inline]
pub fn is_scaled_down() -> bool {
    cfg!(test) || levee_probe::is_simulated()
}

/// Everything on disk is laid out in these.
pub const BLOCK: usize = BLOCK_SIZE;

/// Smallest disk that can be formatted: room for the log, its reserve, and some data.
pub const MIN_DISK_SIZE: u64 = 256 << 20;
/// Segment sizes that formatting chooses from (powers of two).
pub const MIN_SEGMENT_SIZE: u32 = 4 << 20;
/// See [`MIN_SEGMENT_SIZE`]. Bounds what compaction moves at a time.
pub const MAX_SEGMENT_SIZE: u32 = 64 << 20;
/// Segments that formatting aims at: enough that whole-segment rounding does not matter.
pub const TARGET_SEGMENTS: u64 = 1024;
/// Fewest segments of a shard.
pub const MIN_SEGMENTS: u32 = 12;
/// Most shards of a disk.
pub const MAX_SHARDS: u16 = 256;
/// How often a disk can grow.
pub const MAX_EXTENSIONS: usize = 100;
/// Most blocks of a shard: locations are 32 bits, some of which mean something else.
pub const MAX_SHARD_BLOCKS: u64 = u32::MAX as u64 - 16;

/// Where the first shard begins; the superblocks are before.
pub const SHARDS_START: u64 = 1 << 20;
/// Before a shard's segments: the two root slots.
pub const ROOT_AREA: u64 = 64 << 10;
/// The second root slot, from the start of the shard: apart from the first.
pub const SECOND_ROOT: u64 = 32 << 10;
/// From each root slot to its copy of the segment list.
pub const LIST_OFFSET: u64 = 16 << 10;

/// Most data in one batch.
pub const MAX_BATCH_DATA: usize = 1 << 20;
// Each block may become two pieces of a gathered write, and Linux takes 1,024.
const _: () = assert!(2 * MAX_BATCH_DATA / BLOCK < 1024);
/// Most unwanted blocks between two runs that are read with one disk request.
pub const MAX_READ_GAP: u32 = 8;
/// Most header (with records) in one batch.
pub const MAX_BATCH_HEADER: usize = 64 << 10;
/// Most entries in one Repair record.
pub const MAX_REPAIR_ENTRIES: usize = 1024;
/// Most chunks in one Adopt record.
pub const MAX_ADOPT_CHUNKS: usize = 4096;
/// Most points in one Commit record.
pub const MAX_COMMIT_POINTS: usize = 2048;
/// Most drops in one Prune record.
pub const MAX_DROPS: usize = 2048;
/// Most replicas in one Seal record.
pub const MAX_SEALS: usize = 2048;
/// Blocks whose chains one step of pruning, or of counting, looks at.
pub const PRUNE_BLOCKS: u32 = 1024;
/// Most blocks that compaction moves in one record: so many that one block holds the header of their batch.
pub const MAX_MOVE_BLOCKS: usize = 124;
/// Most blocks of one repair call's data, so that one caller cannot fill the memory.
pub const MAX_CALL_DATA: usize = 64 << 20;

/// A block that could not be read is not tried again for so long: drives take their time to find out that they cannot.
pub const UNREADABLE_REST_MS: u64 = 2_000;
/// Most such blocks that a shard remembers. More are tried again at once.
pub const MAX_UNREADABLE: usize = 4096;

/// Most entries in one call that reads them by version.
pub const MAX_CALL_ENTRIES: usize = 16 << 10;

/// Blocks whose entries are packed together.
pub const PAGE_SLOTS: usize = 256;
/// Largest page that is written to the log when memory is short, bytes packed: one with a hundred versions.
pub const MAX_IMAGE: usize = 256 << 10;
/// Pages that are read from the log, or written there, at a time.
pub const PAGES_AT_ONCE: usize = 64;
/// Pages that are written to the log at a time while the index takes more memory than it may.
pub const PAGES_WHEN_TOO_LARGE: usize = 192;
/// Records of requests in a batch while the index takes far more memory than it may. Each may change another page, and
/// pages are written with every second batch, so this many let the index shrink.
pub const RECORDS_WHEN_TOO_LARGE: usize = PAGES_WHEN_TOO_LARGE / 3;
/// The least by which the index exceeds its limit before requests are held back, bytes: more than its open pages take.
pub const LEAST_EXCESS: u64 = 32 << 10;
/// While the index is full, one in so many pages that reads bring back stays; the others go after [`probation`] more.
/// So a page that is read often soon stays, and scattered reads keep reusing memory that the processor has cached.
pub const ADMIT_ONE_IN: u32 = 8;
/// See [`ADMIT_ONE_IN`].
pub fn probation() -> usize {
    if is_scaled_down() { 2 } else { 64 }
}
/// Replicas whose pages are looked at before others have their turn.
pub const EVICT_AT_ONCE: usize = 256;
/// Pause after a step of shrinking the index that had nothing to wait for.
pub const SHRINK_PAUSE_US: u64 = 20;
/// Memory for the pages written last, which are kept so that they can be changed at once: 5 KiB each, and more with
/// snapshots. Little in simulations, where little is written, so that packing and opening are part of them.
pub fn open_memory() -> u64 {
    if is_scaled_down() { 16 << 10 } else { 20 << 20 }
}
/// So many such pages are kept even where there is no memory for them.
pub const LEAST_OPEN_PAGES: u64 = 4;
/// Changes that a packed page collects before they are merged. More would take the memory of cached pages.
pub fn max_page_changes() -> usize {
    if is_scaled_down() { 6 } else { 24 }
}
/// Memory that such changes may always take, however low the index's limit is. Otherwise they may take half of it.
pub const LEAST_CHANGE_MEMORY: u64 = 1 << 10;
/// Runs of a packed page between two points of its seek table.
pub fn runs_per_seek() -> usize {
    if is_scaled_down() { 3 } else { 16 }
}

/// Entries that a checkpoint lists before requests get a turn. A full piece would hold them up for milliseconds.
pub fn checkpoint_slice() -> usize {
    if is_scaled_down() { 64 } else { 2048 }
}
/// A piece of a checkpoint is closed when it is this long; one replica's entries may exceed it.
pub const PIECE_TARGET: usize = 256 << 10;
/// Most bytes of one checkpoint piece: the target and one replica with an entry for every block.
pub const MAX_PIECE: usize = 1 << 20;

/// Segments kept for compaction to write to, beside what a checkpoint needs: at least this many,
/// and at least one of [`MOVE_RESERVE_FRACTION`], so that one checkpoint frees many segments.
pub const MOVE_RESERVE_SEGMENTS: u32 = 2;
/// See [`MOVE_RESERVE_SEGMENTS`].
pub const MOVE_RESERVE_FRACTION: u32 = 64;
/// A smaller shard cannot spare an open segment for moved blocks.
pub fn min_segments_for_cold() -> u32 {
    if is_scaled_down() { MIN_SEGMENTS } else { 64 }
}
/// Segments that no data is promised, beside the reserves: the open one, and one for rounding.
pub const FIXED_RESERVE_SEGMENTS: u32 = 2;
/// Live data may fill this part of what the reserve leaves; the rest is what compaction works with.
pub const FILL_NUMERATOR: u64 = 9;
/// See [`FILL_NUMERATOR`].
pub const FILL_DENOMINATOR: u64 = 10;
/// Compaction starts when the free segments beyond the reserve fall below this, or below this part of all.
pub const LOW_FREE_SEGMENTS: u32 = 3;
/// See [`LOW_FREE_SEGMENTS`].
pub const LOW_FREE_FRACTION: u32 = 64;
/// Blocks of background work that are due for each block of requests when half of that margin is used up.
pub const PACING_HALFWAY_PRICE: u64 = 6;
/// The most that are ever due. It is enough for segments of which compaction frees only 3 %.
pub const PACING_MAX_PRICE: u64 = 48;
/// Blocks of background work that may be due before requests wait: what compaction reads at a time.
pub const PACING_DEBT_BLOCKS: u64 = (RECOVERY_WINDOW / BLOCK) as u64;
/// Requests wait no longer for background work that makes no progress.
pub const PACING_TIMEOUT_MS: u64 = 100;
/// Move records that may be queued while requests wait for compaction: one batch in flight, and the next.
pub const MOVES_WHEN_URGENT: usize = 2 * (MAX_BATCH_DATA / BLOCK / MAX_MOVE_BLOCKS);
/// Allocated segments kept ready.
pub const READY_SEGMENTS: u32 = 2;
/// Between two attempts to write where nothing was written before, while there is no room for that below the disk.
pub const NO_SPACE_PAUSE_MS: u64 = 1000;
/// A batch with this much data carries no zeros into fresh space: they would cost more than they save.
pub const STREAM_BATCH: usize = 64 << 10;

/// Log that is written before a checkpoint is due, unless the checkpoint itself is large.
pub const CHECKPOINT_LOG_BYTES: u64 = 256 << 20;
/// Log per byte of checkpoint before the next is due.
pub const CHECKPOINT_LOG_RATIO: u64 = 4;

/// Blocks that defragmentation puts in order at a time: the largest piece of a guest's read.
pub const EXTENT_BLOCKS: u32 = 32;
/// A read is fragmented if it takes so many disk requests. Simulations read few blocks at a time.
pub fn fragmented_reads() -> usize {
    if is_scaled_down() { 3 } else { 8 }
}
/// After each extent, defragmentation pauses so many times as long as that took.
pub const DEFRAGMENT_REST: u32 = 3;
/// A fuller shard is not defragmented: compaction would copy several blocks for each one that is rewritten.
pub const DEFRAGMENT_MAX_PERCENT: u64 = 75;

/// Free space that the segment list names in advance. A start may have to search all of it. Simulations have little.
pub fn listed_ahead() -> u32 {
    if is_scaled_down() { 4 << 20 } else { 256 << 20 }
}

/// Most bytes in one discard request.
pub fn max_discard() -> u64 {
    if is_scaled_down() { 4 << 20 } else { 256 << 20 }
}
/// Shortest pause between two discard requests.
pub const DISCARD_PAUSE_MS: u64 = 100;
/// After a slow discard request, the pause is so many times as long as it took.
pub const DISCARD_REST: u32 = 9;
/// Pause after a discard request that failed.
pub const DISCARD_RETRY_MS: u64 = 60_000;

/// A full scan searches so many segments behind the last one with a header. Later ones were never used, and may hold
/// whatever was on the disk before it was formatted.
pub const SCAN_MARGIN: usize = 8;
/// Segment headers read at a time while opening.
pub const SCAN_PARALLEL: usize = 32;
/// How much of a segment recovery reads at a time.
pub const RECOVERY_WINDOW: usize = 2 << 20;

/// So much of a segment that compaction filled is data, at least. The rest is headers.
pub const PACKED_PERCENT: u64 = 97;
/// Pause between two steps of compaction while nobody waits for space.
pub const COMPACT_PAUSE_US: u64 = 200;
/// How often a shard that is short of space looks whether reads have let go of segments.
pub const SHORT_OF_SPACE_POLL_MS: u64 = 5;

/// A shard with room for so many more blocks (256 MiB) counts each queued block as new, until it is written.
pub const AMPLE_BLOCKS: u32 = 1 << 16;
