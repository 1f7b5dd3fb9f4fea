//! The settings of a client.

use crate::handshake::Security;
use crate::limits::ClientLimits;
use levee_proto::{Caller, NodeId};
use std::net::IpAddr;

/// Whom a [`crate::Client`] calls, and as whom.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    pub cluster: [u8; 16],
    /// This node, process and core.
    pub caller: Caller,
    /// The node, and which of its cores, that must answer at `address`.
    pub to: NodeId,
    pub core: u16,
    /// `HOST:PORT`.
    pub address: String,
    /// The own address, which selects the RDMA device.
    pub source: Option<IpAddr>,
    pub transport: Transport,
    pub limits: ClientLimits,
    pub security: Security,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// RDMA where it works, and else TCP.
    Best,
    Tcp,
    Rdma,
}
