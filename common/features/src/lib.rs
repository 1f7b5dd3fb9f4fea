//! Gives each program the same features of its indirect dependencies, whether it is built alone or with the workspace.
//!
//! One different feature of a crate such as `syn` makes cargo recompile nearly everything. This crate has no code;
//! `tools/dev/check-features` names the entries that its `Cargo.toml` lacks.
#![forbid(unsafe_code)]
