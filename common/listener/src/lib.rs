//! The HTTP server of both daemons: TLS, time limits, and bounds on what callers can make it hold.
//!
//! [`serve`] accepts connections, and gives each request its [`Connection`]. The daemon authenticates the request,
//! applies [`check_browser`] and [`check_json`], and only then reads the body, with [`Connection::read_body`].
#![forbid(unsafe_code)]

mod browser;
mod budget;
mod connection;
pub mod limits;
mod serve;
mod strangers;

pub use browser::{check_browser, check_json};
pub use connection::Connection;
pub use serve::{Tls, serve};
