//! `levee volume create`, `list`, `show`, `delete` and `detach`: what is about one volume by itself.

use super::{cold, initiators, latency, loss, marks, qos, redundancy, storage, usage};
use crate::cli::{Create, Listing};
use crate::errors::Usage;
use crate::limits::DETACH_GLANCE;
use crate::output::{Output, local};
use crate::table::Columns;
use levee_api_client::MetaClient;
use levee_host::attachment;
use levee_host::settings::{self, min_copies_for};
use levee_host::snapshot_mount::is_hidden;
use levee_proto::api::{
    ClassChoice, CreateVolume, Family, NUMBER_MARK, NodeInfo, ParentName, SnapshotInfo, StorageSettings, VolumeInfo,
    VolumeLatency, VolumeReport, VolumeSpace, VolumeUsage,
};
use levee_proto::units::{show_size, show_time};
use serde::Serialize;
use serde_json::json;
use std::time::Duration;

pub async fn create(meta: &MetaClient, args: &Create, out: &Output) -> anyhow::Result<()> {
    family(&args.name, None, args.first)?;
    let Some(size) = args.size else { return Err(Usage("--size is missing: the size of the volume".into()).into()) };
    let name = &args.name;
    let copies = args.copies;
    let min_copies = min_copies_for(copies, args.min_copies)?;
    let volume = meta
        .create_volume(&CreateVolume {
            name: name.into(),
            size,
            copies,
            min_copies,
            class: args.class.map(Into::into),
            options: args.options(),
        })
        .await?;
    let asked = StorageSettings { class: args.class.map(|it| ClassChoice::of(Some(it.into()))), copies: args.copies };
    out.result(&volume, || {
        let size = show_size(volume.size);
        let note = if settings::has(&volume, asked) { "" } else { "\nIts type overrides --class or --copies." };
        let with = if copies.is_none() && volume.copies == 2 { " with 2 copies" } else { "" };
        format!("Volume {name} of {size} is created{with}; `levee volume attach {name}` serves it.{note}")
    })
}

const COLUMNS: Columns<'_> = Columns {
    always: &["VOLUME", "SIZE", "USED", "COPIES", "NODE", "GUEST", "USED BY", "STATE"],
    wide: &["CHUNKS", "SNAPSHOTS", "PARENT", "LABELS", "PROTECTED", "LAST BACKUP", "ON DISKS", "DELETED PARENTS"],
};

/// What one name on the command line stands for.
pub fn family(name: &str, count: Option<u32>, first: u32) -> Result<Family, Usage> {
    if count.is_none() && name.contains(NUMBER_MARK) {
        return Err(Usage(format!("'{name}' contains a placeholder for a number: add --count")));
    }
    Ok(Family { name: name.into(), count, first })
}

/// Images have a list of their own.
pub async fn list(meta: &MetaClient, how: &Listing, out: &Output) -> anyhow::Result<()> {
    let mut volumes = meta.measured_volumes().await?;
    volumes.retain(|volume| !volume.image && (out.is_wide() || !is_hidden(volume)));
    let volumes: Vec<_> = volumes.iter().map(|volume| Listed { volume, used: loss::allocated(volume) }).collect();
    out.list(how, &volumes, &COLUMNS, row, "No volumes. `levee volume create NAME --size 10G` creates one.")
}

#[derive(Serialize)]
struct Listed<'v> {
    #[serde(flatten)]
    volume: &'v VolumeInfo,
    /// Bytes in allocated chunks.
    used: u64,
}

fn row(&Listed { volume, used }: &Listed<'_>) -> Vec<String> {
    let size = |of: fn(&VolumeSpace) -> u64| usage::cell(volume.space.as_deref().map(of), used);
    let guest_name = attachment::user(volume).and_then(|user| user.report.as_ref()?.front_end.guest.clone());
    let parent =
        |parent: &ParentName| format!("{}@{}", parent.volume.as_deref().unwrap_or("(deleted)"), parent.snapshot);
    vec![
        volume.name.clone(),
        show_size(volume.size),
        size(|space| space.stored),
        format!("{}/{}", volume.copies, volume.min_copies),
        attachment::user(volume).map_or("-".into(), |a| a.node_name.clone()),
        guest(volume).into(),
        guest_name.unwrap_or_else(|| "-".into()),
        volume.status.clone(),
        volume.chunks.to_string(),
        volume.snapshots.to_string(),
        volume.parent.as_ref().map_or("-".into(), parent),
        marks::labels(&volume.labels, "-"),
        marks::protection(volume.protected),
        volume.last_backup.as_ref().map_or("-".into(), |last| local(last.taken_ms)),
        size(|space| space.on_disks),
        volume.space.as_ref().map_or("unknown".into(), |space| show_size(space.deleted_parents)),
    ]
}

