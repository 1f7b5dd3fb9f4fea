//! Versions of volumes: snapshots, alone or several at one moment, their mirrors, and what gateways have to do about
//! them.
//!
//! A snapshot is taken in two commits. `take` freezes the volume's version by opening the next one, which no gateway
//! writes at before; the second comes from the gateway (`reports`), when enough replicas of every chunk hold all that
//! was written before. Whatever gateway the volume has by then completes it. A snapshot that was deleted stays while it
//! has clones. `schedules` takes and deletes snapshots when it is time.

pub mod delete;
pub mod followed;
pub mod groups;
pub mod hidden;
pub mod mirrors;
pub mod reports;
pub mod rollback;
pub mod schedules;
pub mod take;
