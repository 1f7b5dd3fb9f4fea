//! Gives dependencies the same features, whether a crate is built alone or with the workspace.
//!
//! One different feature of a crate such as `syn` makes cargo recompile nearly everything. This crate has no code;
//! cargo-hakari generates its dependencies. The programs depend on it, and a build of another crate can select it.
#![forbid(unsafe_code)]
