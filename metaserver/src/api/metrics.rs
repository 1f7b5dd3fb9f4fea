//! Numbers for Prometheus.
//!
//! What daemons report is told by the leader alone, so that a sum over all members counts nothing twice.

use super::call::Call;
use crate::app::App;
use crate::clock::{self, now_ms};
use crate::health::{self, View, words};
use crate::measurement::Measurement;
use crate::members;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use levee_leader::observed::fullness;
use levee_listener::labels;
use levee_listener::metrics::Text;
use levee_meta_state as state;
use levee_proto::api::{
    CapacityInfo, ClassCapacity, Condition, DiskState, NodeState, ProjectInfo, ProjectUsage, ReplicationGroup,
    Resource, Scope, VolumeRedundancy, VolumeReport, VolumeSpace,
};
use openraft::RaftMetrics;
use openraft::rt::WatchReceiver;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

/// Prometheus text. A project's token gets only the quotas and the usage of its project.
pub async fn metrics(call: Call) -> Response {
    let mut text = if call.scope() == Scope::CLUSTER { cluster(&call) } else { Text::default() };
    if call.leader() == Some(call.id) {
        if call.scope() == Scope::CLUSTER {
            let measured = call.measurement().await;
            call.replicated.read(|state| space(state, &measured, &mut text));
        }
        let all = call.replicated.read(|state| {
            state.projects_in(call.scope(), "", now_ms()).filter(|project| !project.deleted).collect::<Vec<_>>()
        });
        projects(&all, &mut text);
    }
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text.0).into_response()
}

fn cluster(app: &App) -> Text {
    let mut text = Text::default();
    own(app, &mut text);
    if app.leader() == Some(app.id) {
        let members = members::status(app);
        health::with_view(app, |view| {
            let View { state, observed, .. } = *view;
            nodes_and_disks(view, &mut text);
            trash(state, &mut text);
            storage_changes(state, &mut text);
            packs(view, &mut text);
            backups(view, &mut text);
            replication(&state.replication_groups(view.now_ms), &mut text);
            text.family("levee_volumes_failed_over", "gauge", [(labels!(), state.failed_over().len())]);
            capacity(&fullness::info_with_room(state, observed, view.now), &mut text);
            redundancy(view, &mut text);
            volumes(state, &view.reports().filter(|(id, _)| has_series(state, *id)).collect::<Vec<_>>(), &mut text);
            let expiries = health::credentials::seconds_left(view, &members).into_iter();
            let rows = expiries.map(|(kind, seconds)| (labels!(kind = kind), seconds));
            text.family("levee_credential_expiry_seconds", "gauge", rows);
            conditions(&health::derive(view, &members), &mut text);
        });
        let held = u64::from(app.repair_held().is_some());
        text.family("levee_repair_held", "gauge", [(labels!(), held)]);
    }
    text
}

fn own(app: &App, text: &mut Text) {
    let raft = app.raft.metrics().borrow_watched().clone();
    let [nodes, disks, volumes] = app.replicated.read(|state| state.counts());
    let counts = app.proposer.counts();
    let voters = raft.membership_config.membership().voter_ids().count();
    let leaderless = members::leaderless(app);
    let rows = [
        ("leader", "gauge", u64::from(raft.current_leader == Some(app.id) && leaderless.is_none())),
        ("leader_known", "gauge", u64::from(leaderless.is_none())),
        ("leaderless_seconds", "gauge", leaderless.map_or(0, |silence| silence.as_secs())),
        ("members", "gauge", voters as u64),
        ("term", "gauge", raft.current_term),
        ("log_index", "gauge", raft.last_log_index.unwrap_or(0)),
        ("applied_index", "gauge", raft.last_applied.map_or(0, |id| id.index)),
        ("snapshot_index", "gauge", raft.snapshot.map_or(0, |id| id.index)),
        ("nodes", "gauge", nodes as u64),
        ("disks", "gauge", disks as u64),
        ("volumes", "gauge", volumes as u64),
        ("keys_loaded", "gauge", app.keys.loaded() as u64),
        ("keys_failing", "gauge", app.keys.problems().len() as u64),
        ("waiting_commands", "gauge", app.proposer.waiting()),
        ("failovers_total", "counter", app.failovers.load(Ordering::Relaxed)),
        ("commands_total", "counter", counts.commands.load(Ordering::Relaxed)),
        ("entries_total", "counter", counts.entries.load(Ordering::Relaxed)),
        ("failed_entries_total", "counter", counts.failures.load(Ordering::Relaxed)),
    ];
    for (name, kind, value) in rows {
        text.family(&format!("levee_meta_{name}"), kind, [(labels!(), value)]);
    }
    let clock = clock::status();
    text.family("levee_meta_clock_error_seconds", "gauge", [(labels!(), clock.own_error_ms / 1000)]);
    text.family("levee_meta_clock_confirmed", "gauge", [(labels!(), u8::from(!clock.is_unconfirmed))]);
    text.histogram("levee_meta_commit_seconds", &counts.commits.buckets(), counts.commits.sum_seconds());
    text.family("levee_meta_requests_total", "counter", app.requests.rows());
    members_behind(app, &raft, text);
}

