//! Lets the tests of one crate share the build of the whole workspace.
//!
//! Cargo derives the features of dependencies from the selected crates, and recompiles whatever gets other features.
//! Selecting this crate too enables those of the whole workspace. It has no tests, so cargo compiles none of its
//! development dependencies. `tools/dev/check-features` checks that their list is sufficient.
#![forbid(unsafe_code)]
