//! `levee node list` and `levee disk list`, and what all lists have in common.

use super::version;
use crate::cli::Listing;
use crate::output::Output;
use crate::table::Columns;
use levee_api_client::MetaClient;
use levee_proto::api::{DiskInfo, NodeInfo};
use levee_proto::ids::NodeId;
use levee_proto::units::show_size;
use serde::Serialize;
use std::time::Duration;

/// Between two looks with `--watch`.
const AGAIN: Duration = Duration::from_secs(2);

/// Shows a list, again and again if that is asked for.
pub async fn shown(how: &Listing, mut show: impl AsyncFnMut() -> anyhow::Result<()>) -> anyhow::Result<()> {
    loop {
        show().await?;
        if !how.watch {
            return Ok(());
        }
        tokio::time::sleep(AGAIN).await;
    }
}

const NODES: Columns<'_> = Columns {
    always: &["NODE", "STATE", "ZONE", "RACK", "CORES", "DISKS", "VERSION", "COMMIT"],
    wide: &["ID", "ADMIN"],
};

pub async fn nodes(meta: &MetaClient, how: &Listing, out: &Output) -> anyhow::Result<()> {
    out.list(how, &meta.nodes().await?, &NODES, node_row, "No node has registered.")
}

/// The list without versions.
pub fn node_table(nodes: &[NodeInfo], out: &Output) -> String {
    let columns = &NODES.always[..NODES.always.len() - 2];
    let short = |node| node_row(node).into_iter().take(columns.len()).collect();
    out.table(columns, nodes.iter().map(short))
}

fn node_row(node: &NodeInfo) -> Vec<String> {
    let [version, commit] = version::columns(node);
    vec![
        node.name.clone(),
        node.status.clone(),
        place(&node.zone),
        place(&node.rack),
        node.cores.len().to_string(),
        node.disks.len().to_string(),
        version,
        commit,
        node.id.to_string(),
        node.admin_url.clone(),
    ]
}

const DISKS: Columns<'_> = Columns {
    always: &["ID", "NODE", "STATE", "CAPACITY", "USED", "REPLICAS", "PATH", "REASON"],
    wide: &["CLASS", "WEIGHT"],
};

#[derive(Serialize)]
struct ListedDisk<'d> {
    #[serde(flatten)]
    disk: &'d DiskInfo,
    node_name: String,
}

pub async fn disks(meta: &MetaClient, how: &Listing, out: &Output) -> anyhow::Result<()> {
    let (disks, nodes) = (meta.disks().await?, meta.nodes().await?);
    let disks: Vec<_> = disks.iter().map(|disk| ListedDisk { disk, node_name: node_name(disk.node, &nodes) }).collect();
    out.list(how, &disks, &DISKS, |listed| disk_row(listed.disk, &nodes), "No disk has registered.")
}

pub fn disk_table(disks: &[DiskInfo], nodes: &[NodeInfo], out: &Output) -> String {
    let short = |disk| disk_row(disk, nodes).into_iter().take(DISKS.always.len()).collect();
    out.table(DISKS.always, disks.iter().map(short))
}

fn disk_row(disk: &DiskInfo, nodes: &[NodeInfo]) -> Vec<String> {
    vec![
        disk.id.to_string(),
        node_name(disk.node, nodes),
        disk.status.clone(),
        show_size(disk.capacity),
        disk.used.map_or("unknown".into(), show_size),
        disk.replicas.to_string(),
        disk.path.clone(),
        disk.reason.clone().unwrap_or_default(),
        disk.class.name().into(),
        disk.weight.to_string(),
    ]
}

/// A zone or rack, if one is known.
pub fn place(name: &Option<String>) -> String {
    name.clone().unwrap_or_else(|| "-".into())
}

/// A node's name, or its number if it is not known.
pub fn node_name(id: NodeId, nodes: &[NodeInfo]) -> String {
    nodes.iter().find(|node| node.id == id).map_or_else(|| format!("node {id}"), |node| node.name.clone())
}
