//! Who is who in a cluster: certificates, tokens and grants. `SECURITY.md` has the threat model.
//!
//! - [`Signer`] is a certificate authority with its key, which only meta servers hold.
//! - [`Credentials`] are one daemon's key, certificate and trust settings; a [`Seed`] is what it gets them from.
//! - [`Keyring`] shares them among the threads of a process while they are renewed.
//! - [`tls`] makes TLS 1.3 configurations that check the names in the cluster's certificates.
//! - [`Token`] is the text that operators and joining daemons present.
//! - [`WrappingKey`] protects the keys of encrypted volumes.
#![forbid(unsafe_code)]

mod certificate;
pub mod clock;
mod credentials;
mod error;
mod grants;
mod keyring;
mod signer;
mod site;
pub mod tls;
mod token;
mod wrapping;

pub use certificate::{Key, Peer, authorities_in, expiries_ms};
pub use credentials::{Credentials, Founder, Founding, Seed, write_private};
pub use error::Error;
pub use grants::{Grants, verify_grant};
pub use keyring::{Keyring, Keys};
pub use signer::Signer;
pub use site::site_config;
pub use token::{Token, sha256};
pub use wrapping::{WrappingKey, new_data_key};

#[cfg(test)]
mod tests;
