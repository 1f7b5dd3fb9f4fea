//! Measurements of the link between two nodes.

use crate::ids::NodeId;
use serde::{Deserialize, Serialize};

/// Asks a daemon to measure its link to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TestLink {
    pub node: NodeId,
    /// The core that sends, and that of `node` which receives.
    #[serde(default)]
    pub from_core: u16,
    #[serde(default)]
    pub to_core: u16,
}

/// The results for one core of each node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkTest {
    /// The IP address of the calling core.
    pub source: String,
    /// The address that was called.
    pub address: String,
    /// The RDMA devices of the calling node.
    pub devices: Vec<String>,
    pub tcp: TransportTest,
    pub rdma: TransportTest,
}

/// The result for one transport.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "kebab-case")]
pub enum TransportTest {
    Works {
        /// Round trips of an empty request, one at a time.
        p50_ns: u64,
        p99_ns: u64,
        /// From the calling node to the other one.
        bytes_per_second: u64,
    },
    /// The calling node has no device for it.
    Unavailable {
        detail: String,
    },
    Failed {
        detail: String,
    },
}
