//! What an executor waits for on the way of the data: disks, links, and the kicks of guests.
//!
//! Tasks run on glommio. A turn of its reactor costs several system calls, and a core that serves one request after the
//! other takes a few turns for each. So each executor has a [`Ring`] of its own, an `io_uring`, for whatever is hot.
//! What all tasks ask of it in one turn is submitted with one system call, which also waits if nobody has anything
//! else to do. glommio's reactor has the rest: long timers, connecting, control messages. It gets its turn every
//! [`REACTOR_PAUSE`], and an executor that has been idle for a few milliseconds waits there, for both.
//!
//! ```text
//!  disks, sockets, kicks ──▶ ring ──▶ driver: submits, ends what has completed, fires short timers, waits
//!  long timers, commands ──▶ glommio's reactor        ▲ an eventfd, while it sleeps
//! ```
//!
//! Tasks are to be started with [`spawn`] or [`spawn_local`] here: the driver has to know whether any has run. One that
//! goes on without waiting for anything gives way with [`turn`].

pub mod clock;
mod deadlines;
mod disk;
mod driver;
mod expected;
mod isolated;
mod remote;
mod ring;
mod run;
mod signal;
mod spin;
mod timer;
mod turn;

pub use disk::{DiskFile, DiskQueue};
pub use expected::ExpectedResponse;
pub use isolated::{isolated, prepare_isolation};
pub use remote::promptly;
pub use ring::Ring;
pub use run::run;
pub use signal::Signal;
pub use timer::{sleep, ticks};
pub use turn::{Habit, REACTOR_PAUSE, is_awake, runs, spawn, spawn_local, turn};
