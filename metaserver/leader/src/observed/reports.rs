//! What daemons report: kept by the leader in memory, restarted in every term.
//!
//! Whether a node is up is told from its heartbeats alone; what more is known of it is its
//! [condition](crate::observed::node_condition).

use super::census::Census;
use super::grants::Grants;
use super::packs::PackSurvey;
use crate::Moment;
use crate::limits::{LINK_PATIENCE, MAX_FLAPS};
use crate::observed::io_shares::IoShares;
use levee_meta_state::limits::MAX_REASON;
use levee_meta_state::{Disk, State};
use levee_proto::api::*;
use levee_proto::{DiskId, NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The observations of one term.
pub struct Observed {
    term: u64,
    since: Moment,
    /// The nodes that were there when a new one asked to join, and when the last one did.
    before_joins: Option<(BTreeSet<NodeId>, Moment)>,
    /// A node that was not heard for this long is down.
    down_after: Duration,
    pub(crate) nodes: BTreeMap<NodeId, Heard>,
    /// When nodes came back that had been away, the newest last.
    pub(crate) returns: BTreeMap<NodeId, VecDeque<Moment>>,
    /// The last process that was refused under the name of each node.
    pub(crate) strangers: BTreeMap<NodeId, Stranger>,
    /// How nodes see others: of whom, and who says so.
    pub(super) views: BTreeMap<(NodeId, NodeId), LinkReport>,
    /// Since when one node does not reach another one.
    pub(crate) cuts: BTreeMap<(NodeId, NodeId), Moment>,
    /// Nodes in bad condition, as of the last look: nothing new is put there if it can be helped.
    pub(super) troubled: BTreeSet<NodeId>,
    pub io_shares: IoShares,
    /// The nodes whose last registration or heartbeat was refused, because their daemons are too old.
    pub(crate) outdated: BTreeMap<NodeId, Outdated>,
    /// When volumes were last refused places for copies.
    pub unmet: BTreeMap<(VolumeId, Demand), Moment>,
    pub bulk: Grants,
    pub packs: PackSurvey,
    pub census: Census,
    /// When the iSCSI target of each node last asked for its directory.
    pub targets: BTreeMap<NodeId, Moment>,
    pub target_loads: BTreeMap<NodeId, levee_proto::api::TargetLoad>,
    pub target_choices: super::target_choices::TargetChoices,
}

/// What a volume needs places for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Demand {
    NewChunks,
    /// Copies that replace no lost one.
    Move,
    Repair,
}

/// The last word of one node.
#[derive(Default)]
pub(crate) struct Heard {
    pub at: Moment,
    /// It said that it stops.
    pub stopping: bool,
    pub disks: BTreeMap<DiskId, DiskUsage>,
    pub opening: BTreeSet<DiskId>,
    volumes: BTreeMap<VolumeId, VolumeReport>,
    /// It has named them all since this leader hears it.
    knows_volumes: bool,
    /// Locks that it holds; none: it does not say.
    pub locks: BTreeSet<String>,
    /// Its disks that work.
    pub holds: BTreeSet<DiskId>,
    /// The nodes that it says something of.
    pub watched: Vec<NodeId>,
    pub damaged: Vec<DamagedCopy>,
}

/// A process that was refused, because the node is another.
pub(crate) struct Stranger {
    pub at: Moment,
    pub admin_url: String,
}

/// The last refusal of a daemon that is too old.
pub(crate) struct Outdated {
    pub at: Moment,
    pub software: Option<Software>,
}

impl Observed {
    pub fn new(term: u64, now: Moment, down_after: Duration) -> Observed {
        Observed {
            term,
            since: now,
            before_joins: None,
            down_after,
            nodes: BTreeMap::new(),
            returns: BTreeMap::new(),
            strangers: BTreeMap::new(),
            views: BTreeMap::new(),
            cuts: BTreeMap::new(),
            troubled: BTreeSet::new(),
            io_shares: IoShares::new(now),
            packs: PackSurvey::default(),
            census: Census::default(),
            outdated: BTreeMap::new(),
            unmet: BTreeMap::new(),
            bulk: Grants::default(),
            targets: BTreeMap::new(),
            target_loads: BTreeMap::new(),
            target_choices: Default::default(),
        }
    }

    /// Forgets what was heard in an earlier term: another leader has heard more since.
    pub fn enter(&mut self, term: u64, now: Moment) {
        if self.term != term {
            *self = Observed::new(term, now, self.down_after);
        }
    }

