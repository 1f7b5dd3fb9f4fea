//! What each gateway may ask of other daemons. It follows from the attachments, and is not stored.

use crate::machine::{State, Volume};
use levee_proto::api::{Attachments, Grant, Roster};
use levee_proto::{ChunkId, NodeId, ReplicaId, Version, VolumeId};

impl State {
    /// None unless this node has opened the volume.
    pub fn grant(&self, node: NodeId, id: VolumeId) -> Option<Grant> {
        let volume = self.tables.volumes.get(&id)?;
        let attachment = volume.attachment.as_ref().filter(|a| a.node == node && a.opened_by.is_some())?.id;
        let last = (ChunkId(self.tables.last.chunk), ReplicaId(self.tables.last.replica));
        Some(Grant {
            last,
            node,
            volume: id,
            attachment,
            era: self.era(id),
            epoch: volume.epoch,
            reads: self.reads(volume),
        })
    }

    fn reads<'a>(&'a self, mut volume: &'a Volume) -> Vec<(VolumeId, Version)> {
        let mut reads = Vec::new();
        while let Some(parent) = volume.parent
            && let Some(ancestor) = self.tables.volumes.get(&parent.volume)
        {
            reads.push((parent.volume, parent.version));
            let snapshot = ancestor.history().snapshots.get(&parent.version);
            // A mirror holds nothing but this snapshot.
            reads.extend(snapshot.iter().flat_map(|snapshot| &snapshot.mirrors).map(|mirror| (*mirror, Version::MAX)));
            volume = ancestor;
        }
        reads
    }

    /// Whether the node serves the volume, or a clone that reads it.
    pub fn needs_map(&self, node: NodeId, id: VolumeId) -> bool {
        let reads = |served| self.reads(&self.tables.volumes[served]).iter().any(|(read, _)| *read == id);
        self.attached_volumes(node).any(|served| served == id || reads(served))
    }

    /// The [`Roster::mark`]: the version of the trust settings plus the number of attachments that have ended.
    pub fn roster_mark(&self) -> u64 {
        let Some(security) = &self.tables.security else { return 0 };
        let live: usize = self.index.attached.values().map(|volumes| volumes.len()).sum();
        security.trust.version.wrapping_add(self.tables.last.attachment).wrapping_sub(live as u64)
    }

    pub fn roster(&self) -> Roster {
        let Some(security) = &self.tables.security else { return Roster::default() };
        let attachments = self.attachments().filter_map(|(_, id)| self.tables.volumes.get(&id)?.attachment.as_ref());
        let mut live: Vec<u64> = attachments.map(|attachment| attachment.id).collect();
        live.sort_unstable();
        let attachments = Attachments { last: self.tables.last.attachment, live };
        Roster { mark: self.roster_mark(), trust: Some(security.trust.clone()), attachments }
    }
}
