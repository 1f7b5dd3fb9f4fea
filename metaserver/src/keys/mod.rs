//! The keys of encrypted volumes. A provider wraps each project's key, and that wraps the data keys of its volumes.
//!
//! The replicated state has only wrapped keys. Plain ones exist in the memory of meta servers, and in the answer to a
//! gateway's open.

mod cache;
mod command;
mod provider;
mod vault;

pub use cache::{KeyReport, ProjectKeys};
pub use provider::ProviderArgs;