    /// A new node asks to join. It is in the state a moment before it is heard here, and is not down meanwhile.
    pub fn joins(&mut self, state: &State, now: Moment) {
        let under_way = self.before_joins.take().filter(|(_, last)| self.is_recent(*last, now));
        let before = under_way.map_or_else(|| state.node_ids().collect(), |(before, _)| before);
        self.before_joins = Some((before, now));
    }

    /// A process of the node has registered, with these locks and disks; it serves nothing yet.
    pub fn registered(&mut self, node: NodeId, locks: Vec<String>, holds: BTreeSet<DiskId>, now: Moment) {
        let locks = locks.into_iter().collect();
        self.forget_cuts(node);
        self.forget_views(node);
        self.hear(node, Heard { at: now, locks, holds, ..Heard::default() }, now);
    }

    /// Takes in what a node says. Whether that is enough: if not, it is to name all of its volumes.
    pub fn heartbeat(&mut self, node: NodeId, beat: Heartbeat, now: Moment) -> bool {
        if beat.stopping {
            // What it said of its disks last is true until somebody says something else.
            let heard = self.nodes.get_mut(&node);
            heard.into_iter().for_each(|heard| (heard.at, heard.stopping) = (now, true));
            return true;
        }
        self.note_links(node, &beat.links, now);
        let before = self.nodes.get_mut(&node).filter(|heard| heard.knows_volumes && beat.only_news);
        let knows_volumes = before.is_some() || !beat.only_news;
        let mut volumes = before.map(|heard| std::mem::take(&mut heard.volumes)).unwrap_or_default();
        beat.gone.iter().for_each(|volume| drop(volumes.remove(volume)));
        volumes.extend(beat.volumes.into_iter().map(|report| (report.volume, report)));
        let working = beat.disks.iter().filter(|d| d.failed.is_none()).map(|d| d.disk);
        let heard = Heard {
            at: now,
            stopping: false,
            locks: beat.locks.into_iter().collect(),
            holds: working.chain(beat.opening.iter().copied()).collect(),
            opening: beat.opening.into_iter().collect(),
            disks: beat.disks.into_iter().map(|d| (d.disk, d)).collect(),
            volumes,
            knows_volumes,
            watched: beat.links.iter().map(|link| link.node).collect(),
            damaged: beat.damaged.into_iter().take(MAX_DAMAGED_COPIES).collect(),
        };
        self.hear(node, heard, now);
        knows_volumes
    }

    fn hear(&mut self, node: NodeId, heard: Heard, now: Moment) {
        self.outdated.remove(&node);
        let before = self.nodes.insert(node, heard);
        let was_away = |before: &Heard| now.saturating_duration_since(before.at) >= self.down_after;
        let Some(before) = before.filter(was_away) else { return };
        // What others saw of it meanwhile does not count.
        self.forget_cuts(node);
        if !before.stopping {
            let returns = self.returns.entry(node).or_default();
            returns.push_back(now);
            if returns.len() > MAX_FLAPS {
                returns.pop_front();
            }
        }
    }

    /// How the node sees others, and since when it does not reach them.
    fn note_links(&mut self, node: NodeId, links: &[LinkReport], now: Moment) {
        self.forget_views(node);
        self.views.extend(links.iter().map(|link| ((link.node, node), *link)));
        let cut: BTreeSet<NodeId> = links.iter().filter(|link| !link.up).map(|link| link.node).collect();
        let before = self.cuts.range((node, NodeId(0))..=(node, NodeId(u32::MAX))).map(|((_, to), _)| *to);
        let mended: Vec<NodeId> = before.filter(|to| !cut.contains(to)).collect();
        for to in mended {
            self.cuts.remove(&(node, to));
        }
        for to in cut {
            self.cuts.entry((node, to)).or_insert(now);
        }
    }

    /// What the node itself said.
    fn forget_views(&mut self, node: NodeId) {
        for of in self.nodes.get(&node).into_iter().flat_map(|heard| &heard.watched) {
            self.views.remove(&(*of, node));
        }
    }

    fn forget_cuts(&mut self, node: NodeId) {
        self.cuts.retain(|(from, to), _| *from != node && *to != node);
    }

    /// Whether one node has not reached the other one for so long that it is worth a word.
    pub fn is_cut(&self, from: NodeId, to: NodeId, now: Moment) -> bool {
        self.cuts.get(&(from, to)).is_some_and(|since| now.saturating_duration_since(*since) >= LINK_PATIENCE)
    }

