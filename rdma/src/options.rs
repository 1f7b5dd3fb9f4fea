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

    /// Sets the options and prepares the process, before it starts threads. Only the first call has an effect.
    pub fn install(self) {
        assert!(Self::MEMORY.contains(&self.memory), "the caller checks the range");
        INSTALLED.get_or_init(|| self);
        use_one_malloc_arena();
    }

    /// The installed options, or else the smallest ones.
    pub fn current() -> RdmaOptions {
        INSTALLED.get().copied().unwrap_or(RdmaOptions { memory: *Self::MEMORY.start(), traffic_class: None })
    }
}

/// Debian 12's librdmacm sorts devices by a 32-bit difference of their addresses, and deadlocks if they lie in the
/// arenas of different threads. Rust code has another allocator, so this costs nothing.
fn use_one_malloc_arena() {
    #[cfg(target_env = "gnu")]
    // SAFETY: it only sets a limit of the allocator.
    unsafe {
        nix::libc::mallopt(nix::libc::M_ARENA_MAX, 1);
    }
}
