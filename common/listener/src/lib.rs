//! The HTTP server of both daemons: TLS, time limits, bounds on what callers can make it hold, and [`metrics`].
//!
//! [`serve`] accepts connections, and gives each request its [`Connection`]. The daemon authenticates the request,
//! applies [`check_browser`] and [`check_json`], and only then reads the body, with [`Connection::read_body`].
#![forbid(unsafe_code)]

mod browser;
mod budget;
mod connection;
pub mod limits;
pub mod metrics;
mod serve;
mod strangers;

pub use browser::{check_browser, check_json};
pub use connection::Connection;
pub use serve::{Tls, serve};
