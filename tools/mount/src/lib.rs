//! File systems on mapped volumes, for `levee mount` and the drivers of container platforms.
//!
//! The only state is the kernel's mount table and what `levee mapped` shows. Every operation looks at both and does
//! what is missing, so a caller that was killed can simply repeat it. All functions block.
#![forbid(unsafe_code)]

mod command;
mod file_system;
mod format;
mod freeze;
mod guest;
mod limits;
mod partition;
mod program;
pub mod table;
mod volume;

pub use file_system::{FileSystem, Scratch};
pub use freeze::Frozen;
pub use guest::{Guest, keep_frozen};
pub use program::{Failure, Levee, kind, run};
pub use volume::{Mapping, Mounted, Options, Volume, create_private, mounted_at};
