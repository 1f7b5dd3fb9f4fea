//! What each node should do.

use crate::limits::MAX_DELETES;
use crate::machine::{Change, Disk, State};
use levee_probe::mutant;
use levee_proto::NodeId;
use levee_proto::api::{AttachIntent, EvacuateDisk, Intent, PeerDisk, PeerInfo, Problem, ReplicaRef, StateMark};
use serde::{Deserialize, Serialize};
use std::hash::{DefaultHasher, Hash, Hasher};

/// What each node may spend on background work, bytes per second; none: no limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetBackgroundRate {
    pub rate: Option<u64>,
}

impl Change for SetBackgroundRate {
    type Answer = ();
    const LEVEL: u32 = 1;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        if state.tables.background_rate != self.rate {
            state.tables.background_rate = self.rate;
            state.touch_all();
        }
        Ok(())
    }
}

impl State {
    /// What each node may spend on background work, bytes per second.
    pub fn background_rate(&self) -> Option<u64> {
        self.tables.background_rate
    }

    /// The number of the node's intent; none if there is no such node.
    pub fn intent_revision(&self, node: NodeId) -> Option<u64> {
        self.tables.nodes.get(&node).map(|n| n.revision)
    }

    /// What the node should do; none if there is no such node. `known_peers`: the [`Intent::peers_mark`] of the peers
    /// that it has, which are not named again; 0: it has none.
    pub fn intent(&self, node: NodeId, known_peers: u64) -> Option<Intent> {
        let revision = self.intent_revision(node)?;
        let peers_mark = self.peers_mark();
        Some(Intent {
            revision,
            attach: self.attach_intents(node),
            standby: self.standby_intents(node),
            peers: (peers_mark != known_peers).then(|| self.peers()),
            peers_mark,
            features: self.tables.features.clone(),
            deletes: self.deletes(node),
            evacuate: self
                .index
                .evacuate
                .iter()
                .map(|(disk, state)| EvacuateDisk { disk: *disk, state: *state })
                .collect(),
            background_rate: self.tables.background_rate,
            moves: self.move_intents(node),
            relocated: self.relocated_for(node),
            eras: self.eras(),
            // How much of the log it comes of, whoever applies the log knows.
            state: StateMark { generation: self.generation(), applied: 0 },
        })
    }

    fn attach_intents(&self, node: NodeId) -> Vec<AttachIntent> {
        let volumes = self.index.attached.get(&node).into_iter().flatten();
        volumes
            .filter_map(|id| {
                let volume = self.tables.volumes.get(id)?;
                let attachment = volume.attachment.as_ref()?;
                let versions = volume.history().number;
                let (tenure, borrowed) =
                    (volume.tenure(attachment.tenure()), volume.is_borrowed() && !attachment.repair);
                let (attachment, repair) = (attachment.id, attachment.repair);
                Some(AttachIntent {
                    volume: *id,
                    name: volume.name.clone(),
                    attachment,
                    repair,
                    versions,
                    tenure,
                    borrowed,
                    // A replicator looks up the path for each connection, so it need not wait for the feature.
                    private_socket: volume.has_private_socket()
                        || volume.is_receiving() && !mutant!("a standby has its usual socket"),
                })
            })
            .collect()
    }

    /// Hashes what the peers are made of. Members may differ in how: then the peers are told once more.
    fn peers_mark(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for (id, node) in &self.tables.nodes {
            (id, &node.name, &node.cores).hash(&mut hasher);
            let shards = |disk| self.tables.disks.get(disk).map(|disk| disk.shards);
            node.disks.iter().for_each(|disk| (disk, shards(disk)).hash(&mut hasher));
        }
        hasher.finish().max(1)
    }

    fn peers(&self) -> Vec<PeerInfo> {
        let disks = |ids: &std::collections::BTreeSet<_>| {
            let known = ids.iter().filter_map(|id| Some((id, self.tables.disks.get(id)?)));
            known.map(|(id, disk)| PeerDisk { disk: *id, shards: disk.shards }).collect()
        };
        let nodes = self.tables.nodes.iter();
        nodes
            .map(|(id, n)| PeerInfo { node: *id, name: n.name.clone(), cores: n.cores.clone(), disks: disks(&n.disks) })
            .collect()
    }

    /// The first page: confirming it brings the next one. Dead disks may never confirm theirs: they come
    /// last, and share what room is left, so that they keep up nobody, nor each other.
    fn deletes(&self, node: NodeId) -> Vec<ReplicaRef> {
        let Some(node) = self.tables.nodes.get(&node) else { return Vec::new() };
        let disks =
            node.disks.iter().filter_map(|id| self.tables.disks.get(id)).filter(|d| d.deletes.len() > d.retired.len());
        let (dead, working): (Vec<&Disk>, Vec<&Disk>) = disks.partition(|d| d.death.is_some());
        let kept = self.kept_for_clones();
        let is_due = |replica: &ReplicaRef| !kept.contains(&replica.replica);
        let mut page: Vec<_> = working.iter().flat_map(|d| d.due_deletes()).filter(is_due).take(MAX_DELETES).collect();
        let share = (MAX_DELETES - page.len()) / dead.len().max(1);
        page.extend(dead.iter().flat_map(|d| d.due_deletes().filter(is_due).take(share)));
        page
    }
}
