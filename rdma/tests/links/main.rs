//! Links between processes.

mod calls;
mod common;
mod failures;
mod hostile;
mod loopback;
mod mesh;
mod secured;
mod superseded;
mod verbs;
mod versions;