/// How many log entries each other member lacks; the leader alone knows.
fn members_behind(app: &App, raft: &RaftMetrics<crate::raft::Types>, text: &mut Text) {
    let newest = raft.last_log_index.unwrap_or(0);
    let others = raft.replication.iter().flatten().filter(|(id, _)| **id != app.id);
    let rows = others.map(|(id, matched)| {
        let has = matched.map_or(0, |matched| matched.index);
        (labels!(member = id), newest.saturating_sub(has))
    });
    text.family("levee_meta_member_behind_entries", "gauge", rows);
}

/// Each with the severity that it has now.
fn conditions(conditions: &[Condition], text: &mut Text) {
    let row = |c: &Condition| {
        let kind = format!("{:?}", c.kind).to_lowercase();
        let severity = format!("{:?}", c.severity).to_lowercase();
        let (subject, word) = (&c.subject, c.word.name());
        (labels!(kind = kind, subject = subject, condition = word, severity = severity), 1)
    };
    text.family("levee_condition", "gauge", conditions.iter().map(row));
}

fn nodes_and_disks(view: &View<'_>, text: &mut Text) {
    let state = view.state;
    let node_state = |id| view.observed.node_state(id, view.now);
    let name = |id| state.node(id).map(|n| n.name.as_str()).unwrap_or_default();
    let up = |id| u64::from(node_state(id) == NodeState::Up);
    text.family("levee_node_up", "gauge", state.node_ids().map(|id| (labels!(node = name(id)), up(id))));
    let words = [(NodeState::Up, "up"), (NodeState::Unknown, "unknown"), (NodeState::Down, "down")];
    let nodes = state.node_ids().flat_map(|id| {
        let now = node_state(id);
        let labels = move |word| labels!(node = name(id), state = word);
        words.iter().map(move |(state, word)| (labels(word), u64::from(*state == now)))
    });
    text.family("levee_node_state", "gauge", nodes);
    let states = [(DiskState::InService, "in-service"), (DiskState::Draining, "draining"), (DiskState::Dead, "dead")];
    let disks = state.disks().flat_map(|(id, disk)| {
        let labels = move |word| labels!(disk = id, node = name(disk.node), state = word);
        states.iter().map(move |(s, word)| (labels(word), u64::from(*s == disk.state())))
    });
    text.family("levee_disk_state", "gauge", disks);
    let serving = state.disks().map(|(id, disk)| {
        let labels = labels!(disk = id, node = name(disk.node));
        (labels, u64::from(words::is_serving(view, id, disk)))
    });
    text.family("levee_disk_serving", "gauge", serving);
    let replicas = state.disks().map(|(id, disk)| (labels!(disk = id), disk.needed()));
    text.family("levee_disk_replicas", "gauge", replicas);
}

/// Limits that are not set have no row.
fn capacity(info: &CapacityInfo, text: &mut Text) {
    let limits = info.limits;
    let level = info.level as u64;
    let rows: [(&str, Option<u64>); 9] = [
        ("levee_capacity_bytes", Some(info.capacity)),
        ("levee_capacity_reported_bytes", Some(info.reported)),
        ("levee_capacity_used_bytes", Some(info.used)),
        ("levee_capacity_level", Some(level)),
        ("levee_capacity_warn_percent", limits.warn_percent.map(u64::from)),
        ("levee_capacity_full_percent", limits.full_percent.map(u64::from)),
        ("levee_capacity_room_bytes", info.room.map(|room| room.bytes)),
        ("levee_provisioned_bytes", Some(info.provisioned)),
        ("levee_provisionable_bytes", info.provisionable),
    ];
    for (name, value) in rows {
        text.family(name, "gauge", value.map(|value| (labels!(), value)));
    }
    let of_classes: [(&str, OfClass); 4] = [
        ("levee_class_capacity_bytes", |class| class.capacity),
        ("levee_class_reported_bytes", |class| class.reported),
        ("levee_class_used_bytes", |class| class.used),
        ("levee_class_level", |class| class.level as u64),
    ];
    for (name, value) in of_classes {
        let rows = info.classes.iter().map(|class| (labels!(class = class.class.name()), value(class)));
        text.family(name, "gauge", rows);
    }
    let room = |class: &ClassCapacity| Some((labels!(class = class.class.name()), class.room?.bytes));
    text.family("levee_class_room_bytes", "gauge", info.classes.iter().filter_map(room));
}

