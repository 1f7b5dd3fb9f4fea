//! Every bound of this crate.

/// A size or rate without a unit is doubtful below this many bytes, and a period below this many seconds.
pub const PLAUSIBLE_BYTES: u64 = 1 << 20;
pub const PLAUSIBLE_PERIOD: u64 = 600;
/// How many letters an unknown key may differ from a known one that is proposed in its place.
pub const MAX_TYPOS: usize = 2;
