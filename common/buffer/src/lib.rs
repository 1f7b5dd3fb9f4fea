//! Memory for the data of requests: aligned for direct I/O, and used again without asking the allocator.
//!
//! A [`Buffer`] has one owner, who fills it. Then it becomes [`Bytes`], which links and disks share without copying.
//! When the last of them is done, the memory serves the next buffer of the core that allocated it. The memory of a
//! [`List`], and whatever else is kept as a [`spare`], is reused by the thread that drops it.
// The macro of `smallbox` cannot be used under `forbid`.
#![deny(unsafe_code)]

mod arena;
mod buffer;
mod callback;
mod list;
mod pool;
mod prefetch;
mod shared;
pub mod spare;

pub use arena::{PAGE, arena, create_arenas, is_in_arena, prefault_arena, use_arena};
pub use buffer::Buffer;
pub use callback::Callback;
pub use list::List;
pub use prefetch::prefetch;
pub use shared::Bytes;