type OfSpace = fn(&VolumeSpace) -> u64;

fn space(state: &state::State, measured: &Measurement, text: &mut Text) {
    let deleted = measured.deleted_parents.map(|bytes| (labels!(), bytes));
    text.family("levee_deleted_parents_on_disks_bytes", "gauge", deleted);
    let numbers: [(&str, OfSpace); 2] =
        [("levee_volume_stored_bytes", |it| it.stored), ("levee_volume_on_disks_bytes", |it| it.on_disks)];
    for (name, number) in numbers {
        let largest = measured.largest.iter().filter_map(|id| Some((state.volume(*id)?, measured.volumes.get(id)?)));
        let rows = largest.filter(|(volume, _)| !volume.is_hidden());
        text.family(name, "gauge", rows.map(|(volume, it)| (labels!(volume = volume.name), number(it))));
    }
}

type OfClass = fn(&ClassCapacity) -> u64;

fn storage_changes(state: &state::State, text: &mut Text) {
    let changes = state.storage_changes().filter_map(|id| state.volume(id)?.storage_change.as_ref());
    let paused = changes.clone().filter(|change| change.paused.is_some()).count();
    let rows = [("running", changes.count() - paused), ("paused", paused)];
    text.family("levee_storage_changes", "gauge", rows.map(|(word, count)| (labels!(state = word), count)));
}

fn packs(view: &View<'_>, text: &mut Text) {
    let (survey, degraded) = (&view.observed.packs, health::packs::degraded(view));
    let rows = [
        ("levee_packs", survey.packs),
        ("levee_packs_data_bytes", survey.data_bytes),
        ("levee_packs_disk_bytes", survey.disk_bytes),
        ("levee_packs_saved_bytes", survey.saved_bytes),
        ("levee_packs_degraded", degraded.values().map(|volume| u64::from(volume.packs)).sum()),
        ("levee_packs_unreadable", degraded.values().map(|volume| u64::from(volume.unreadable)).sum()),
    ];
    for (name, value) in rows {
        text.family(name, "gauge", [(labels!(), value)]);
    }
}

fn trash(state: &state::State, text: &mut Text) {
    let copies: u64 = state.trash().map(|(_, volume)| volume.chunks.len() as u64 * u64::from(volume.copies)).sum();
    let packed: u64 = state.trash().filter_map(|(_, volume)| state.cold_info(volume)).map(|cold| cold.disk_bytes).sum();
    text.family("levee_trash_volumes", "gauge", [(labels!(), state.trash().len() as u64)]);
    text.family("levee_trash_allocated_bytes", "gauge", [(labels!(), copies * levee_proto::CHUNK_SIZE + packed)]);
}

fn backups(view: &View<'_>, text: &mut Text) {
    let state = view.state;
    let schedules = || state.schedules().map(|one| (labels!(schedule = one.schedule.name), one));
    let is_overdue = |one| u64::from(health::schedules::overdue(one, view.now_ms).is_some());
    text.family("levee_schedule_overdue", "gauge", schedules().map(|(labels, one)| (labels, is_overdue(one))));
    let uncovered = schedules().map(|(labels, one)| (labels, state.uncovered_volumes(one).len()));
    text.family("levee_schedule_uncovered_volumes", "gauge", uncovered);
    let last = state.volume_ids().filter_map(|id| {
        let volume = state.volume(id).filter(|volume| !volume.is_hidden())?;
        let seconds = volume.last_backup.as_ref()?.taken_ms / 1000;
        Some((labels!(volume = volume.name), seconds))
    });
    text.family("levee_volume_last_backup_timestamp_seconds", "gauge", last);
    let age = state.meta_backup_status(view.now_ms).age_seconds;
    text.family("levee_meta_backup_age_seconds", "gauge", age.map(|age| (labels!(), age)));
}

type OfGroup = fn(&ReplicationGroup) -> Option<f64>;

