//! `levee version`, and the versions that other commands show.

use crate::output::Output;
use levee_api_client::{MetaClient, Survey};
use levee_proto::api::{Health, NodeInfo, NodeState, Severity, Software, version_condition};
use serde::Serialize;

#[derive(Serialize)]
struct Version {
    name: String,
    /// `None` if the daemon cannot be reached.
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
        all.extend(of_daemons(&meta, &meta.survey().await).await);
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

fn of_members(survey: &Survey) -> impl Iterator<Item = (u64, Software)> {
    let answers = survey.members.iter().filter_map(|member| member.answer.as_ref().ok());
    answers.map(|info| (info.member, Software::from_status(info.version.as_deref(), info.commit.as_deref())))
}

async fn of_daemons(meta: &MetaClient, survey: &Survey) -> Vec<Version> {
    let mut nodes = meta.nodes().await.unwrap_or_default();
    fill_in(meta, &mut nodes).await;
    let members = of_members(survey).map(|(id, software)| Version::new(format!("meta server {id}"), Some(software)));
    members.chain(nodes.into_iter().map(|node| Version::new(node.name, node.software))).collect()
}

/// Asks the nodes themselves, where the meta leader is too old to know their versions.
pub async fn fill_in(meta: &MetaClient, nodes: &mut [NodeInfo]) {
    for node in nodes.iter_mut().filter(|node| node.software.is_none() && node.state == NodeState::Up) {
        let status = meta.admin(node).status().await.ok();
        node.software = status.map(|status| Software::from_status(status.version.as_deref(), status.commit.as_deref()));
    }
}

/// Adds the condition for mixed versions where the leader cannot report it exactly: if it runs 0.2.0, or if the meta
/// servers differ, since they do not tell each other their versions.
pub async fn add_condition(meta: &MetaClient, survey: &Survey, health: &mut Health) {
    let versions: Vec<String> = of_members(survey).map(|(_, software)| software.version).collect();
    if !versions.contains(&Software::release_0_2().version) && versions.windows(2).all(|pair| pair[0] == pair[1]) {
        return;
    }
    let daemons = of_daemons(meta, survey).await.into_iter().filter_map(|one| Some((one.name, one.version?)));
    let Some(condition) = version_condition(daemons) else { return };
    health.conditions.retain(|other| (other.kind, &other.subject) != (condition.kind, &condition.subject));
    health.healthy &= condition.severity == Severity::Info;
    let position = health.conditions.partition_point(|other| other.severity > condition.severity);
    health.conditions.insert(position, condition);
}