    pub fn down_after(&self) -> Duration {
        self.down_after
    }

    /// Whether this leader has heard anything of the node.
    pub fn is_heard(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }

    /// Whether the node's present process has sent a complete heartbeat, and not only registered.
    pub fn has_reported(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|heard| heard.knows_volumes)
    }

    /// Whether the node was shut down gracefully.
    pub fn is_stopped(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|heard| heard.stopping)
    }

    /// Nodes on which somebody works: that they come and go says nothing.
    pub fn excuse(&mut self, nodes: impl Iterator<Item = NodeId>) {
        nodes.for_each(|node| drop(self.returns.remove(&node)));
    }

    /// Disks in service that are so full, by what they report, that nothing is to be put on them.
    pub fn full_disks(&self, state: &State) -> BTreeSet<DiskId> {
        let used = |id: DiskId, disk: &Disk| self.used(disk.node, id).unwrap_or(0);
        let full = state.disks().filter(|(id, disk)| is_full(state, used(*id, disk), disk.capacity));
        full.map(|(id, _)| id).collect()
    }

    pub fn node_state(&self, node: NodeId, now: Moment) -> NodeState {
        match self.nodes.get(&node) {
            Some(heard) if heard.stopping => NodeState::Down,
            Some(heard) if self.is_recent(heard.at, now) => NodeState::Up,
            _ if self.is_recent(self.awaited_since(node), now) => NodeState::Unknown,
            _ => NodeState::Down,
        }
    }

    fn is_recent(&self, at: Moment, now: Moment) -> bool {
        now.saturating_duration_since(at) < self.down_after
    }

    /// Since when a node that was not heard yet could have been.
    fn awaited_since(&self, node: NodeId) -> Moment {
        match &self.before_joins {
            Some((before, last)) if !before.contains(&node) => *last,
            _ => self.since,
        }
    }

    /// The nodes to use: those that are up, and, right after a change of leader, those that may be.
    pub fn alive(&self, state: &State, now: Moment) -> BTreeSet<NodeId> {
        state.node_ids().filter(|id| self.node_state(*id, now) != NodeState::Down).collect()
    }

    /// The nodes that are up and in good condition; those that are up, or may be, if there are too few.
    pub fn best(&self, state: &State, now: Moment) -> BTreeSet<NodeId> {
        let up: BTreeSet<NodeId> = state.node_ids().filter(|id| self.node_state(*id, now) == NodeState::Up).collect();
        let is_open = |id: &NodeId| self.nodes[id].opening.is_empty();
        let fine: BTreeSet<NodeId> = up.difference(&self.troubled).copied().filter(is_open).collect();
        match () {
            // Where most are in trouble, it is no reason to leave copies unmade.
            () if fine.len() * 2 > up.len() => fine,
            () if !up.is_empty() => up,
            () => self.alive(state, now),
        }
    }

    pub fn fill_disk(&self, disk: &mut DiskInfo) {
        let usage = self.usage(disk.node, disk.id);
        disk.used = usage.map(|u| u.used);
        disk.load = usage.map(|u| u.load).unwrap_or_default();
        if disk.reason.is_none() {
            disk.reason = usage.and_then(|u| u.failed.clone());
        }
    }

    /// Bytes of the disk that are used, by the last word of its node.
    pub fn used(&self, node: NodeId, disk: DiskId) -> Option<u64> {
        Some(self.usage(node, disk)?.used)
    }

    /// The last word of the disk's node about it.
    pub fn usage(&self, node: NodeId, disk: DiskId) -> Option<&DiskUsage> {
        self.nodes.get(&node)?.disks.get(&disk)
    }

    /// Why the disk failed, by the last word of its node.
    pub fn disk_failure(&self, node: NodeId, disk: DiskId) -> Option<&str> {
        self.usage(node, disk)?.failed.as_deref()
    }

    /// Whether the node said in its last word that it uses the disk.
    pub fn disk_works(&self, node: NodeId, disk: DiskId) -> bool {
        self.usage(node, disk).is_some_and(|usage| usage.failed.is_none())
    }

    /// Whether the disk's daemon is still reading it after a start.
    pub fn is_opening(&self, node: NodeId, disk: DiskId) -> bool {
        self.nodes.get(&node).is_some_and(|heard| heard.opening.contains(&disk))
    }

    /// Whether some node that is up has not opened all its disks.
    pub fn is_any_opening(&self, now: Moment) -> bool {
        self.nodes.iter().any(|(id, heard)| !heard.opening.is_empty() && self.node_state(*id, now) == NodeState::Up)
    }

    /// For how long nothing was heard of the node, as far as this term reaches back.
    pub fn silence(&self, node: NodeId, now: Moment) -> Duration {
        let last = self.nodes.get(&node).map_or_else(|| self.awaited_since(node), |heard| heard.at);
        now.saturating_duration_since(last)
    }

    /// The same for its iSCSI target.
    pub fn target_silence(&self, node: NodeId, now: Moment) -> Duration {
        now.saturating_duration_since(self.targets.get(&node).copied().unwrap_or(self.since))
    }

    /// Whether the node has sent a heartbeat after that moment, which may lie before this term.
    pub fn is_heard_after(&self, node: NodeId, moment: Moment) -> bool {
        self.nodes.get(&node).is_some_and(|heard| heard.at > moment)
    }

    /// How many nodes that are up have copies to make.
    pub fn repairing_nodes(&self, now: Moment) -> usize {
        let busy = |heard: &Heard| heard.volumes.values().any(VolumeReport::is_repairing);
        let up = |id: NodeId| self.node_state(id, now) == NodeState::Up;
        self.nodes.iter().filter(|(id, heard)| up(**id) && busy(heard)).count()
    }

    /// The gateway's report, if it is about the present attachment: that of an earlier one must not look
    /// like the volume being served already.
    pub fn report(&self, state: &State, id: VolumeId) -> Option<&VolumeReport> {
        let volume = state.volume(id)?;
        let attachment = volume.attachment.as_ref().filter(|a| a.opened_by.is_some())?;
        let report = self.nodes.get(&attachment.node)?.volumes.get(&id)?;
        Some(report).filter(|r| r.epoch == volume.epoch)
    }

    /// What the node said last about the volume, in whichever epoch.
    pub fn last_report(&self, node: NodeId, id: VolumeId) -> Option<&VolumeReport> {
        self.nodes.get(&node)?.volumes.get(&id)
    }

    /// The node's last reports, of any attachment.
    pub(super) fn reports_of(&self, node: NodeId) -> impl Iterator<Item = &VolumeReport> {
        self.nodes.get(&node).into_iter().flat_map(|heard| heard.volumes.values())
    }

    /// Every report about a present attachment.
    pub fn reports<'a>(&'a self, state: &'a State) -> impl Iterator<Item = (VolumeId, &'a VolumeReport)> {
        let all = self.nodes.values().flat_map(|heard| heard.volumes.keys());
        let ids: BTreeSet<VolumeId> = all.copied().collect();
        ids.into_iter().filter_map(|id| Some((id, self.report(state, id)?)))
    }

    /// Reports about present attachments of which something is to be said. Most are of no interest, and cost no
    /// look-up.
    pub fn notable<'a>(
        &'a self,
        state: &'a State,
        which: impl Fn(&VolumeReport) -> bool + 'a,
    ) -> impl Iterator<Item = (VolumeId, &'a VolumeReport)> {
        let all = self.nodes.values().flat_map(|heard| &heard.volumes);
        let notable = all.filter(move |(_, report)| which(report));
        notable
            .filter_map(|(id, said)| Some((*id, self.report(state, *id).filter(|report| std::ptr::eq(*report, said))?)))
    }
}

