//! The Container Storage Interface: its protocol, the meaning of its requests, and the mounts of a node.
//!
//! Only `driver`, which answers the calls, uses the cluster's API.
#![forbid(unsafe_code)]

pub mod attributes;
pub mod capability;
pub mod driver;
pub mod host;
pub mod identity;
pub mod iscsi;
pub mod limits;
pub mod parameters;
pub mod record;
pub mod request;
mod socket;
pub mod topology;

pub mod v1 {
    include!("../generated/csi.v1.rs");
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    #[test]
    fn the_generated_code_is_current() {
        let hash = hex::encode(Sha256::digest(include_bytes!("../csi.proto")));
        let header = include_str!("../generated/csi.v1.rs").lines().next().unwrap();
        assert!(header.contains(&hash), "csi.proto has changed: see examples/generate.rs");
    }
}
