//! Opens volumes without a user, or whose user's node is dead, for their [needs](Need), and closes them again.
//!
//! A volume stays open while it holds a slot. Repair slots go to the volumes that can lose the fewest further copies,
//! and are taken from less urgent ones. Work that stalls gives up its slots, and is retried after other work,
//! on another node.

use super::needs::Need;
use super::salvages;
use crate::Moment;
use crate::health::View;
use crate::health::redundancy::repair_progress;
use crate::limits::{CONFIRM_WAIT, MAX_DOUBLINGS, REPAIR_REST, REPAIR_SETTLED, REPAIR_STALL, STALL_MEMORY};
use levee_meta_state::{AttachRepair, Command, DetachRepair, SuspendForRepair, VolumeAttachment};
use levee_probe::mutant;
use levee_proto::api::{AttachmentId, ServeState, VolumeReport};
use levee_proto::{NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Scheduler {
    /// The holders of slots, each with the spare copies that it had when it got its slot.
    slots: BTreeMap<Need, BTreeMap<VolumeId, usize>>,
    open: BTreeMap<VolumeId, Open>,
    closed: BTreeMap<VolumeId, Closed>,
}

struct Open {
    attachment: u64,
    progress: Option<Progress>,
    progressed: Moment,
    /// Since when it has been served without a slot.
    idle: Option<Moment>,
}

/// The end of a volume's last attachment.
struct Closed {
    at: Moment,
    node: NodeId,
    /// How many attachments in a row have stalled.
    stalls: u32,
    /// The census's count of changes. A disk that comes or goes may end the cause of a stall.
    disk_changes: u64,
}

/// The figures that change while a gateway works.
type Progress = (ServeState, [u64; 4], [u64; 2]);

fn progress(it: &VolumeReport) -> Progress {
    (it.state, repair_progress(it), [it.versions_progress, it.scrubbed_blocks])
}

/// The node of the user whose attachment has given way to a repair.
fn suspended_user(view: &View<'_>, id: VolumeId) -> Option<NodeId> {
    Some(view.state.volume(id)?.suspended.as_ref()?.node)
}

impl Scheduler {
    pub fn tend(&mut self, view: &View<'_>, commands: &mut Vec<Command>) {
        // Salvages and replicators end their own attachments.
        let works = |node| !view.is_down(node) && view.state.takes_volumes(node);
        // Guests read through a lazy restore while it is paused, so it stays open, without a slot.
        let is_restoring = |id| view.state.volume(id).is_some_and(|volume| volume.history().restore.is_some());
        let is_needed = |id| view.state.is_kept_open(id) || view.observed.bulk.is_paused(id) && is_restoring(id);
        let stays_open = |id, node| is_needed(id) && works(node) && suspended_user(view, id).is_none();
        let is_kept = |id, node| salvages::is_running(view, id) || stays_open(id, node);
        let running: BTreeMap<_, _> = view.state.repairs().filter(|(id, it)| !is_kept(*id, it.node)).collect();
        self.open.retain(|id, open| running.get(id).is_some_and(|it| it.id == open.attachment));
        self.closed.retain(|_, closed| view.now < closed.at + STALL_MEMORY);
        for need in Need::ALL {
            let mut volumes = need.volumes(view);
            volumes.retain(|id| running.contains_key(id) || self.may_open(view, *id, need));
            self.assign(view, need, volumes);
        }
        let wanted: BTreeSet<VolumeId> = self.slots.values().flat_map(BTreeMap::keys).copied().collect();
        for (id, attachment) in &running {
            commands.extend(self.watch(view, *id, attachment, wanted.contains(id)).map(Command::from));
        }
        self.begin(view, &wanted.into_iter().filter(|id| !running.contains_key(id)).collect(), commands);
    }

    pub fn free_slots(&self, need: Need) -> usize {
        need.slots() - self.slots.get(&need).map_or(0, BTreeMap::len)
    }

    fn may_open(&self, view: &View<'_>, id: VolumeId, need: Need) -> bool {
        let is_resting = |closed: &Closed| {
            let rest = match closed.stalls {
                0 if need.is_requested() => return false,
                _ if need.is_requested() => REPAIR_REST,
                stalls @ 1.. if closed.disk_changes == view.observed.census.changes => {
                    REPAIR_REST * (1 << (stalls - 1).min(MAX_DOUBLINGS))
                }
                // The gateway's last findings are on their way.
                _ => CONFIRM_WAIT,
            };
            view.now < closed.at + rest
        };
        !view.has_gateway(id) && !self.closed.get(&id).is_some_and(is_resting)
    }

    fn assign(&mut self, view: &View<'_>, need: Need, volumes: BTreeSet<VolumeId>) {
        let holders = self.slots.remove(&need).unwrap_or_default();
        let rank = |id: VolumeId| {
            let (held, closed) = (holders.get(&id).copied(), self.closed.get(&id));
            let spare =
                view.observed.census.of(id).spare.filter(|_| need == Need::Repair).into_iter().chain(held).min();
            let stalls = closed.filter(|_| held.is_none()).map_or(0, |closed| closed.stalls);
            let turn = (held.is_none(), !view.has_gateway(id), closed.map(|closed| closed.at));
            (stalls, spare.unwrap_or(usize::MAX), turn, id)
        };
        let ranked: BTreeSet<_> = volumes.into_iter().map(rank).collect();
        let leaked = self.closed.len() * usize::from(mutant!("finished repairs keep their slots"));
        let chosen = ranked.into_iter().take(need.slots().saturating_sub(leaked));
        self.slots.insert(need, chosen.map(|(_, spare, _, id)| (id, spare)).collect());
    }

    /// Closes the volume if it is idle or stalled, or if its user is back.
    fn watch(
        &mut self,
        view: &View<'_>,
        id: VolumeId,
        attachment: &VolumeAttachment,
        has_slot: bool,
    ) -> Option<DetachRepair> {
        let (now, progress) = (view.now, view.report(id).map(progress));
        let open =
            self.open.entry(id).or_insert(Open { attachment: attachment.id, progress, progressed: now, idle: None });
        if std::mem::replace(&mut open.progress, progress) != progress {
            open.progressed = now;
        }
        open.idle = (!has_slot && view.serving(id).is_some()).then(|| open.idle.unwrap_or(now));
        let before = self.closed.get(&id).map_or(0, |closed| closed.stalls);
        let stalls = match () {
            // A guest may be waiting.
            () if suspended_user(view, id).is_some_and(|node| view.is_up(node)) => 0,
            // Another node can go on at once.
            () if view.is_down(attachment.node) => 0,
            () if open.idle.is_some_and(|since| now >= since + REPAIR_SETTLED) => 0,
            () if now >= open.progressed + REPAIR_STALL => before + 1,
            () => return None,
        };
        self.closed
            .insert(id, Closed { at: now, node: attachment.node, stalls, disk_changes: view.observed.census.changes });
        Some(DetachRepair { volume: id, attachment: attachment.id })
    }

    fn begin(&self, view: &View<'_>, volumes: &BTreeSet<VolumeId>, commands: &mut Vec<Command>) {
        let all = view.observed.best(view.state, view.now);
        // The nodes that have not been given a volume in this tick.
        let mut unused = all.clone();
        for volume in volumes {
            let mut nodes = view.observed.best_linked(&all, view.state, *volume, view.now);
            let Some(record) = view.state.volume(*volume) else { continue };
            nodes.retain(|node| !record.migrates_with(*node));
            if let Some(closed) = self.closed.get(volume).filter(|closed| closed.stalls > 0 && nodes.len() > 1) {
                nodes.remove(&closed.node);
            }
            // A gateway can read all of a volume, so in a secured cluster it is a node that stores some of it anyway.
            let holders = if view.state.is_secured() { &view.state.holders(*volume) & &nodes } else { BTreeSet::new() };
            let choices = [&holders & &unused, holders, &nodes & &unused, nodes];
            let Some(node) = choices.iter().find_map(|nodes| view.state.repairer(nodes)) else { continue };
            unused.remove(&node);
            if unused.is_empty() {
                unused.clone_from(&all);
            }
            commands.push(match record.user().map(|user| AttachmentId { volume: *volume, attachment: user.id }) {
                Some(user) => SuspendForRepair { user, node }.into(),
                None => AttachRepair { volume: *volume, node }.into(),
            });
        }
    }
}
