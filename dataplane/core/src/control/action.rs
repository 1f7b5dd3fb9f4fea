//! What is to be done, and what may have become of it.

use crate::gateway::{self, Cluster, Gateway};
use crate::ports::Runtime;
use levee_proto::api::{
    AttachIntent, DiskState, Moves, OpenVolume, OpenedVolume, PeerInfo, Relocated, StandbyIntent, VolumeEra,
};
use levee_proto::{DiskId, Epoch, NodeId, VolumeId};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// Something that the daemon has to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Register the node, its process and its disks with the meta servers again.
    Register,
    /// Tell every core where the other nodes are.
    SetPeers(Vec<PeerInfo>),
    /// Tell every core which volumes are not in their first era.
    SetEras(Vec<VolumeEra>),
    /// Tell every gateway, also those that are opened later, which replicas have to be moved.
    SetLeaving(Leaving),
    /// Stop serving a volume: answer what is in flight, and end its gateway. Also ends a standby.
    Close(VolumeId),
    /// Report to the meta servers what the disks hold, for this generation of their state.
    ReportInventory { generation: u64 },
    /// Have the meta servers give a new epoch for a volume, and serve it.
    Open(Open),
    /// Listen at the socket of a migrating volume without serving it. A later [`Action::Open`] keeps the socket.
    StandBy(StandbyIntent),
    /// Fetch the versions of a volume that is served, and pass them on to its gateway.
    FollowVersions(AttachIntent),
}

/// What has become of an action. One that does not fit the action counts as [`Outcome::Failed`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was carried out. Of an action that is not named below.
    Done,
    /// It was not, or nobody knows. It is tried again.
    Failed,
    /// Of [`Action::Open`]: a gateway serves the volume.
    Serving(Serving),
    /// Of [`Action::Open`]: none does.
    NotServed(NotServed),
    /// Of [`Action::FollowVersions`]: the gateway was told the versions with this number.
    Following { versions: u64 },
}

/// A volume that is to be opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Open {
    pub want: AttachIntent,
    /// The epoch of this process' last gateway of the volume, if that has stopped by itself: replicas have refused it.
    pub fenced: Option<Epoch>,
}

/// For which attachment, and at which epoch, a volume is served. Only [`Open::accept`] makes one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Serving {
    pub(super) attachment: u64,
    pub(super) epoch: Epoch,
    /// Number of the versions that the gateway knows.
    pub(super) versions: u64,
    /// The gateway has ended by itself.
    pub(super) stopped: bool,
}

/// Why a volume that should be served is not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotServed {
    /// The epoch that the meta servers gave, if they did: what failed after that is the daemon's fault.
    pub epoch: Option<Epoch>,
    /// For a person.
    pub why: String,
}

impl Open {
    /// What the meta servers are asked for.
    pub fn request(&self, node: NodeId, incarnation: Uuid) -> OpenVolume {
        OpenVolume { node, incarnation, attachment: self.want.attachment, fenced: self.fenced }
    }

    /// Whether a gateway may serve the volume as the meta servers have opened it.
    pub fn accept(&self, opened: &OpenedVolume) -> Result<Serving, NotServed> {
        let OpenedVolume { id, epoch, .. } = *opened;
        let refuse = |epoch, why| Err(NotServed { epoch, why });
        if id != self.want.volume {
            return refuse(
                Some(epoch),
                format!("the meta server has opened volume {id} instead of {}", self.want.volume),
            );
        }
        if self.fenced.is_some_and(|before| epoch <= before) {
            // Another gateway of the same epoch would use its sequence numbers again.
            return refuse(None, format!("epoch {epoch} was given to a gateway of this process already"));
        }
        if let Err(why) = gateway::check(opened) {
            return refuse(Some(epoch), format!("the meta server's description is refused: {why}"));
        }
        let is_repair_only = self.want.repair && !opened.versions.flatten;
        if let Some(encryption) = opened.encryption.as_ref().filter(|e| !e.has_keys() && !is_repair_only) {
            let why = encryption.problem.as_deref().unwrap_or("the meta server has not sent its keys");
            return refuse(Some(epoch), why.into());
        }
        let (attachment, versions) = (self.want.attachment, opened.versions.number);
        Ok(Serving { attachment, epoch, versions, stopped: false })
    }
}

/// Replicas that have to be moved, of all volumes, and those of ancestors that have moved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leaving {
    /// All that are on these disks.
    pub disks: BTreeMap<DiskId, DiskState>,
    /// Single ones.
    pub replicas: BTreeMap<VolumeId, Moves>,
    pub relocated: Arc<Relocated>,
}

impl Leaving {
    /// Tells a volume's gateway what concerns it.
    pub fn tell<R: Runtime, C: Cluster>(&self, volume: VolumeId, gateway: &Gateway<R, C>) {
        gateway.evacuate(self.disks.clone());
        gateway.move_replicas(self.replicas.get(&volume).cloned().unwrap_or_default());
        gateway.relocate(&self.relocated);
    }
}
