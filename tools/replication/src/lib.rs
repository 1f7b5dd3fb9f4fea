//! What the replicators of two sites do for one group: [`send`] at the primary, and [`receive`] at the standby.
//!
//! Both reach the world only through a [`Site`] and a [`Link`], so the simulator runs the code that ships. They keep no
//! state: any error ends the session, and the next one begins by comparing the sites' recovery points.
#![forbid(unsafe_code)]

mod batches;
mod checksums;
mod error;
mod messages;
mod ports;
mod receiver;
mod room;
mod sender;
mod session;
#[cfg(test)]
mod tests;
mod transfer;
mod verify;

pub use error::{Error, ErrorKind, Result};
pub use messages::{Batch, FORMAT, MAX_BATCH_BYTES, Message, OLDEST_FORMAT, Run};
pub use ports::{Connector, Disk, Link, Site};
pub use receiver::receive;
pub use sender::send;
