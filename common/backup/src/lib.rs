//! Backups of disks in a repository: a folder, or a bucket of an object store.
//!
//! A disk is looked at in regions of 4 MiB. What has changed of a region since the backup before becomes one object,
//! named by the SHA-256 of its content, so that equal content is stored once. A map tells for the regions of a GiB
//! which blocks are in which objects. It is an object as well, which backups share until something of that GiB changes.
//!
//! ```text
//! levee.json                  what this is, and its id
//! backups/VOLUME@NAME.json    a backup: its disk, and its maps
//! maps/HASH, data/HASH        compressed with zstd; named by what they are uncompressed
//! users/UUID                  who works here: several at a time, but nobody beside a clean-up
//! restores/UUID               backups from which volumes are being restored that are in use already
//! ```
//!
//! With a [`Key`], objects and descriptions of backups are encrypted, and the names of objects tell nothing.
//!
//! Objects are written before what names them, and never changed. A backup that breaks off leaves objects, which the
//! next attempt finds, or a clean-up removes.

mod clean;
mod crew;
mod hash;
mod key;
mod limits;
mod location;
mod manifest;
mod map;
mod metadata;
mod process;
mod read;
mod recent;
mod repository;
mod restore;
mod users;
mod write;

pub use clean::Cleaned;
pub use key::Key;
pub use limits::{BLOCK, REGION, REGION_BLOCKS};
pub use manifest::{Backup, Disk};
pub use read::Piece;
pub use repository::Repository;
pub use restore::{Cache, Restore};
pub use write::{Change, Written};
