//! The iSCSI protocol (RFC 7143), with one connection for each session.

mod chap;
mod connection;
mod discovery;
mod handshake;
mod keys;
mod login;
pub mod pdu;
mod sender;
mod transfer;

pub use connection::serve;
pub use handshake::{Applicant, authenticate};
pub use login::Status;