fn replication(groups: &[ReplicationGroup], text: &mut Text) {
    let numbers: [(&str, &str, OfGroup); 6] = [
        ("levee_replication_lag_seconds", "gauge", |group| group.lag_ms.map(|ms| ms as f64 / 1000.0)),
        ("levee_replication_interval_seconds", "gauge", |group| Some(group.settings.interval_seconds as f64)),
        ("levee_replication_behind", "gauge", |group| Some(u8::from(group.is_behind).into())),
        ("levee_replication_two_primaries", "gauge", |group| Some(u8::from(group.has_two_primaries).into())),
        ("levee_replication_suspended", "gauge", |group| Some(u8::from(group.suspended.is_some()).into())),
        ("levee_replication_sent_bytes_total", "counter", |group| Some(group.sent_bytes as f64)),
    ];
    for (name, kind, number) in numbers {
        let labels = |group: &ReplicationGroup| labels!(group = group.name, role = group.role.name());
        text.family(name, kind, groups.iter().filter_map(|group| Some((labels(group), number(group)?))));
    }
}

type OfCopies = fn(&VolumeRedundancy) -> u32;

/// Each recovery point has another name, so its series would be new ones in every cycle.
fn has_series(state: &state::State, id: levee_proto::VolumeId) -> bool {
    state.volume(id).is_some_and(|volume| !levee_proto::api::is_point_reader(&volume.name))
}

/// Detached volumes have rows only while something is wrong with them, since there may be a million.
fn redundancy(view: &View<'_>, text: &mut Text) {
    let served = view.reports().map(|(id, _)| (id, view.redundancy(id)));
    let all: BTreeMap<_, _> = served.chain(view.at_risk()).filter(|(id, _)| has_series(view.state, *id)).collect();
    let numbers: [(&str, OfCopies); 5] = [
        ("levee_chunks_below_copies", |it| it.degraded_chunks),
        ("levee_chunks_waiting", |it| it.waiting_chunks),
        ("levee_chunks_damaged", |it| it.damaged_chunks),
        ("levee_chunks_crowded", |it| it.crowded_chunks),
        ("levee_volume_unconfirmed", |it| it.unconfirmed.into()),
    ];
    for (name, number) in numbers {
        let row = |(id, it): (&_, _)| Some((labels!(volume = view.state.volume(*id)?.name), number(it)));
        text.family(name, "gauge", all.iter().filter_map(row));
    }
}

type Number = fn(&VolumeReport) -> u64;

fn volumes(state: &state::State, reports: &[(levee_proto::VolumeId, &VolumeReport)], text: &mut Text) {
    let numbers: [(&str, &str, Number); 5] = [
        ("levee_repair_leaving_replicas", "gauge", |r| r.leaving_replicas.into()),
        ("levee_repair_copied_bytes", "gauge", |r| r.copied_bytes),
        ("levee_volume_full", "gauge", |r| r.full.into()),
        ("levee_volume_stalled_requests", "gauge", |r| r.stall.as_ref().map_or(0, |s| s.requests.into())),
        ("levee_volume_stalled_milliseconds", "gauge", |r| r.stall.as_ref().map_or(0, |s| s.oldest_ms)),
    ];
    for (name, kind, number) in numbers {
        let rows = reports.iter().filter_map(|(id, report)| {
            let volume = &state.volume(*id)?.name;
            Some((labels!(volume = volume), number(report)))
        });
        text.family(name, kind, rows);
    }
}

type Total = fn(&ProjectUsage) -> f64;

fn projects(all: &[ProjectInfo], text: &mut Text) {
    let row = |project: &ProjectInfo, (resource, amount): (&Resource, &u64)| {
        (labels!(project = project.name, resource = resource.name()), *amount)
    };
    text.family("levee_project_used", "gauge", all.iter().flat_map(|p| p.used.iter().map(move |one| row(p, one))));
    text.family("levee_project_quota", "gauge", all.iter().flat_map(|p| p.quotas.iter().map(move |one| row(p, one))));
    let totals: [(&str, Total); 6] = [
        ("levee_project_provisioned_byte_hours_total", |usage| usage.provisioned_byte_hours),
        ("levee_project_stored_byte_hours_total", |usage| usage.stored_byte_hours),
        ("levee_project_reads_total", |usage| usage.io.reads as f64),
        ("levee_project_writes_total", |usage| usage.io.writes as f64),
        ("levee_project_read_bytes_total", |usage| usage.io.read_bytes as f64),
        ("levee_project_write_bytes_total", |usage| usage.io.write_bytes as f64),
    ];
    for (name, total) in totals {
        text.family(name, "counter", all.iter().map(|p| (labels!(project = p.name), total(&p.usage))));
    }
}
