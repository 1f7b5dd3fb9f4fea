//! Where the command line finds its token, and where it keeps one. No message ever quotes a token.

pub mod files;
pub mod given;
pub mod profile;
#[allow(unsafe_code)]
pub mod prompt;
