//! What the leader of the meta servers observes, reports and decides. It has no clock and does no I/O, so the
//! simulator runs the same code as the server.
//!
//! - [`observed`]: what daemons report. It is kept in memory, for one term.
//! - [`health`]: every state that an operator should know of, derived from that and the replicated state.
//! - [`work`]: the commands that the leader proposes without a request.
#![forbid(unsafe_code)]

pub mod calendar;
pub mod health;
pub mod limits;
mod moment;
pub mod observed;
pub mod policy;
pub mod work;

pub use moment::Moment;
