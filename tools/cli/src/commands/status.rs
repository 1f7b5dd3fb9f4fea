//! `levee status`: the cluster at a glance.

use super::cold::PackTotals;
use super::lists::node_table;
use super::security::OPEN;
use super::{capacity, group, replication};
use crate::errors::Found;
use crate::output::Output;
use levee_api_client::{MetaClient, Survey, Surveyed};
use levee_host::attachment;
use levee_proto::api::{
    CapacityInfo, ClusterInfo, Condition, DiskInfo, DiskState, EventKind, Health, MaintenanceInfo, NodeInfo, NodeState,
    RebalanceState, RebalanceStatus, ReplicationGroup, Severity, VolumeInfo,
};
use levee_proto::units::show_size;
use serde::Serialize;
use serde_json::json;

/// Problems that are shown one by one.
const MAX_SHOWN: usize = 10;

#[derive(Serialize)]
struct Status<'a> {
    cluster: String,
    /// Whether callers without a credential are refused.
    secured: bool,
    leader: u64,
    members: Vec<Member>,
    nodes: &'a [NodeInfo],
    disks: DiskTotals,
    volumes: VolumeTotals,
    repair: RepairTotals,
    packs: PackTotals,
    replication: Vec<ReplicationGroup>,
    capacity: CapacityInfo,
    health: Health,
    maintenance: MaintenanceInfo,
    rebalance: RebalanceStatus,
}

#[derive(Serialize)]
struct Member {
    id: Option<u64>,
    url: String,
    answers: bool,
}

#[derive(Default, Serialize)]
struct DiskTotals {
    count: usize,
    /// Bytes.
    capacity: u64,
    /// Bytes.
    used: u64,
}

#[derive(Default, Serialize)]
struct RepairTotals {
    /// Chunks with fewer copies than they should have.
    degraded_chunks: u64,
    /// Those of them that are not served.
    waiting_chunks: u64,
    /// Copies on disks that are dead or being drained.
    leaving_replicas: u64,
    dead_disks: usize,
    draining_disks: usize,
}

#[derive(Default, Serialize)]
struct VolumeTotals {
    count: usize,
    attached: usize,
    serving: usize,
    degraded: usize,
    /// Their guests' requests have waited for more than a second.
    stalled: usize,
    /// Bytes.
    size: u64,
}

pub async fn status(meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    let survey = meta.survey().await;
    let Some(leader) = survey.leader() else { return leaderless(meta, &survey, out) };
    let info = survey.best().expect("one of them has named the leader");
    let health = group::health(meta, &survey).await?;
    let (nodes, disks, volumes) = (meta.nodes().await?, meta.disks().await?, meta.volumes().await?);
    let status = Status {
        cluster: info.cluster.to_string(),
        secured: meta.is_secured().await?,
        leader,
        members: survey.members.iter().filter(|asked| is_member(asked, info)).map(member).collect(),
        nodes: &nodes,
        disks: disk_totals(&disks),
        volumes: volume_totals(&volumes),
        repair: repair_totals(&disks, &health),
        packs: PackTotals::of(&volumes),
        replication: replication::all(meta).await?,
        capacity: meta.capacity().await?,
        health,
        maintenance: meta.maintenance().await?,
        rebalance: meta.rebalance_status().await?,
    };
    out.result(&status, || describe(&status, out))
}

/// Nobody can say more than who answers.
pub fn leaderless(meta: &MetaClient, survey: &Survey, out: &Output) -> anyhow::Result<()> {
    let health = group::without_leader(meta, survey)?;
    let members: Vec<Member> = survey.members.iter().map(member).collect();
    out.result(&json!({"leader": null, "members": members, "health": health}), || group::describe(&health))?;
    Err(Found("the meta servers have no leader".into()).into())
}

/// The addresses that were given may be of servers that have left the group.
fn is_member(asked: &Surveyed, info: &ClusterInfo) -> bool {
    info.members.iter().any(|member| member.url == asked.url || Some(member.id) == asked.id)
}

fn member(asked: &Surveyed) -> Member {
    Member { id: asked.id, url: asked.url.clone(), answers: asked.answer.is_ok() }
}

fn disk_totals(disks: &[DiskInfo]) -> DiskTotals {
    disks.iter().fold(DiskTotals::default(), |sum, disk| DiskTotals {
        count: sum.count + 1,
        capacity: sum.capacity.saturating_add(disk.capacity),
        used: sum.used.saturating_add(disk.used.unwrap_or(0)),
    })
}

