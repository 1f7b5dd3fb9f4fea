//! One request to one server of the cluster's HTTP APIs, and what became of it.
//!
//! The command line and the daemons build their typed calls on this. Which server is asked, and whether a request is
//! repeated, is theirs to decide: [`Failure`] says what that depends on.

#![forbid(unsafe_code)]

mod daemon_http;
pub mod enrolment;
pub mod heartbeats;
mod request;

pub use daemon_http::{DaemonHttp, internal_url, with_tls};
pub use request::{Failure, MAX_ANSWER, ask, begin, http_client, https_client, reason_of};
