//! Finds nodes, and those of this host.

use anyhow::{Context, Result};
use levee_api_client::MetaClient;
use levee_proto::NodeId;
use levee_proto::api::{NodeInfo, NodeState, ProblemKind};
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

/// Where a volume is attached, and how long its gateway is waited for.
#[derive(Clone)]
pub struct Place {
    /// `None`: a node of this host.
    pub node: Option<String>,
    pub timeout: Duration,
}

/// A node of this machine. That it counts as up is not enough: its daemon may have died a moment ago.
pub async fn node_here(meta: &MetaClient) -> anyhow::Result<Option<String>> {
    for node in meta.nodes().await?.into_iter().filter(is_here) {
        // A project's token may not ask, and has to rely on the node's state.
        if meta.admin(&node).status().await.err().is_none_or(|e| e.is(ProblemKind::Forbidden)) {
            return Ok(Some(node.name));
        }
    }
    Ok(None)
}

/// Whether a node runs on this machine: only here can its address be listened at.
pub fn is_here(node: &NodeInfo) -> bool {
    let address = host_of(node).and_then(|host| host.parse::<IpAddr>().ok());
    // With `ip_nonlocal_bind` any address can be bound, but it cannot be the source of a route. Nothing is sent.
    let route = |address| UdpSocket::bind((address, 0)).and_then(|socket| socket.connect(socket.local_addr()?));
    node.state == NodeState::Up && address.is_some_and(|address| route(address).is_ok())
}

/// The address or name of a node's host.
pub fn host_of(node: &NodeInfo) -> Option<String> {
    Some(reqwest::Url::parse(&node.admin_url).ok()?.host_str()?.trim_matches(['[', ']']).into())
}

/// The node that was named, or else one of this host.
pub async fn local_node(meta: &MetaClient, named: Option<&str>) -> Result<String> {
    match named {
        Some(node) => Ok(node.into()),
        None => node_here(meta).await?.context("no storage daemon was found on this host: name one with --node"),
    }
}

/// A node by its name, or its number.
pub async fn find(meta: &MetaClient, name: &str) -> anyhow::Result<NodeInfo> {
    let mut nodes = meta.nodes().await?;
    let at = nodes.iter().position(|node| node.name == name);
    let at = at.or_else(|| nodes.iter().position(|node| node.id.to_string() == name));
    let found = at.map(|at| nodes.swap_remove(at));
    found.with_context(|| format!("there is no node named '{name}': `levee node list` shows them"))
}

/// The name of the node that an option gives by name or number.
pub async fn name_of(meta: &MetaClient, given: Option<&str>) -> anyhow::Result<Option<String>> {
    match given {
        Some(number) if number.parse::<u32>().is_ok() => Ok(Some(find(meta, number).await?.name)),
        name => Ok(name.map(String::from)),
    }
}

pub async fn node(meta: &MetaClient, id: NodeId) -> Result<NodeInfo> {
    meta.nodes().await?.into_iter().find(|node| node.id == id).with_context(|| format!("node {id} was removed"))
}
