//! An NBD server: fixed newstyle handshake, TLS, structured replies and block status.
//!
//! All connections to an export share one disk, which has no cache. That is what makes multi-conn safe.

mod catalog;
mod exports;
mod handshake;
mod listener;
mod negotiate;
mod server;
mod status;
pub(crate) mod transmit;

pub use catalog::{Answer, Catalog, Description, Opened};
pub use listener::Listener;
pub use server::serve;
