//! The settings of a client.

use crate::handshake::Security;
use crate::limits::ClientLimits;
use levee_proto::{Caller, NodeId};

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
    pub limits: ClientLimits,
    pub security: Security,
}
