//! Links between storage daemons: requests out, answers back, block data beside both.
//!
//! A daemon has one executor per core; each listens on its own port with a [`Server`] and holds one
//! [`Client`] per core of every peer that it talks to. A link lives and dies on its executor, and only
//! the [`Mesh`] takes a lock on the I/O path, once per batch. The executor is expected to run a permanent
//! short timer (a sleeping executor may otherwise miss runnable tasks).
//!
//! What a caller may rely on:
//!
//! - Requests of one client reach the service in the order of [`Client::call`], or not at all. Answers
//!   come in any order.
//! - Every call is answered exactly once, and never from inside `call`. [`LinkError::Down`] means that
//!   the outcome is *unknown*: the request may have been carried out, or may still be.
//! - Nothing of an older link of the same caller reaches a service once a newer one is served there: see
//!   [`levee_proto::callers`]. So whatever was sent over a link that broke comes before everything that is
//!   sent after it, or never.
//! - The server grants each link a number of requests and bytes in flight, and cuts off a peer that
//!   exceeds its grant. Further requests wait in the client's queue: load never fails a call. The queue
//!   shares the callers' buffers, and the callers bound how many requests they have outstanding.
//! - Whatever arrives is checked before it is used. A malformed frame costs its sender the link, and
//!   nobody else anything. The checksums of block data are left to the service, which verifies them
//!   where the data lands.
//! - A peer that falls silent while it owes an answer is noticed within seconds, by missing bytes and not
//!   by a clock comparison: a stalled executor does not blame its peers.
//! - In a secured cluster both ends show a certificate (`handshake`), every frame is authenticated and as a rule
//!   encrypted (`seal`), and a request reaches the service only if a grant of its caller allows it (`rights`).
//! - No borrow is held while a callback or a service runs: both may call back into the same link.
//!
//! Layers, from the outside in: [`Client`] and [`Server`] know requests and answers; `credits` and
//! `pending` are plain bookkeeping; `link` moves frames in batches (everything queued in one turn of the
//! executor leaves in one gathered system call, everything that one read brought is parsed at once and
//! handed out without copying); `stream` has the connections below: `tcp` is the only file that touches a socket, and
//! `verbs` (a feature, which is on by default) moves the same bytes over RDMA where both ends have a device. A
//! [`Client::loopback`] serves the local core without serialising anything, and the [`Mesh`] does the same for the
//! other cores of the process. Neither uses certificates or grants.

mod backlog;
mod bundle;
mod callers;
mod client;
mod config;
mod conn;
mod connect;
mod credits;
mod errors;
mod frame;
mod handshake;
mod large;
mod latency;
mod later;
mod limits;
mod link;
mod loopback;
mod mesh;
mod options;
mod peer;
mod pending;
mod recv;
mod responder;
mod rights;
mod seal;
mod server;
mod stream;
mod tcp;
mod upgrade;
#[cfg(feature = "verbs")]
mod verbs;
#[cfg(not(feature = "verbs"))]
#[path = "no_verbs.rs"]
mod verbs;

pub use callers::Callers;
pub use client::Client;
pub use config::{ClientConfig, Transport};
pub use errors::{LinkError, ServeError};
pub use handshake::Security;
pub use limits::{ClientLimits, ServerLimits};
pub use mesh::endpoint::{Mesh, MeshEndpoint};
pub use options::RdmaOptions;
pub use responder::{Responder, Service};
pub use server::{Identity, Server};
pub use verbs::{devices, why_no_devices};

use levee_buffer::Bytes;
use levee_proto::wire::Reply;

/// What became of a request: the peer's reply and the data beside it, or why there is none.
pub type Answer = Result<(Reply, Bytes), LinkError>;
