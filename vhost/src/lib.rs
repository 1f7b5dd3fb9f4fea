//! A vhost-user-blk device on a glommio executor.
//!
//! [`serve`] offers a [`BlockDevice`] to virtual machines at a Unix socket. All queues of a device are served by the
//! executor that called it, without a hand-over between threads on the path of a request; only the protocol's
//! messages are handled on a thread of their own.
//!
//! ```text
//!  front end ──socket──▶ server, handler, vring      one thread per device: set-up, start and stop
//!                               │ start / stop, wait
//!  guest memory ◀──────▶ queue, ring, chain, request   executor: take, check
//!  in-flight region ◀──▶ inflight       │
//!   (both through guard)           fair, queue         turns, pieces, copies
//!                                       │
//!                                  BlockDevice
//! ```
//!
//! Guest and front end are not trusted: whatever they put into rings, descriptors, shared memory and messages, the
//! worst they get is their own requests failed, their own queue stopped or their own connection closed. Memory that
//! they take away breaks their own connection (`guard`), descriptors that they send or change are closed or refused
//! (`notice`, `call`), what they can make the executor do and the daemon keep is bounded and shared out (`fair`), and
//! so is what they can make it log (`log`).
//!
//! A daemon that is killed and started again at the same socket resumes every request where it was, if the front end
//! keeps the in-flight region (QEMU does, with `reconnect-ms`). Live migration is in `dirty` and `parking`.
//!
//! The executor needs a permanent task that wakes it many times a second, as the daemon runs one: glommio can
//! otherwise sleep while tasks are ready. That task cannot help before it runs: an executor built with a preempt timer
//! of a few milliseconds may, on a busy machine, sleep before its first task. Build it with a long one, and give the
//! task queue that needs a short one a latency instead.

mod access;
mod call;
mod cancel;
mod chain;
mod config;
mod control;
mod copy;
mod device;
mod dirty;
mod eventfd;
mod fair;
mod front_end;
mod guard;
mod handler;
mod identity;
mod inflight;
mod intake;
mod kick;
pub mod limits;
mod log;
mod memory;
mod message;
mod notice;
mod parking;
mod polling;
mod queue;
mod request;
mod ring;
mod server;
mod shared;
mod socket;
mod throttle;
mod vring;
mod weight;

pub use device::{Answered, Arrival, BlockDevice, CompletionQueue, IoError};
pub use front_end::{Connected, FrontEnd};
pub use identity::LastWriter;
pub use levee_xts::{ReadData, Units};
pub use server::{ServerConfig, ServerHandle, serve};
pub use socket::{Access, ServeError};
pub use throttle::{IoLimits, IoUsage};
