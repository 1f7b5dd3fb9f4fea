//! Replaces bindgen 0.59 in the build script of rdma-sys, through `[patch]` in the workspace's `Cargo.toml`.
//!
//! That version cannot read headers with libclang 16 or newer. The current one has all that the script calls.

pub use current::Builder;
