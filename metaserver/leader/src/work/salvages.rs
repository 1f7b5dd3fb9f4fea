//! Ends each salvage, and with it the operator's consent: when its volume can be served again, or when it is stuck.

use crate::Moment;
use crate::health::View;
use crate::health::redundancy::repair_progress;
use crate::limits::REPAIR_STALL;
use crate::observed::reports::one_line;
use levee_meta_state::{Command, EndSalvage};
use levee_proto::api::{AttachmentId, MemberReport, VolumeReport};
use levee_proto::{NodeId, VolumeId};
use std::collections::BTreeMap;

type Progress = Option<[u64; 4]>;

/// By attachment: the progress of each salvage, and when it last changed.
#[derive(Default)]
pub struct Salvages(BTreeMap<u64, (Progress, Moment)>);

pub fn is_running(view: &View<'_>, id: VolumeId) -> bool {
    view.state.volume(id).is_some_and(|volume| volume.salvage_consent().is_some())
}

impl Salvages {
    pub fn tend(&mut self, view: &View<'_>, commands: &mut Vec<Command>) {
        let before = std::mem::take(&mut self.0);
        for (volume, at) in view.state.repairs().filter(|(id, _)| is_running(view, *id)) {
            let report = view.observed.report(view.state, volume);
            let progress = report.map(repair_progress);
            let moved = before.get(&at.id).filter(|(last, _)| *last == progress).map_or(view.now, |(_, at)| *at);
            self.0.insert(at.id, (progress, moved));
            let of = AttachmentId { volume, attachment: at.id };
            if has_succeeded(view, volume) {
                commands.push(EndSalvage { of, blocker: None }.into());
            } else if view.is_down(at.node) || view.now.saturating_duration_since(moved) >= REPAIR_STALL {
                commands.push(EndSalvage { of, blocker: Some(one_line(&blocker(view, at.node, report))) }.into());
            }
        }
    }
}

/// Whether all chunks are served, and the next gateway will find a quorum without the consent.
fn has_succeeded(view: &View<'_>, id: VolumeId) -> bool {
    let has_quorum = || view.state.volume(id).is_some_and(|volume| !view.state.has_lost_quorum(volume));
    view.is_fully_served(id) && has_quorum()
}

fn blocker(view: &View<'_>, gateway: NodeId, report: Option<&VolumeReport>) -> String {
    let node = view.name(gateway);
    if view.is_down(gateway) {
        return format!("node {node}, which was salvaging it, went down");
    }
    let Some(report) = report else { return format!("node {node} has not opened it") };
    let Some(chunk) = report.degraded.first() else {
        return format!("node {node} cannot serve it: {}", report.detail.as_deref().unwrap_or("see its log"));
    };
    let copy = |m: &MemberReport| format!("disk {} on node {}: {}", m.disk, view.name(m.node), m.doing);
    let copies: Vec<_> = chunk.behind.iter().map(copy).collect();
    format!("chunk {} has too few usable copies ({})", chunk.index, copies.join("; "))
}
