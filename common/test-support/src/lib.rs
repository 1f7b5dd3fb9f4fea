//! What the command line's tests share with those of whole clusters: running `levee`, and reserving ports.

pub mod command;
pub mod ports;
