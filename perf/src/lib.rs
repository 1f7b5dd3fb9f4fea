//! Load, verification and benchmarks for Levee volumes, as programs outside of the daemons.
//!
//! - [`torture`]: verified random load over a front end that outlives its daemon: every read is checked.
//! - [`faults`]: a cluster under torture while faults are done to it, chosen by a seed.
//! - [`fuzz`]: a cluster whose ports are sent random and mutated messages.
//! - [`failover`]: how long changes wait when the leader of the meta servers is taken away.
//! - [`load`]: an unverified, fast load generator over crate `virtio-driver`.
//! - [`api`]: how many changes a second the meta server takes.
//! - [`index`]: how much memory a daemon with a full disk takes, and how soon it serves after a crash.
//! - [`many`]: what hundreds of nodes and thousands of volumes cost the meta servers.
//! - [`moves`]: what a new node, an emptied node and a removed disk take, and what guests notice of it.
//! - [`qos`]: how exactly I/O limits and weights hold, and what they cost other volumes.
//! - [`repair`]: how fast lost copies are re-replicated, and what that costs guests.
//! - [`security`]: what authenticated and encrypted links cost guests, and what tokens cost callers of the API.
//! - [`snapshots`]: what snapshots and clones cost those who take them, and those who go on working.
//! - [`soak`]: whether a nearly full cluster under load evicts copies, or stalls.
//! - [`suite`]: Levee beside raw disks and qemu-storage-daemon, in one run.
//! - [`upkeep`]: what a steady load notices of scrubbing, snapshots and compaction.
//! - [`results`]: what the suite measured, as a file, a table and a page, and compared with an earlier result.
//!
//! Nothing here links to the daemons: they are driven through their sockets and the `levee` command.

pub mod api;
pub mod cluster;
pub mod failover;
pub mod faults;
mod figures;
mod foreground;
pub mod fuzz;
pub mod http;
pub mod index;
pub mod limits;
pub mod load;
pub mod many;
pub mod moves;
pub mod options;
mod plot;
pub mod process;
pub mod qos;
pub mod repair;
pub mod results;
pub mod rng;
pub mod security;
pub mod snapshots;
pub mod soak;
mod spread;
pub mod suite;
pub mod torture;
pub mod upkeep;
mod writer;