/// Whether a guest has the volume.
fn guest(volume: &VolumeInfo) -> &'static str {
    let report = attachment::user(volume).and_then(|attachment| attachment.report.as_ref());
    match report.map(|report| &report.front_end) {
        Some(front_end) if front_end.connected && report.is_some_and(|report| report.outdated) => "unknown",
        Some(front_end) if front_end.connected && volume.is_served_by_target() => "iSCSI",
        Some(front_end) if front_end.started => "running",
        Some(front_end) if front_end.connected => "connected",
        _ => "-",
    }
}

/// A volume, and how much it holds if that can be found out.
#[derive(Serialize)]
struct Shown<'v> {
    #[serde(flatten)]
    volume: &'v VolumeInfo,
    usage: Option<&'v VolumeUsage>,
    /// Why it is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    usage_unknown: Option<&'v String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    latency: Option<&'v VolumeLatency>,
}

/// `with_latency`: also where the time of its guest's requests goes.
pub async fn show(
    meta: &MetaClient,
    name: &str,
    measure: Option<Duration>,
    with_latency: bool,
    out: &Output,
) -> anyhow::Result<()> {
    let volume = meta.volume(name).await?;
    let otherwise = usage::if_detached(measure, "levee volume show");
    let used = usage::measure(meta, &volume, otherwise, out).await;
    // It may have been attached, and detached again.
    let volume = if measure.is_some() { meta.volume(name).await? } else { volume };
    // Programs get the ids; only people need the nodes' names.
    let nodes = if out.json { Vec::new() } else { meta.nodes().await? };
    let has_snapshots = volume.snapshots > 0 && !out.json;
    let snapshots = if has_snapshots { meta.snapshots(Some(name)).await? } else { Vec::new() };
    let latency = if with_latency { Some(latency::ask(meta, &volume).await?.0) } else { None };
    let (usage, usage_unknown) = (used.as_ref().ok(), used.as_ref().err());
    let shown = Shown { volume: &volume, usage, usage_unknown, latency: latency.as_ref() };
    out.result(&shown, || {
        let about = describe(&volume, &used, &snapshots, &nodes);
        match &latency {
            Some(latency) => format!("{about}\n\n{}", latency::table(latency, out)),
            None => about,
        }
    })
}

/// Snapshots that are named to a person.
const MAX_SHOWN: usize = 8;

fn origin(parent: &ParentName, volume: &VolumeInfo) -> String {
    let of = match &parent.volume {
        Some(volume) => format!("{volume}@{}", parent.snapshot),
        // Names of snapshots have no '@'.
        None if parent.snapshot.contains('@') => format!("backup {}", parent.snapshot),
        None => format!("(deleted volume {})@{}", parent.id, parent.snapshot),
    };
    let copying = if volume.flattening { ", being copied from there" } else { "" };
    let restoring = volume.restoring.iter().map(|from| format!(", being restored from {from}"));
    format!("Parent      {of}{copying}{}", restoring.collect::<String>())
}

fn snapshot_line(snapshots: &[SnapshotInfo]) -> String {
    let mut names: Vec<&str> = snapshots.iter().rev().take(MAX_SHOWN).map(|s| s.name.as_str()).collect();
    if snapshots.len() > names.len() {
        names.push("...");
    }
    format!("Snapshots   {}, newest first: {}", snapshots.len(), names.join(", "))
}

fn head(volume: &VolumeInfo, used: &usage::Found) -> Vec<String> {
    let mut lines = vec![
        format!("Volume      {} (id {})", volume.name, volume.id),
        format!("Size        {}, {} chunks allocated", show_size(volume.size), volume.chunks),
        format!("Redundancy  {} copies, writes acknowledged by {}", volume.copies, volume.min_copies),
        format!("Epoch       {}, version {}", volume.epoch, volume.version),
    ];
    lines.extend(usage::lines(used));
    lines.extend(volume.parent.iter().map(|parent| origin(parent, volume)));
    lines.extend(volume.replication.iter().map(|it| format!("Replication group {}, {}", it.group, it.role.name())));
    lines.push(match &volume.last_backup {
        Some(last) => format!("Last backup snapshot {}, taken {}", last.snapshot, local(last.taken_ms)),
        None => "Last backup none recorded".into(),
    });
    lines
}

fn head_of_snapshot(volume: &VolumeInfo) -> Vec<String> {
    vec![format!("Snapshot    {}", volume.name), format!("Size        {}", show_size(volume.size))]
}

