//! `levee version`, and the versions that other commands show.

use crate::output::Output;
use anyhow::ensure;
use levee_api_client::MetaClient;
use levee_proto::api::{ClusterInfo, NodeInfo, Software};
use serde::Serialize;

/// Major and minor version of the oldest meta servers that this program works with.
const OLDEST_SERVER: (u32, u32) = (0, 4);

#[derive(Serialize)]
struct Version {
    name: String,
    /// `None` if the daemon has not reported one.
    version: Option<String>,
    commit: Option<String>,
}

impl Version {
    fn new(name: String, software: Option<Software>) -> Version {
        let (version, commit) = software.map(|software| (software.version, software.commit)).unzip();
        Version { name, version, commit: commit.flatten() }
    }
}

/// That of this program, and, if there is a cluster, those of its daemons.
pub async fn show(meta: anyhow::Result<MetaClient>, out: &Output) -> anyhow::Result<()> {
    let mut all = vec![Version::new("levee".into(), Some(Software::current()))];
    if let Ok(meta) = meta {
        all.extend(of_daemons(&meta).await);
    }
    out.result(&all, || {
        let row = |one: &Version| vec![one.name.clone(), or_unknown(&one.version), or_unknown(&one.commit)];
        out.table(&["PROGRAM", "VERSION", "COMMIT"], all.iter().map(row))
    })
}

fn or_unknown(text: &Option<String>) -> String {
    text.clone().unwrap_or_else(|| "unknown".into())
}

/// A node's version and commit, for a table.
pub fn columns(node: &NodeInfo) -> [String; 2] {
    let software = node.software.as_ref();
    [or_unknown(&software.map(|s| s.version.clone())), or_unknown(&software.and_then(|s| s.commit.clone()))]
}

async fn of_daemons(meta: &MetaClient) -> Vec<Version> {
    let members = meta.survey().await.members.into_iter().filter_map(|member| member.answer.ok()).map(|info| Version {
        name: format!("meta server {}", info.member),
        version: info.version,
        commit: info.commit,
    });
    let nodes = meta.nodes().await.unwrap_or_default();
    members.chain(nodes.into_iter().map(|node| Version::new(node.name, node.software))).collect()
}

/// Refuses a meta server that is too old. Only commands that would get a wrong result from one call this: all others
/// work, or fail on a route or field that it lacks.
pub fn check_server(info: &ClusterInfo) -> anyhow::Result<()> {
    let (major, minor) = OLDEST_SERVER;
    ensure!(
        info.version.as_deref().and_then(major_and_minor) >= Some(OLDEST_SERVER),
        "meta server {} is too old for this `levee`: upgrade the cluster to {major}.{minor}.0 or later",
        info.member
    );
    Ok(())
}

fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.').map(|number| number.parse().ok());
    numbers.next()?.zip(numbers.next()?)
}
