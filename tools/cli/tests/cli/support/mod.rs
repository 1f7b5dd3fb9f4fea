//! Runs `levee` against servers that answer as told.

pub mod http;
pub mod script;

pub use levee_test_support::command::{Ran, careful, levee};
use std::path::Path;

pub fn built() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_levee"))
}