fn describe(volume: &VolumeInfo, used: &usage::Found, snapshots: &[SnapshotInfo], nodes: &[NodeInfo]) -> String {
    let mut lines = if volume.read_only { head_of_snapshot(volume) } else { head(volume, used) };
    lines.extend(volume.job.iter().map(|job| format!("Job         {}, since {}", job.by, local(job.since_ms))));
    lines.extend((!volume.labels.is_empty()).then(|| format!("Labels      {}", marks::labels(&volume.labels, ""))));
    lines.extend(volume.protected.then(|| "Protection  cannot be deleted".into()));
    lines.extend(volume.encryption.map(|_| "Encryption  AES-256-XTS".into()));
    lines.extend(storage::lines(volume));
    lines.extend(cold::lines(volume));
    lines.extend(qos::lines(volume));
    lines.extend(initiators::lines(volume));
    lines.extend(volume.migration.iter().map(|it| format!("Migration   from {} to {}", it.source, it.target)));
    lines.extend(volume.failover.iter().map(|policy| format!("Failover    {policy}")));
    lines.extend(volume.identity.iter().map(|it| format!("Identity    serial {}, WWID {}", it.serial, it.wwid)));
    lines.push(format!("State       {}", volume.status));
    if !snapshots.is_empty() {
        lines.push(snapshot_line(snapshots));
    }
    if let Some(attachment) = attachment::user(volume) {
        let home = attachment.home.as_ref().map(|home| format!(", failed over from {home}; it returns if unused"));
        lines.push(format!("Node        {}{}", attachment.node_name, home.unwrap_or_default()));
    }
    lines.extend(redundancy::summary(volume).map(|summary| format!("Chunks      {summary}")));
    let Some(attachment) = &volume.attachment else { return lines.join("\n") };
    if let Some(report) = &attachment.report {
        if report.copied_bytes > 0 {
            lines.push(format!("Repaired    {} copied since the volume was opened", show_size(report.copied_bytes)));
        }
        lines.extend(report.socket.iter().map(|socket| format!("Socket      {socket}")));
        lines.extend(front_end_lines(report));
        lines.extend(report.stall.iter().map(|stall| {
            format!(
                "Stalled     {} requests, the oldest for {}: {}",
                stall.requests,
                show_time(stall.oldest_ms / 1000),
                stall.why
            )
        }));
        lines.extend(report.detail.iter().map(|detail| format!("Detail      {detail}")));
        let copies = redundancy::lines(volume, report, nodes);
        lines.extend(copies.into_iter().enumerate().map(|(i, line)| {
            let head = if i == 0 { "Repair" } else { "" };
            format!("{head:<12}{line}")
        }));
    }
    lines.join("\n")
}

/// Who uses it, and who was turned away.
fn front_end_lines(report: &VolumeReport) -> Vec<String> {
    let front_end = &report.front_end;
    let used = match (report.socket.is_some(), front_end.connected) {
        (false, _) => None,
        (true, false) => Some("not connected".to_string()),
        (true, true) if report.outdated => Some("unknown; one was connected when its node went down".to_string()),
        (true, true) => {
            let process = front_end.user();
            let state =
                if front_end.started { "its guest uses the disk" } else { "its guest has not started the disk" };
            let since = show_time(front_end.seconds);
            Some(format!("{process}, connected for {since}; {state}"))
        }
    };
    let mut lines: Vec<String> = used.into_iter().map(|used| format!("Guest       {used}")).collect();
    if let Some(why) = &front_end.last_refusal {
        lines.push(format!("Rejected    {} connections; the last one: {why}", front_end.refused));
    }
    lines
}

pub async fn delete(meta: &MetaClient, name: &str, purge: bool, out: &Output) -> anyhow::Result<()> {
    out.confirm(loss::volumes(meta, &[Family::single(name)], purge)).await?;
    meta.delete_volume(name, purge).await?;
    out.result(&json!({ "volume": name, "deleted": true }), || format!("Volume {name} is deleted."))
}

pub async fn recover_epochs(meta: &MetaClient, name: &str, out: &Output) -> anyhow::Result<()> {
    let volume = meta.recover_epochs(name).await?;
    out.result(&json!({ "volume": name, "epoch": volume.epoch }), || {
        format!("Volume {name} can be opened again: `levee volume attach {name}`.")
    })
}

pub async fn accept_loss(meta: &MetaClient, name: &str, out: &Output) -> anyhow::Result<()> {
    let loss = format!("The data of volume {name} that was lost with the meta servers will not be recovered");
    out.confirm(async { Ok(loss) }).await?;
    let volume = meta.accept_loss(name).await?;
    out.result(&volume, || format!("Volume {name} is back in use without its lost data."))
}

pub async fn detach(meta: &MetaClient, name: &str, force: bool, out: &Output) -> anyhow::Result<()> {
    if force {
        let volume = meta.volume(name).await?;
        if guest(&volume) != "-" {
            let loss = format!(
                "A guest uses volume {name}; this removes its disk, and data that it has not written yet is lost"
            );
            out.confirm(async { Ok(loss) }).await?;
        }
    }
    let volume = match force {
        true => meta.detach(name, true).await?,
        false => meta.detach_unused(name, DETACH_GLANCE).await?,
    };
    let user = attachment::user(&volume);
    let what = if volume.read_only { "Snapshot" } else { "Volume" };
    out.result(&json!({ "volume": name, "detached": user.is_none() }), || match user {
        None => format!("{what} {name} is detached."),
        Some(attachment) => format!("{what} {name} is being detached from {}.", attachment.node_name),
    })
}
