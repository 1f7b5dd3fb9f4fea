//! An NBD server: fixed newstyle handshake, TLS, structured replies, block status and resize.
//!
//! All connections to an export share one disk, which has no cache. That is what makes multi-conn safe.

mod catalog;
mod client;
mod exports;
mod handshake;
mod in_use;
mod listener;
mod negotiate;
pub(crate) mod order;
mod outbox;
mod resize;
mod server;
mod status;
mod tls;
pub(crate) mod transmit;

pub use catalog::{Answer, Catalog, Description, Marks, Opened};
pub use client::Peers;
pub use listener::{Listener, tune};
pub use server::{make_room, serve};
pub use tls::{Reloading, acceptor, connector};
