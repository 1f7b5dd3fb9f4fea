//! The commands that keep running and serve others.

pub mod csi;
pub mod docker;
pub mod iscsi;
pub mod libvirt_hook;
pub mod map;
pub mod nbd;
pub mod replicator;
