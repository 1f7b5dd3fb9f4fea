//! What system tests and benchmarks share: a cluster on this machine, and load for its volumes.
//!
//! - [`cluster`]: starts a cluster, on [`ports`] that nobody else uses, and drives it through the `levee` [`command`].
//! - [`guest`]: single requests to a volume.
//! - [`sites`]: two clusters that replicate through a proxy, and campaigns of faults for them.
//! - [`torture`]: verified random load over a front end that outlives its daemon: every read is checked.
//! - [`load`]: an unverified, fast load generator over crate `virtio-driver`.
//!
//! Nothing here links to the daemons.

pub mod cluster;
pub mod connect;
pub mod guest;
pub mod hanging;
pub mod http;
pub mod interrupt;
pub mod limits;
pub mod load;
pub mod network;
pub mod options;
pub mod process;
pub mod rng;
pub mod service;
pub mod sites;
pub mod spread;
pub mod torture;
pub mod writer;

pub use levee_test_support::{command, ports};
