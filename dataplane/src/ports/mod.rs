//! The core's ports: disks over direct I/O, time and tasks over glommio.

mod disk;
mod memory;
mod runtime;

pub use disk::DirectDisk;
pub use runtime::GlommioRuntime;
