//! Finds nodes, and those of this host.

use anyhow::{Context, Result, anyhow, bail};
use levee_api_client::{ClientError, MetaClient, wait_for};
use levee_proto::NodeId;
use levee_proto::api::{NodeCondition, NodeInfo, NodeState, ProblemKind};
use nix::sys::stat::Mode;
use nix::unistd::{Group, User, geteuid};
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

/// Where a volume is attached, and how long its gateway is waited for.
#[derive(Clone)]
pub struct Place {
    /// `None`: a node of this host.
    pub node: Option<String>,
    pub timeout: Duration,
}

impl Place {
    /// Waits for the meta servers, and for the storage daemon if it belongs to this host. After a boot they may still
    /// be starting, and neither systemd nor libvirt repeats a mount or a guest's start that has failed. Nothing is
    /// waited for once `volume` is known not to exist.
    pub async fn wait_until_up(&self, meta: &MetaClient, volume: Option<&str>) -> Result<()> {
        let mut obstacle = None;
        wait_for(self.timeout, async || {
            obstacle = self.obstacle(meta, volume).await;
            anyhow::Ok(obstacle.is_none().then_some(()))
        })
        .await?;
        obstacle.map_or(Ok(()), Err)
    }

    /// What waiting may cure. Other errors are left to the requests that follow.
    async fn obstacle(&self, meta: &MetaClient, volume: Option<&str>) -> Option<anyhow::Error> {
        let mut own = match meta.nodes().await {
            Ok(nodes) => nodes,
            Err(error) => return is_outage(&error).then(|| error.into()),
        };
        if let Some(name) = volume
            && meta.volume(name).await.is_err_and(|error| error.is(ProblemKind::NotFound))
        {
            return None;
        }
        if let Some(name) = &self.node {
            own = named(&own, name).into_iter().cloned().collect();
        }
        own.retain(|node| !node.removed && has_local_address(node));
        let name = own.first()?.name.clone();
        own.retain(may_be_up);
        let error = || anyhow!("the storage daemon of {name} on this host is not running: see `levee node list`");
        first_running(meta, own).await.is_none().then(error)
    }
}

/// Whether the meta servers are down, or have no leader.
pub(crate) fn is_outage(error: &ClientError) -> bool {
    matches!(error, ClientError::Unreachable { .. }) || error.is(ProblemKind::Unavailable)
}

/// A node of this machine.
pub async fn node_here(meta: &MetaClient) -> anyhow::Result<Option<String>> {
    Ok(first_running(meta, meta.nodes().await?.into_iter().filter(is_here).collect()).await)
}

/// The node of this machine that should serve a volume for which none was named. `None` leaves the choice to the meta
/// server, also if all nodes are here: it then spreads volumes over them.
pub async fn preferred(meta: &MetaClient, mut nodes: Vec<NodeInfo>) -> Option<String> {
    nodes.retain(|node| may_be_up(node) && !node.draining && !node.removed);
    let (mut here, elsewhere): (Vec<_>, Vec<_>) = nodes.into_iter().partition(is_here);
    here.retain(|node| !elsewhere.is_empty() && node.condition != NodeCondition::Partitioned);
    first_running(meta, here).await
}

/// That a node counts as up is not enough: its daemon may have died a moment ago.
async fn first_running(meta: &MetaClient, nodes: Vec<NodeInfo>) -> Option<String> {
    for node in nodes {
        // A project's token may not ask, and has to rely on the node's state.
        let is_up = node.state == NodeState::Up;
        if meta.admin(&node).status().await.err().is_none_or(|e| e.is(ProblemKind::Forbidden) && is_up) {
            return Some(node.name);
        }
    }
    None
}

/// Whether a volume's socket is on this machine. An error if its directory is closed to this user.
pub fn has_socket(socket: &Path) -> Result<bool> {
    match std::fs::metadata(socket) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            bail!("you may not use the socket {}: {}", socket.display(), access_advice(socket))
        }
        found => Ok(found.is_ok_and(|found| found.file_type().is_socket())),
    }
}

fn access_advice(socket: &Path) -> String {
    // The innermost directory that can be seen is the one that cannot be entered.
    let closed = socket.ancestors().find_map(|directory| directory.metadata().ok());
    let open_to_group = closed.filter(|closed| closed.mode() & Mode::S_IXGRP.bits() != 0 && closed.gid() != 0);
    let Some(group) = open_to_group.and_then(|closed| Group::from_gid(closed.gid().into()).ok()?) else {
        return "run this as root, or as the owner of its directory".into();
    };
    let user = User::from_uid(geteuid()).ok().flatten().map_or("USER".into(), |user| user.name);
    format!("join the group {0} with `sudo adduser {user} {0}`, and log in again", group.name)
}

/// After a change of the meta servers' leader, the state of every node is unknown until its next heartbeat.
fn may_be_up(node: &NodeInfo) -> bool {
    node.state != NodeState::Down
}

/// Whether a node runs on this machine: only here can its address be listened at.
pub fn is_here(node: &NodeInfo) -> bool {
    may_be_up(node) && has_local_address(node)
}

fn has_local_address(node: &NodeInfo) -> bool {
    let address = host_of(node).and_then(|host| host.parse::<IpAddr>().ok());
    // With `ip_nonlocal_bind` any address can be bound, but it cannot be the source of a route. Nothing is sent.
    let route = |address| UdpSocket::bind((address, 0)).and_then(|socket| socket.connect(socket.local_addr()?));
    address.is_some_and(|address| route(address).is_ok())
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
    let found = named(&meta.nodes().await?, name).cloned();
    found.with_context(|| format!("there is no node named '{name}': `levee node list` shows them"))
}

/// The same among these.
pub fn named<'a>(nodes: &'a [NodeInfo], name: &str) -> Option<&'a NodeInfo> {
    nodes.iter().find(|node| node.name == name).or_else(|| nodes.iter().find(|node| node.id.to_string() == name))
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