fn volume_totals(volumes: &[VolumeInfo]) -> VolumeTotals {
    volumes.iter().filter(|volume| !volume.image).fold(VolumeTotals::default(), |sum, volume| {
        let report = volume.attachment.as_ref().and_then(|attachment| attachment.report.as_ref());
        VolumeTotals {
            count: sum.count + 1,
            attached: sum.attached + usize::from(attachment::user(volume).is_some()),
            serving: sum.serving + usize::from(volume.status.starts_with("serving")),
            degraded: sum.degraded + usize::from(volume.redundancy.is_some_and(|it| it.degraded_chunks > 0)),
            stalled: sum.stalled + usize::from(report.is_some_and(|r| r.stall.is_some())),
            size: sum.size.saturating_add(volume.size),
        }
    })
}

fn repair_totals(disks: &[DiskInfo], health: &Health) -> RepairTotals {
    let count = |state| disks.iter().filter(|d| d.state == state).count();
    let leaving = disks.iter().filter(|d| d.state != DiskState::InService).map(|d| d.replicas);
    RepairTotals {
        degraded_chunks: health.degraded_chunks.unwrap_or(0),
        waiting_chunks: health.waiting_chunks.unwrap_or(0),
        leaving_replicas: leaving.sum(),
        dead_disks: count(DiskState::Dead),
        draining_disks: count(DiskState::Draining),
    }
}

/// Nothing if all is whole and nothing is to be moved.
fn repair_line(repair: &RepairTotals) -> Option<String> {
    let RepairTotals { degraded_chunks, waiting_chunks, leaving_replicas, dead_disks, draining_disks } = repair;
    if degraded_chunks + leaving_replicas == 0 && dead_disks + draining_disks == 0 {
        return None;
    }
    Some(format!(
        "Repair        {degraded_chunks} chunks degraded, {waiting_chunks} of them unwritable; {leaving_replicas} \
         copies to move off {dead_disks} dead and {draining_disks} draining disks: see `levee doctor`\n"
    ))
}

fn describe(status: &Status<'_>, out: &Output) -> String {
    let answering = status.members.iter().filter(|member| member.answers).count();
    let up = status.nodes.iter().filter(|node| node.state == NodeState::Up).count();
    let DiskTotals { count: disks, capacity, used } = status.disks;
    let volumes = &status.volumes;
    let mut text = format!(
        "Cluster       {}\n\
         Meta servers  {answering} of {} answer, leader {}\n\
         Nodes         {up} of {} up\n\
         Disks         {disks}, {} of {} used\n\
         Volumes       {}, {} attached, {} serving, {} degraded, {} stalled\n",
        status.cluster,
        status.members.len(),
        status.leader,
        status.nodes.len(),
        show_size(used),
        show_size(capacity),
        volumes.count,
        volumes.attached,
        volumes.serving,
        volumes.degraded,
        volumes.stalled,
    );
    text.extend(status.capacity.room.map(|room| format!("Room          for {}\n", capacity::show_room(room))));
    text.extend(capacity::classes(&status.capacity).map(|(class, usage)| format!("{class:<14}{usage}\n")));
    text.extend(status.packs.line());
    text.push_str(&replication::status_lines(&status.replication));
    text.extend((!status.secured).then(|| format!("Security      {OPEN}\n")));
    text.extend(repair_line(&status.repair));
    text.extend(status.capacity.detail.as_ref().map(|detail| format!("Capacity      {detail}\n")));
    let is_note = |c: &&Condition| c.kind == EventKind::Capacity && c.severity == Severity::Info;
    for note in status.health.conditions.iter().filter(is_note).filter(|c| c.subject != "cluster") {
        text.push_str(&format!("Capacity      {}\n", note.text));
    }
    if status.rebalance.state == RebalanceState::Running {
        let RebalanceStatus { done, moves, .. } = status.rebalance;
        text.push_str(&format!("Rebalance     {done} of {moves} copies moved\n"));
    }
    if !status.maintenance.windows.is_empty() {
        text.push_str(&format!("{}\n", super::maintenance::describe(&status.maintenance)));
    }
    let problems: Vec<&Condition> = status.health.conditions.iter().filter(|c| c.severity > Severity::Info).collect();
    for problem in problems.iter().take(MAX_SHOWN) {
        text.push_str(&format!("Problem       {}\n", problem.text));
    }
    if problems.len() > MAX_SHOWN {
        text.push_str(&format!("{} more problems: see `levee doctor`.\n", problems.len() - MAX_SHOWN));
    }
    if !status.nodes.is_empty() {
        text.push('\n');
        text.push_str(&node_table(status.nodes, out));
    }
    text
}
