//! The RDMA settings of a process.

use std::ops::RangeInclusive;
use std::sync::OnceLock;

static INSTALLED: OnceLock<RdmaOptions> = OnceLock::new();

#[derive(Clone, Copy, Debug)]
pub struct RdmaOptions {
    /// Bytes of buffers that each core registers with each device that it uses.
    pub memory: u64,
    /// `None`: the system decides.
    pub traffic_class: Option<u8>,
}

impl RdmaOptions {
    /// The valid values of `memory`.
    pub const MEMORY: RangeInclusive<u64> = 4 << 20..=1 << 30;

    /// Sets the options before the first link. Only the first call has an effect.
    pub fn install(self) {
        assert!(Self::MEMORY.contains(&self.memory), "the caller checks the range");
        INSTALLED.get_or_init(|| self);
    }

    /// The installed options, or else the smallest ones.
    pub fn current() -> RdmaOptions {
        INSTALLED.get().copied().unwrap_or(RdmaOptions { memory: *Self::MEMORY.start(), traffic_class: None })
    }
}
