//! The difference between what should be and what is.

use super::{Action, Leaving, NotServed, Open, Outcome, Serving};
use levee_proto::api::{
    AttachIntent, EvacuateDisk, Findings, Intent, MAX_FINDINGS, MAX_PAGE, PeerInfo, ReplicaRef, StandbyIntent,
    StateMark, Tenure, VolumeEra,
};
use levee_proto::{Epoch, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

/// Volumes that are opened at a time: each takes a commit of the meta servers, which many can share.
const VOLUMES_AT_A_TIME: usize = 64;
/// Findings that wait for a heartbeat. The volumes of further ones stay in doubt, and are checked again.
const MAX_CLOSED: usize = 10_000;
/// The least that a volume may copy, bytes per second: a limit slows repair down, it does not stop it.
const MIN_RATE: u64 = 64 << 10;

/// Decides what a daemon does: see the [module](super).
#[derive(Debug, Default)]
pub struct Controller {
    wanted: Wanted,
    actual: Actual,
    pass: Pass,
}

/// What should be.
#[derive(Debug, Default)]
struct Wanted {
    revision: u64,
    state: StateMark,
    volumes: BTreeMap<VolumeId, AttachIntent>,
    standby: BTreeMap<VolumeId, StandbyIntent>,
    peers: Vec<PeerInfo>,
    peers_mark: u64,
    eras: Vec<VolumeEra>,
    leaving: Leaving,
    deletes: BTreeSet<ReplicaRef>,
    /// Of the whole node, bytes per second.
    background_rate: Option<u64>,
}

/// What is, as far as it was carried out.
#[derive(Debug, Default)]
struct Actual {
    /// The newest state of the meta servers that was seen.
    state: StateMark,
    peers: Vec<PeerInfo>,
    eras: Vec<VolumeEra>,
    leaving: Leaving,
    /// The generation in which the node has registered again, and the one in which it has reported what its disks hold.
    registered: u64,
    reported: u64,
    /// The node may have registered since its last report.
    is_report_stale: bool,
    served: BTreeMap<VolumeId, Serving>,
    standby: BTreeMap<VolumeId, Tenure>,
    not_served: BTreeMap<VolumeId, NotServed>,
    /// Replicas that are gone and that the meta servers still count.
    deleted: BTreeSet<ReplicaRef>,
    /// Findings of closed gateways and of shards that the meta servers have not confirmed, oldest first.
    closed: Vec<Findings>,
}

/// One look at an intent. What fails is not tried twice in it.
#[derive(Debug, Default)]
struct Pass {
    failed: BTreeSet<VolumeId>,
    /// What comes first has failed, so that nothing else may be done.
    is_over: bool,
}

impl Controller {
    /// Begins a new pass, with the intent as it is now.
    pub fn follow(&mut self, intent: Intent) {
        self.pass = Pass::default();
        self.wanted.state = intent.state;
        if self.is_outdated() {
            return;
        }
        self.actual.state = intent.state;
        let replicas = intent.moves_by_volume();
        let disks = intent.evacuate.iter().map(|EvacuateDisk { disk, state }| (*disk, *state)).collect();
        // Those that are known are not told again.
        let peers = intent.peers.unwrap_or_else(|| std::mem::take(&mut self.wanted.peers));
        self.wanted = Wanted {
            revision: intent.revision,
            state: intent.state,
            volumes: intent.attach.into_iter().map(|want| (want.volume, want)).collect(),
            standby: intent.standby.into_iter().map(|want| (want.volume, want)).collect(),
            peers,
            peers_mark: intent.peers_mark,
            eras: intent.eras,
            leaving: Leaving { disks, replicas, relocated: intent.relocated.into() },
            deletes: intent.deletes.into_iter().collect(),
            background_rate: intent.background_rate,
        };
        let volumes = &self.wanted.volumes;
        self.actual.not_served.retain(|volume, _| volumes.contains_key(volume));
    }

    /// What can be done now, at the same time; nothing if this pass is over.
    pub fn plan(&self) -> Vec<Action> {
        if self.pass.is_over {
            return vec![];
        }
        if self.is_outdated() {
            // The meta servers have lost some of their log. They are told how much the node has seen, and what such an
            // intent says is not done.
            return vec![Action::Register];
        }
        // A repeated report can wait long for a change of disks to end, and must not delay guests.
        let steps = match self.actual.reported == self.wanted.state.generation {
            true => [Self::preparations, Self::openings, Self::reports],
            false => [Self::preparations, Self::reports, Self::openings],
        };
        steps.iter().map(|step| step(self)).find(|actions| !actions.is_empty()).unwrap_or_default()
    }

    /// Whether the newest intent is of an older state than one that was seen before.
    pub fn is_outdated(&self) -> bool {
        self.wanted.state < self.actual.state
    }

    /// What comes before volumes are opened. A gateway is to find the copies of its own node ready, and a volume that
    /// is attached again must be closed first.
    fn preparations(&self) -> Vec<Action> {
        let (wanted, actual) = (&self.wanted, &self.actual);
        let peers = (wanted.peers != actual.peers).then(|| Action::SetPeers(wanted.peers.clone()));
        let eras = (wanted.eras != actual.eras).then(|| Action::SetEras(wanted.eras.clone()));
        let leaving = (wanted.leaving != actual.leaving).then(|| Action::SetLeaving(wanted.leaving.clone()));
        let is_over = |volume: &VolumeId, serving: &Serving| {
            wanted.volumes.get(volume).is_none_or(|want| want.attachment != serving.attachment)
        };
        let over = actual.served.iter().filter(|(volume, serving)| is_over(volume, serving));
        let tenure_of = |volume: &VolumeId| {
            let standby = wanted.standby.get(volume).map(|want| want.tenure);
            standby.or(wanted.volumes.get(volume).map(|want| want.tenure))
        };
        let dismissed = actual.standby.iter().filter(|(volume, tenure)| tenure_of(volume) != Some(**tenure));
        let closes = over.map(|(volume, _)| *volume).chain(dismissed.map(|(volume, _)| *volume)).map(Action::Close);
        peers.into_iter().chain(eras).chain(leaving).chain(closes).collect()
    }

    /// Once in each generation the meta servers hear what the disks hold. Their state may know another process of this
    /// node, or other disks, so that it registers first.
    fn reports(&self) -> Vec<Action> {
        let generation = self.wanted.state.generation;
        match (self.has_reported(), self.actual.registered == generation) {
            (true, _) => vec![],
            (false, false) => vec![Action::Register],
            (false, true) => vec![Action::ReportInventory { generation }],
        }
    }

    fn has_reported(&self) -> bool {
        let generation = self.wanted.state.generation;
        generation == 0 || (self.actual.reported == generation && !self.actual.is_report_stale)
    }

    fn openings(&self) -> Vec<Action> {
        let left = self.wanted.volumes.values().filter(|want| !self.pass.failed.contains(&want.volume));
        let is_due = |volume| !self.pass.failed.contains(volume) && !self.actual.standby.contains_key(volume);
        let standby = self.wanted.standby.values().filter(|want| is_due(&want.volume)).cloned().map(Action::StandBy);
        left.filter_map(|want| self.next_of(want)).chain(standby).take(VOLUMES_AT_A_TIME).collect()
    }

    fn next_of(&self, want: &AttachIntent) -> Option<Action> {
        let open = |fenced| Some(Action::Open(Open { want: want.clone(), fenced }));
        match self.actual.served.get(&want.volume) {
            None => open(None),
            Some(serving) if serving.stopped => open(Some(serving.epoch)),
            Some(serving) if serving.versions < want.versions => Some(Action::FollowVersions(want.clone())),
            Some(_) => None,
        }
    }

    /// Takes in what has become of a planned action.
    pub fn done(&mut self, action: Action, outcome: Outcome) {
        let (is_outdated, generation) = (self.is_outdated(), self.wanted.state.generation);
        let actual = &mut self.actual;
        match (action, outcome) {
            (Action::SetPeers(peers), Outcome::Done) => actual.peers = peers,
            (Action::SetEras(eras), Outcome::Done) => actual.eras = eras,
            (Action::SetLeaving(leaving), Outcome::Done) => actual.leaving = leaving,
            (Action::Close(volume), Outcome::Done) => {
                actual.served.remove(&volume);
                actual.standby.remove(&volume);
            }
            (Action::StandBy(want), Outcome::Done) => drop(actual.standby.insert(want.volume, want.tenure)),
            (Action::StandBy(want), _) => drop(self.pass.failed.insert(want.volume)),
            (Action::Register, Outcome::Done) if !is_outdated => actual.registered = generation,
            (Action::ReportInventory { generation }, Outcome::Done) => {
                (actual.reported, actual.is_report_stale) = (generation, false);
            }
            (Action::Open(open), Outcome::Serving(serving)) => {
                actual.standby.remove(&open.want.volume);
                actual.not_served.remove(&open.want.volume);
                actual.served.insert(open.want.volume, serving);
            }
            (Action::Open(open), outcome) => {
                self.pass.failed.insert(open.want.volume);
                if let Outcome::NotServed(NotServed { epoch, why }) = outcome {
                    // What once failed here stays known although the meta servers cannot be reached since.
                    let before = actual.not_served.get(&open.want.volume).and_then(|not_served| not_served.epoch);
                    actual.not_served.insert(open.want.volume, NotServed { epoch: epoch.or(before), why });
                }
            }
            (Action::FollowVersions(want), outcome) => self.followed(&want, &outcome),
            (Action::ReportInventory { .. }, _) => {
                // Another process may have registered as this node meanwhile.
                actual.registered = 0;
                self.pass.is_over = true;
            }
            _ => self.pass.is_over = true,
        }
    }

    fn followed(&mut self, want: &AttachIntent, outcome: &Outcome) {
        let Outcome::Following { versions } = *outcome else {
            self.pass.failed.insert(want.volume);
            return;
        };
        if let Some(serving) = self.actual.served.get_mut(&want.volume) {
            serving.versions = versions;
        }
        if versions < want.versions {
            // A meta server that lags behind has answered.
            self.pass.failed.insert(want.volume);
        }
    }

    /// Whether all is as the intent wants it.
    pub fn is_fulfilled(&self) -> bool {
        !self.pass.is_over && self.pass.failed.is_empty() && self.plan().is_empty()
    }

    /// The revision that is fulfilled: only a newer one is of interest. 0, which no intent has, while something is left
    /// to do: then the same intent is, too.
    pub fn revision(&self) -> u64 {
        if self.is_fulfilled() { self.wanted.revision } else { 0 }
    }

    /// Stands for the peers that are known; 0: none are.
    pub fn peers_mark(&self) -> u64 {
        self.wanted.peers_mark
    }

    /// The node may have registered again. A recovery then waits for another inventory, as the disks may have changed.
    pub fn repeat_inventory(&mut self) {
        self.actual.is_report_stale = true;
    }

    /// The meta servers do not wait for the node's inventory in this generation, so volumes need not either.
    pub fn defer_inventory(&mut self, generation: u64) {
        (self.actual.reported, self.actual.is_report_stale) = (generation, true);
    }

    /// Whether an intent has arrived, and names no volume.
    pub fn is_idle(&self) -> bool {
        self.wanted.revision > 0 && self.wanted.volumes.is_empty() && self.wanted.standby.is_empty()
    }

    /// The newest state of the meta servers that an intent came of.
    pub fn seen(&self) -> StateMark {
        self.actual.state
    }

    /// A volume's gateway of this epoch has stopped by itself. Whether that is news, and the volume has to be opened
    /// again.
    pub fn stopped(&mut self, volume: VolumeId, epoch: Epoch) -> bool {
        match self.actual.served.get_mut(&volume) {
            Some(serving) if serving.epoch == epoch => !std::mem::replace(&mut serving.stopped, true),
            _ => false,
        }
    }

    /// Volumes that should be served and could not be opened.
    pub fn not_served(&self) -> &BTreeMap<VolumeId, NotServed> {
        &self.actual.not_served
    }

    /// Replicas that nothing needs any more, at most a page of them. None before the meta servers know what the disks
    /// hold: what an older state says may be wrong.
    pub fn deletes(&self) -> Vec<ReplicaRef> {
        if self.is_outdated() || !self.has_reported() {
            return vec![];
        }
        self.wanted.deletes.difference(&self.actual.deleted).take(MAX_PAGE).copied().collect()
    }

    /// These replicas are gone from their disks.
    pub fn deleted(&mut self, gone: impl IntoIterator<Item = ReplicaRef>) {
        self.actual.deleted.extend(gone);
    }

    /// Replicas that are gone and that the meta servers have to hear of, as many as fit a request. None while
    /// an inventory is due: it may still list them, and they would then look like lost chunks.
    pub fn deletes_to_confirm(&self) -> Vec<ReplicaRef> {
        if !self.has_reported() {
            return vec![];
        }
        self.actual.deleted.iter().take(MAX_PAGE).copied().collect()
    }

    /// The meta servers have heard that these are gone.
    pub fn confirmed(&mut self, gone: &[ReplicaRef]) {
        for replica in gone {
            self.actual.deleted.remove(replica);
            self.wanted.deletes.remove(replica);
        }
    }

    /// A gateway was closed.
    pub fn closed(&mut self, findings: Findings) {
        if self.actual.closed.len() < MAX_CLOSED {
            self.actual.closed.push(findings);
        }
    }

    /// Whether to collect the findings of shards now. While the meta servers are unreachable, the shards keep them.
    pub fn wants_shard_findings(&self) -> bool {
        self.actual.closed.len() < MAX_FINDINGS
    }

    /// Shards have found bad blocks. None of these findings is dropped, since nothing else would lead to a scrub.
    pub fn add_shard_findings(&mut self, findings: impl IntoIterator<Item = Findings>) {
        self.actual.closed.extend(findings);
    }

    /// The findings for the next heartbeat.
    pub fn findings_to_report(&self) -> Vec<Findings> {
        self.actual.closed.iter().take(MAX_FINDINGS).cloned().collect()
    }

    /// The meta servers have received so many of them. Returns whether that was all.
    pub fn findings_reported(&mut self, count: usize) -> bool {
        self.actual.closed.drain(..count);
        self.actual.closed.is_empty()
    }

    /// What each volume may copy, bytes per second, if so many share the node's limit; `None`: as much as it can.
    pub fn background_rate(&self, volumes: usize) -> Option<u64> {
        self.wanted.background_rate.map(|rate| (rate / volumes.max(1) as u64).max(MIN_RATE))
    }
}
