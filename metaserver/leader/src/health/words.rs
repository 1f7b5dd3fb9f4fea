//! The status of nodes, disks and volumes, in a few words.

use super::view::View;
use crate::observed::reports::is_full;
use levee_meta_state::Disk;
use levee_proto::api::*;
use levee_proto::{DiskId, NodeId, VolumeId};

/// `up, slow, draining`
pub fn node(view: &View<'_>, id: NodeId) -> String {
    let mut words = vec![match view.observed.node_state(id, view.now) {
        NodeState::Up => "up",
        NodeState::Unknown => "unknown",
        NodeState::Down if view.is_stopped(id) => "stopped",
        NodeState::Down => "down",
    }];
    words.extend(match view.condition_of(id).0 {
        NodeCondition::Fine => None,
        NodeCondition::Slow => Some("slow"),
        NodeCondition::Partitioned => Some("partitioned"),
        NodeCondition::Flapping => Some("flapping"),
    });
    words.extend(view.is_maintained(id).then_some("in maintenance"));
    let (removed, drained) = view.state.node(id).map_or((false, false), |n| (n.removed, n.drain.is_some()));
    words.extend(match (removed, drained) {
        (true, _) => Some("leaving"),
        (false, true) if view.held_by(id) == 0 => Some("drained"),
        (false, true) => Some("draining"),
        (false, false) => None,
    });
    words.join(", ")
}

/// `in service`, `unreachable`, `draining, unreachable`
pub fn disk(view: &View<'_>, id: DiskId, disk: &Disk) -> String {
    let failed = view.observed.disk_failure(disk.node, id).is_some();
    let mut words = match disk.state() {
        DiskState::Dead => return "dead".into(),
        DiskState::InService if failed => return "failed".into(),
        DiskState::InService => vec![],
        DiskState::Draining if disk.needed() == 0 => vec!["drained"],
        DiskState::Draining => vec!["draining"],
    };
    if view.is_down(disk.node) {
        words.push("unreachable");
    } else if is_absent(view, id, disk.node) {
        words.push("missing");
    } else if view.observed.is_opening(disk.node, id) {
        words.push("opening");
    } else if view.observed.used(disk.node, id).is_some_and(|used| is_full(view.state, used, disk.capacity)) {
        words.push("full");
    }
    if words.is_empty() {
        words.push("in service");
    }
    words.join(", ")
}

/// Release 0.2.0 advised wiping every disk that it could not open, also intact ones of 0.1.0. The state keeps its text.
/// And a daemon advises formatting a path that does not exist, which is right only for a new disk.
pub fn without_advice(text: &str) -> String {
    let text = text.split_once(": make it with ").map_or(text, |(cause, _)| cause);
    text.replace(": remove the disk and add it again as an empty one", "")
}

/// Whether its node runs without it.
pub fn is_absent(view: &View<'_>, disk: DiskId, node: NodeId) -> bool {
    view.is_up(node) && view.state.node(node).is_some_and(|n| !n.disks.contains(&disk))
}

/// Whether copies on it can be used now.
pub fn is_serving(view: &View<'_>, id: DiskId, disk: &Disk) -> bool {
    disk.state() == DiskState::InService && is_reachable(view, id, disk)
}

/// The same, but a disk that is draining, or was declared dead, counts too.
pub fn is_reachable(view: &View<'_>, id: DiskId, disk: &Disk) -> bool {
    let works = view.observed.disk_failure(disk.node, id).is_none() && !is_absent(view, id, disk.node);
    let is_open = !view.observed.is_opening(disk.node, id);
    works && is_open && !view.is_down(disk.node) && !view.observed.is_blocked(disk.node, view.now)
}

/// `serving, 3 degraded`, `its node is down`
pub fn volume(view: &View<'_>, volume: &VolumeInfo) -> String {
    let mut status = stage(view, volume);
    if view.state.is_blocked(volume.id) {
        status.push_str(", blocked");
    }
    if view.state.volume(volume.id).and_then(|it| it.iscsi.as_ref()).is_some_and(|it| !it.unconfirmed.is_empty()) {
        status.push_str(", initiators unconfirmed");
    }
    if volume.job.as_ref().is_some_and(|job| job.kind == JobKind::Import) {
        status.push_str(", import unfinished");
    }
    if volume.encryption == Some(Encryption::KeyDeleted) {
        status.push_str(", key deleted");
    }
    if volume.read_only {
        status.push_str(", read-only");
    }
    if let Some(replication) = volume.replication.as_ref().filter(|it| it.role != SiteRole::Primary) {
        status.push_str(&format!(", {}", replication.role.name()));
    }
    status
}

