//! What the tests of several crates share: running `levee`, reserving ports, and resuming campaigns.

pub mod command;
pub mod ports;
pub mod progress;
