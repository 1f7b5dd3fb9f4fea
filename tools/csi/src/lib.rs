//! The Container Storage Interface: its protocol, the meaning of its requests, and the mounts of a node.
//!
//! Nothing here calls the cluster's API. The calls that do are in `tools/cli/src/services/csi/`, beside the client.
#![forbid(unsafe_code)]

pub mod capability;
pub mod host;
pub mod identity;
pub mod limits;
pub mod parameters;
pub mod record;
pub mod request;
mod socket;
pub mod topology;

pub mod v1 {
    tonic::include_proto!("csi.v1");
}
