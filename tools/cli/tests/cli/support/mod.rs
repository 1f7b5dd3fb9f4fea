//! Runs `levee` against servers that answer as told.

pub mod http;
pub mod script;

pub use levee_test_support::command::{Ran, built, careful, levee};
