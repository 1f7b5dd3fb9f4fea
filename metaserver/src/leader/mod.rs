//! What the leader does by itself, without a request.

mod daemons;
pub mod data_keys;
pub mod failover;
pub mod metering;
pub mod planning;
pub mod repair;
pub mod sampling;
pub mod space;
