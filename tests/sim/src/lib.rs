//! The simulator: a whole cluster in one thread, from one seed.
//!
//! The code that ships, [`levee_core`]'s stores, replicas and gateways and [`levee_meta_state`]'s state machine, runs
//! over a network, disks and clocks that fail in every way that they may. All time is simulated. Whatever happens
//! follows from the seed, so that a run that found something can be had again: `levee-sim --seed N`.
//!
//! - [`setup`]: what the seed decides beforehand. [`faults`]: what goes wrong meanwhile.
//! - [`world`]: nodes and disks; [`process`]: a daemon's life; [`control`]: what it does about its intent; [`net`]:
//!   links; [`meta`]: the meta servers; [`gateway`]: the cluster as a gateway sees it.
//! - [`guest`]: requests, and whether their answers are possible. [`check`]: what must hold in the end.
//! - [`snapshots`]: of guests' volumes, what each may show, and clones of them.
//! - [`sites`]: another simulation, of two clusters and their replicators.
//! - [`fencing`]: a third one, of the hosts of a shared volume and its targets.
//! - [`repair`]: a fourth one, of the leader and its health, on the same nodes and disks as the first.
//! - [`run`]: one run. [`campaign`]: many, and what they [reached](coverage). [`mutants`]: whether deliberate bugs are
//!   found. [`progress`]: where an interrupted campaign resumes.
//!
//! # Bounds
//!
//! Crashes, with and without loss of power, of one node or of all; stopped processes; cut, broken and slow links; lost
//! meta servers; moved volumes; disk errors: in any order and number. What a disk does to data at rest is bounded as
//! [`damage`] says. A node is lost for ever only once in a run, when all copies were whole, and where `min_copies`
//! others are left. Disks are not damaged in runs in which others are declared dead.
#![forbid(unsafe_code)]

mod backups;
mod ballast;
pub mod campaign;
pub mod check;
pub mod confirmed;
mod control;
pub mod coverage;
mod crashes;
pub mod damage;
pub mod device;
mod encryption;
mod failover;
pub mod faults;
pub mod fencing;
pub mod gateway;
pub mod guest;
pub mod inventory;
pub mod lost_writes;
mod meta;
mod migration;
mod moments;
pub mod moves;
pub mod mutants;
pub mod net;
mod outages;
mod packed_reader;
mod packs;
pub mod process;
pub mod progress;
pub mod recreate;
pub mod repair;
mod requests;
pub mod restore;
pub mod rollbacks;
mod run;
pub mod setup;
pub mod sites;
pub mod snapshots;
mod storage;
mod trials;
mod users;
pub mod world;
