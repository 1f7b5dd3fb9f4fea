//! Backups of disks in a repository: a directory, a bucket of an object store, or a directory of an SFTP server.
//!
//! A disk is looked at in regions of 4 MiB. What has changed of a region since the backup before becomes one object,
//! named by a hash of its content, so that equal content is stored once. A map tells for the regions of a GiB
//! which blocks are in which objects. It is an object as well, which backups share until something of that GiB changes.
//!
//! ```text
//! levee.json, levee.json.copy  what this is, and its id
//! backups/VOLUME@NAME.json     the manifest of a backup: its disk, settings and maps
//! maps/HASH, data/HASH         compressed with zstd; see frames.rs
//! restores/UUID                the manifests of running restores; see pins.rs
//! users/UUID                   locks
//! catalog.json, log/NUMBER     which of these files exist, and which objects are damaged
//! garbage.json                 objects that a clean-up has marked for deletion
//! reserve                      space for cleaning up a full repository
//! ```
//!
//! With a [`Key`], everything but the description and the locks is encrypted, and the names of objects tell nothing.
//!
//! Objects are written before what names them, and their content never changes. A backup that breaks off leaves
//! objects, which the next attempt finds, or a clean-up removes.

#[macro_use(mutant)]
extern crate levee_probe;

mod backups;
mod catalog;
mod clean;
mod clean_full;
mod confirm;
mod crew;
mod description;
mod document;
mod frames;
mod hash;
mod host;
mod key;
mod limits;
mod location;
mod manifest;
mod map;
mod metadata;
mod object_lock;
mod objects;
mod pins;
mod plan;
mod process;
mod read;
mod recent;
mod repository;
mod restore;
mod retention;
#[cfg(test)]
mod simulation;
mod store;
mod users;
mod verify;
mod write;

pub use backups::{Inventory, Unreadable, Unrecorded};
pub use clean::{Amount, CleanOptions, Cleaned};
pub use key::Key;
pub use limits::{BLOCK, REGION, REGION_BLOCKS};
pub use location::looks_remote;
pub use manifest::{Backup, Disk, Owner};
pub use object_lock::Locked;
pub use pins::BegunRestore;
pub use read::{OnDamage, Piece, is_lost};
pub use repository::Repository;
pub use restore::{Cache, Restore};
pub use retention::Retention;
pub use verify::{Finding, Verified};
pub use write::{Change, NewBackup, Written};