/// Whether a disk is so full, by what its node reports, that nothing is to be put on it.
pub fn is_full(state: &State, used: u64, capacity: u64) -> bool {
    let percent = state.limits().full_percent;
    percent.is_some_and(|percent| u128::from(used) * 100 >= u128::from(capacity) * u128::from(percent))
}

/// The usage of the disk's fullest shard, or of the whole disk if its daemon does not report shards.
pub fn fullest_percent(observed: &Observed, id: DiskId, disk: &Disk) -> Option<u8> {
    let whole = used_percent(observed, id, disk)?;
    Some(observed.usage(disk.node, id)?.fill.map_or(whole, |fill| fill.fullest_shard_percent.clamp(whole, 100)))
}

pub fn used_percent(observed: &Observed, id: DiskId, disk: &Disk) -> Option<u8> {
    let used = observed.usage(disk.node, id)?.used;
    Some((u128::from(used) * 100 / u128::from(disk.capacity.max(1))).min(100) as u8)
}

/// What a daemon says, in the form of a reason.
pub fn one_line(text: &str) -> String {
    let mut plain = String::new();
    for c in text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }) {
        if plain.len() + c.len_utf8() > MAX_REASON {
            break;
        }
        plain.push(c);
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn report(volume: u64) -> VolumeReport {
        let report = serde_json::json!({
            "volume": volume, "epoch": 1, "state": "serving", "healthy_chunks": 1, "degraded_chunks": 0,
        });
        serde_json::from_value(report).unwrap()
    }

    #[test]
    fn news_are_put_together_with_what_was_heard() {
        let mut observed = Observed::new(1, Moment::default(), Duration::from_secs(3));
        let (node, now) = (NodeId(1), Moment::default());
        let mut hear = |ids: &[u64], only_news: bool, gone: &[u64]| {
            let (volumes, gone) = (ids.iter().copied().map(report).collect(), gone.iter().copied().map(VolumeId));
            let beat = Heartbeat { volumes, only_news, gone: gone.collect(), ..Heartbeat::default() };
            let is_enough = observed.heartbeat(node, beat, now);
            (is_enough, observed.nodes[&node].volumes.keys().map(|id| id.0).collect::<Vec<_>>())
        };
        assert_eq!(hear(&[5], true, &[]), (false, vec![5]), "this leader is new");
        assert_eq!(hear(&[2, 5], false, &[]), (true, vec![2, 5]));
        assert_eq!(hear(&[8], true, &[]), (true, vec![2, 5, 8]));
        assert_eq!(hear(&[], true, &[5]), (true, vec![2, 8]));
        assert_eq!(hear(&[1], false, &[]), (true, vec![1]), "of all");
    }

    #[test]
    fn the_start_of_a_term_is_no_heartbeat() {
        let (asked, node) = (Moment::default(), NodeId(1));
        let term = asked + Duration::from_millis(1);
        let mut observed = Observed::new(1, term, Duration::from_secs(3));
        assert!(!observed.is_heard_after(node, asked));
        observed.heartbeat(node, Heartbeat::default(), term);
        assert!(observed.is_heard_after(node, asked) && !observed.is_heard_after(node, term));
    }

    #[test]
    fn a_node_is_unknown_then_up_then_down() {
        let start = Moment::default();
        let later = |ms| start + Duration::from_millis(ms);
        let mut observed = Observed::new(1, start, Duration::from_secs(3));
        let node = NodeId(1);
        assert_eq!(observed.node_state(node, later(2999)), NodeState::Unknown);
        assert_eq!(observed.node_state(node, later(3000)), NodeState::Down);
        observed.registered(node, vec![], BTreeSet::new(), later(4000));
        assert_eq!(observed.node_state(node, later(6999)), NodeState::Up);
        assert_eq!(observed.node_state(node, later(7000)), NodeState::Down);
        observed.enter(1, later(7000));
        assert_eq!(observed.node_state(node, later(7000)), NodeState::Down, "the term is the same");
        observed.enter(2, later(7000));
        assert_eq!(observed.node_state(node, later(7001)), NodeState::Unknown);
    }

    #[test]
    fn a_node_that_joins_is_not_down_before_it_is_heard() {
        let start = Moment::default();
        let later = |ms| start + Duration::from_millis(ms);
        let mut observed = Observed::new(1, start, Duration::from_secs(3));
        let mut state = State::default();
        state.apply(&levee_meta_state::Found { cluster: Uuid::from_u128(1) }).unwrap();
        let mut join = |observed: &mut Observed, name: &str, ms| {
            observed.joins(&state, later(ms));
            let request = serde_json::json!({
                "name": name, "incarnation": Uuid::from_u128(2 + u128::from(ms)),
                "admin_url": "http://h:1", "cores": ["h:2"], "disks": [],
            });
            let request: RegisterNode = serde_json::from_value(request).unwrap();
            state.apply(&request).unwrap().node
        };
        let old = join(&mut observed, "old", 0);
        let first = join(&mut observed, "first", 60_000);
        let second = join(&mut observed, "second", 60_100);
        assert_eq!(observed.node_state(old, later(60_100)), NodeState::Down, "it was not heard for a minute");
        for new in [first, second] {
            assert_eq!(observed.node_state(new, later(60_100)), NodeState::Unknown);
            assert_eq!(observed.silence(new, later(60_200)), Duration::from_millis(100));
            assert_eq!(observed.node_state(new, later(63_100)), NodeState::Down, "it was never heard");
        }
    }
}
