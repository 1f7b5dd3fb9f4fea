//! Links over RDMA verbs: a stream of bytes over a reliable connection of two queue pairs.
//!
//! Layers, from the bottom: [`cm`] finds the device that leads to a peer, and connects; [`device`] has what all cores
//! share of a device; [`memory`] hands out registered memory in [`Slot`](memory::Slot)s; [`message`] gathers what is
//! sent together; [`queues`] posts work and returns it when it has completed; [`credits`] and [`connection`] are the
//! state of one connection; [`pool`] shares the buffers and queues of a core among its connections; [`stream`] makes a
//! byte stream of that.
//!
//! Unsafe code is sound by ownership: a slot that was posted is out of the program's reach until its completion returns
//! it or its queue is destroyed, and its memory stays registered while anybody has a slot of it.
//!
//! The only operation is a plain `SEND`, which every transport has. No peer gets access to any memory.

mod cm;
mod connection;
mod credits;
mod device;
mod errors;
mod listener;
mod memory;
mod message;
mod pool;
mod queues;
mod stream;

pub use cm::{devices, why_no_devices};
pub(crate) use listener::Listener;
pub(crate) use stream::Stream;
