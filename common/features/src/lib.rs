//! Gives each program the same features of its indirect dependencies, whether it is built alone or with the workspace.
//!
//! One different feature of a crate such as `syn` makes cargo recompile nearly everything. This crate has no code;
//! `tools/dev/check-features` names the entries that its `Cargo.toml` lacks.
#![forbid(unsafe_code)]

// Cargo warns of dependencies that are not named.
use {
    crossbeam_utils as _, digest as _, fastrand as _, futures_channel as _, futures_util as _, getrandom as _,
    hashbrown as _, miniz_oxide as _, num_traits as _, rand_core as _, regex_syntax as _, rustix as _, smallvec1 as _,
    tokio_util as _, tower as _, typenum as _, zeroize as _,
};
