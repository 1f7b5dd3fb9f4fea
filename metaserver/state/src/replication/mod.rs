//! Replication to a second cluster: one site's record of each group, and the rules for changing it.
//!
//! A *recovery point* is a set of hidden snapshots with an id that both sites share. The primary takes one, and a
//! replicator sends its difference to the last shared one. The standby writes that to its volumes, and takes the same
//! point. Replicators keep no state: each step is checked here.
//!
//! Invariants:
//! - A point is dropped only after both sites have a later one, when it is in doubt, or when a primary needs its space.
//! - A standby's volumes equal its newest point unless it is dirty. A promotion returns dirty ones to that point.
//! - A transfer is accepted only from the highest known term, and is written on top of the base that it names.
//! - Only one session writes to a standby. A change of role ends it, with its attachments.
//! - Nothing is promoted or rejoined by itself, and a rejoin keeps the site's data in snapshots.

pub mod give_up;
pub mod groups;
pub mod members;
pub mod peer;
mod points;
mod receive;
pub mod roles;
mod send;
mod sessions;
mod steps;
mod validate;
pub mod verify;
