//! Unpacks container images of the Open Container Initiative into ext4 file systems.
//!
//! Images are hostile input. Each blob is checked against its digest in the pass that uses it. Layers are unpacked by
//! a thread whose root directory is the new file system, so the kernel confines links and bounds the space.
#![forbid(unsafe_code)]

mod archive;
mod blob;
mod fields;
mod layer;
mod layout;
mod limits;
mod sparse;
mod unpack;

pub use layout::Image;
pub use limits::MAX_DOCUMENT;
pub use unpack::{CONFIG, MOUNT_POINTS, ROOTFS, unpack};
