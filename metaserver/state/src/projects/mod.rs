//! Projects own volumes and schedules. Their quotas are checked in `machine/quotas.rs`, below all that can grow.

pub mod manage;
pub mod usage;
