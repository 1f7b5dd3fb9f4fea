//! One module for each benchmark.
//!
//! - [`aged`]: what requests cost on full and on large disks.
//! - [`api`]: how many changes a second the meta server takes.
//! - [`background`]: what a steady load notices of scrubbing, snapshots and compaction.
//! - [`failover`]: how long changes wait when the leader of the meta servers is taken away.
//! - [`host`]: volumes beside neighbours, and with snapshots, limits and encryption.
//! - [`index`]: how much memory a daemon with a full disk takes, and how soon it serves after a crash.
//! - [`instructions`]: instructions per request, by layer, and their budget.
//! - [`moves`]: what a new node, an emptied node and a removed disk take, and what guests notice of it.
//! - [`packs`]: the space that packs save, and their cost for reads and writes.
//! - [`qos`]: how exactly I/O limits and weights hold, and what they cost other volumes.
//! - [`repair`]: how fast lost copies are re-replicated, and what that costs guests.
//! - [`replication`]: what a second site costs, and campaigns of faults between two clusters.
//! - [`scale`]: what hundreds of nodes and thousands of volumes cost the meta servers.
//! - [`scratch`]: an existing cluster, with the jobs of `perf/fio/`.
//! - [`security`]: what authenticated and encrypted links cost guests, and what tokens cost callers of the API.
//! - [`snapshots`]: what snapshots and clones cost those who take them, and those who go on working.
//! - [`soak`]: whether a nearly full cluster under load evicts copies, or stalls.
//! - [`suite`]: Levee beside raw disks and qemu-storage-daemon, in one run.

pub mod aged;
pub mod api;
pub mod background;
pub mod failover;
pub mod host;
pub mod index;
pub mod instructions;
pub mod moves;
pub mod packs;
pub mod qos;
pub mod repair;
pub mod replication;
pub mod scale;
pub mod scratch;
pub mod security;
pub mod snapshots;
pub mod soak;
pub mod suite;
