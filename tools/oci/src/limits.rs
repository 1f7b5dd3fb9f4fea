//! Every bound of this crate, in one place.

/// Largest index, manifest or configuration, bytes. Registries have the same limit for manifests.
pub const MAX_DOCUMENT: u64 = 4 << 20;
/// Indexes that may lead to a manifest.
pub const MAX_NESTING: usize = 8;
pub const MAX_LAYERS: usize = 256;
/// Files in the archive of a layout, and the longest name that one of them can need, bytes.
pub const MAX_MEMBERS: usize = 100_000;
pub const MAX_MEMBER_NAME: usize = 256;
/// All layers together may unpack to this many times the size of the file system: later ones replace files.
pub const MAX_TURNOVER: u64 = 4;
/// Extended headers of one file, bytes.
pub const MAX_EXTENSIONS: u64 = 1 << 20;
/// Longest path, bytes, and the most directories in it.
pub const MAX_PATH: usize = 4095;
pub const MAX_DEPTH: usize = 128;
/// Memory for the paths of one layer, and what each takes beyond its length, bytes.
pub const MAX_PATH_MEMORY: usize = 512 << 20;
pub const PATH_OVERHEAD: usize = 128;
/// Buffer for reading a layer, bytes.
pub const BUFFER: usize = 256 << 10;
