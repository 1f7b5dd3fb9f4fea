//! Links over RDMA verbs: a stream of bytes over a reliable connection of two queue pairs.
//!
//! Layers, from the bottom: [`memory`] registers memory and hands it out in [`Slot`](memory::Slot)s, which belong
//! either to the device or to the program; [`cm`] finds the device that leads to a peer, and connects; [`message`]
//! gathers what is sent together; [`pair`] posts slots and messages, and returns the slots when the device is done with
//! them; [`stream`] makes a stream of that, with flow control.
//!
//! Unsafe code stands in the lower three. What keeps it sound is ownership: a slot that was posted is out of the
//! program's reach until its completion brings it back, and its memory stays registered as long as anybody has a slot
//! of it.
//!
//! Each end sends into buffers that the other has posted. Nobody is given access to anybody's memory.

mod cm;
mod errors;
mod memory;
mod message;
mod pair;
mod stream;

use std::sync::OnceLock;

pub(crate) use stream::{Listener, Stream};

/// Environment variable that keeps a daemon from using RDMA, if it is `off`.
const SWITCH: &str = "LEVEE_RDMA";

/// The RDMA devices that links may use, as they were when it was first asked.
pub fn devices() -> &'static [String] {
    static DEVICES: OnceLock<Vec<String>> = OnceLock::new();
    DEVICES.get_or_init(|| if std::env::var_os(SWITCH).is_some_and(|s| s == "off") { vec![] } else { cm::devices() })
}
