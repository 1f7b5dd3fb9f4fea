//! Every bound of this crate, in one place. What a file says is held against these before anything is allocated for it.

use std::time::Duration;

/// Largest virtual disk, bytes: the largest volume.
pub const MAX_SIZE: u64 = 1 << 50;
/// Largest first-level table of a qcow2 file that is read, bytes: QEMU's own bound.
pub const MAX_L1_BYTES: u64 = 32 << 20;
/// Cluster sizes of qcow2 files that are read, as powers of two: the format's bounds.
pub const CLUSTER_BITS: std::ops::RangeInclusive<u32> = 9..=21;
/// Smallest cluster with subclusters, as a power of two.
pub const MIN_EXTENDED_CLUSTER_BITS: u32 = 14;
/// Longest name of a backing file, bytes: the format's bound.
pub const MAX_BACKING_NAME: u32 = 1023;
/// Files in a chain of backing files.
pub const MAX_CHAIN: usize = 8;
/// Header extensions that are looked at for the backing file's format.
pub const MAX_EXTENSIONS: usize = 64;
/// Memory that a compressed cluster may ask for to be unpacked, as a power of two.
pub const MAX_ZSTD_WINDOW_BITS: u32 = 23;
/// What compressed clusters may unpack to, in what they take; where it comes to more than [`FREE_EXPANSION`] bytes.
pub const MAX_EXPANSION: u64 = 200;
pub const FREE_EXPANSION: u64 = 1 << 30;
/// The unit in which data is told from zeros, bytes.
pub const RAW_BLOCK: usize = 4096;
/// Bytes at the start of a stream that are kept, so that its format can be detected.
pub const STREAM_HEAD: u64 = 64 << 10;
/// Largest VMDK descriptor, bytes: QEMU reads no more.
pub const MAX_DESCRIPTOR: u64 = (1 << 20) - 1;
/// Bytes of an OVA that are read to list its members.
pub const MAX_ARCHIVE_HEADERS: u64 = 1 << 20;
/// Largest NBD request, bytes: the protocol's default.
pub const MAX_NBD_REQUEST: usize = 32 << 20;
/// Largest NBD option, or reply that carries no data, bytes.
pub const MAX_NBD_MESSAGE: u32 = 64 << 10;
/// Bytes of the disk that one NBD request for block status covers.
pub const NBD_STATUS_SPAN: u64 = 1 << 30;
/// How long `qemu-nbd` may take to start, or to reply.
pub const QEMU_TIMEOUT: Duration = Duration::from_secs(600);
/// How often its socket is tried while it starts.
pub const QEMU_POLL: Duration = Duration::from_millis(10);
/// Bytes of QEMU's error messages that are shown.
pub const MAX_QEMU_MESSAGE: usize = 1000;
/// Zeros that are written to a stream at a time, bytes.
pub const ZERO_PIECE: usize = 1 << 20;
