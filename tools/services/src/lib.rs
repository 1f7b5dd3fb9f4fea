//! The services of a host, other than the CSI driver and the iSCSI target. `levee` parses their options and runs them.
#![forbid(unsafe_code)]

pub mod docker;
pub mod libvirt_hook;
pub mod libvirt_xml;
mod limits;
pub mod map;
pub mod nbd;
pub mod replicator;