fn stage(view: &View<'_>, volume: &VolumeInfo) -> String {
    match &volume.attachment {
        None => "detached".into(),
        Some(at) if at.repair && volume.cold.as_ref().is_some_and(|cold| cold.packing) => {
            format!("detached (being packed on {})", at.node_name)
        }
        Some(at) if at.repair && is_only_replicated(view, volume.id) => "detached".into(),
        Some(at) if at.repair => format!("detached (being repaired on {})", at.node_name),
        Some(at) => gateway(view, at.node, at.report.as_ref()),
    }
}

/// Whether a detached volume has its gateway for a replicator, and has nothing to repair.
pub fn is_only_replicated(view: &View<'_>, id: VolumeId) -> bool {
    view.state.is_kept_open(id) && (view.serving(id).is_none() || view.is_vouched_for(id))
}

/// What the gateway of an attached volume does.
pub fn gateway(view: &View<'_>, node: NodeId, report: Option<&VolumeReport>) -> String {
    if view.is_down(node) {
        return "its node is down".into();
    }
    let Some(report) = report else { return "attaching".into() };
    let VolumeRedundancy { degraded_chunks, waiting_chunks, .. } = view.redundancy(report.volume);
    match report.state {
        ServeState::Opening => "opening".into(),
        ServeState::Serving if report.stall.is_some() => "serving, stalled".into(),
        ServeState::Serving if report.full => "serving, full: writes wait".into(),
        ServeState::Serving if waiting_chunks > 0 => format!("serving, {waiting_chunks} wait"),
        ServeState::Serving if degraded_chunks > 0 => format!("serving, {degraded_chunks} degraded"),
        ServeState::Serving => "serving".into(),
        ServeState::Closing => "closing".into(),
        ServeState::Failed => "failed".into(),
    }
}

/// Completes what is shown of nodes, disks and volumes with what this leader has heard.
impl View<'_> {
    pub fn fill_node(&self, info: &mut NodeInfo) {
        self.observed.fill_node(info, self.now);
        info.status = node(self, info.id);
        info.software = self.software(info.id).cloned();
    }

    pub fn fill_disk(&self, info: &mut DiskInfo) {
        self.observed.fill_disk(info);
        info.reason = info.reason.as_deref().map(without_advice);
        info.status = self.state.disk(info.id).map(|known| disk(self, info.id, known)).unwrap_or_default();
    }

    pub fn fill_volume(&self, info: &mut VolumeInfo) {
        let mut ancestors = self.state.with_ancestors(info.id).skip(1);
        let ancestor_incomplete = ancestors.any(|(id, _)| !self.redundancy(id).is_complete());
        let redundancy = VolumeRedundancy { ancestor_incomplete, ..self.redundancy(info.id) };
        info.redundancy = (redundancy.chunks > 0 || ancestor_incomplete).then_some(redundancy);
        if let Some(attachment) = &mut info.attachment {
            // A gateway that repairs the volume in place of a dead node is not the user's, and ends that one's epoch.
            let is_own = self.state.serves(attachment.node, info.id);
            let report = self.observed.report(self.state, info.id).filter(|_| is_own);
            let last = || self.observed.last_report(attachment.node, info.id).filter(|_| self.is_dead(attachment.node));
            let report = report.or_else(last);
            attachment.report = report.map(|report| match self.is_down(attachment.node) {
                true => outdated(report, redundancy),
                false => VolumeReport { findings: None, ..report.clone() },
            });
        }
        info.status = volume(self, info);
        if let Some(iscsi) = &mut info.iscsi {
            iscsi.portals = self.state.listed_portals(info.id, |node| super::targets::is_usable(self, node));
        }
    }
}

/// What still holds of the last report of a node that is down. Its guest may be waiting at the socket.
fn outdated(last: &VolumeReport, redundancy: VolumeRedundancy) -> VolumeReport {
    VolumeReport {
        outdated: true,
        socket: last.socket.clone(),
        front_end: last.front_end.clone(),
        lost: last.lost.clone(),
        degraded_chunks: redundancy.degraded_chunks,
        waiting_chunks: redundancy.waiting_chunks,
        ..VolumeReport::new(last.volume, last.epoch, last.state)
    }
}
