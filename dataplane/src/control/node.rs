//! What every part of the control thread works with: who this daemon is, and how it reaches the others.

use super::assignments::Assignments;
use super::cores::Cores;
use super::members::Members;
use super::meta::MetaClient;
use crate::args::RunArgs;
use crate::core::Command;
use levee_core::control::Controller;
use levee_proto::{DiskId, NodeId, VolumeId};
use levee_trust::Keyring;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The node that this process is.
pub struct Node {
    pub args: RunArgs,
    /// Of this process.
    pub incarnation: Uuid,
    pub meta: MetaClient,
    pub cores: Cores,
    pub assignments: RefCell<Assignments>,
    /// Decides what is done about the meta servers' intent.
    pub controller: RefCell<Controller>,
    joined: RefCell<Option<Joined>>,
}

/// What the cluster has said when it took the node.
#[derive(Clone)]
pub struct Joined {
    pub cluster: Uuid,
    pub node: NodeId,
    /// By position.
    pub disks: BTreeMap<usize, JoinedDisk>,
}

/// A disk of this node.
#[derive(Clone)]
pub struct JoinedDisk {
    pub id: DiskId,
    /// Why it could not be used when the daemon started, if so.
    pub missing: Option<String>,
    /// It serves nothing yet: see [`super::registration`].
    pub is_opening: bool,
}

impl Node {
    pub fn new(args: RunArgs, cores: Cores, keyring: Keyring) -> Node {
        Node {
            meta: MetaClient::new(Members::load(&args.meta, &args.dir), keyring),
            args,
            incarnation: Uuid::new_v4(),
            assignments: RefCell::new(Assignments::new(cores.len())),
            cores,
            controller: RefCell::default(),
            joined: RefCell::default(),
        }
    }

    /// Sends a command to a volume's core. If the volume has none, the command and its reply channel are dropped.
    pub async fn send_to_volume(&self, volume: VolumeId, command: Command) {
        let core = self.assignments.borrow().core_of(volume);
        if let Some(core) = core {
            self.cores.send(core, command).await;
        }
    }

    /// `None`: the cluster has not taken the node yet.
    pub fn joined(&self) -> Option<Joined> {
        self.joined.borrow().clone()
    }

    pub fn set_joined(&self, joined: Joined) {
        *self.joined.borrow_mut() = Some(joined);
    }

    /// The node's id. Only to be asked for once the node has joined.
    pub fn id(&self) -> NodeId {
        self.joined.borrow().as_ref().expect("only used once joined").node
    }

    /// The disk at this position is not the node's any more.
    pub fn forget_disk(&self, position: usize) {
        if let Some(joined) = &mut *self.joined.borrow_mut() {
            joined.disks.remove(&position);
        }
    }
}

impl Joined {
    /// The ids of the disks that are not being opened, by position.
    pub fn ids(&self) -> BTreeMap<usize, DiskId> {
        self.disks.iter().filter(|(_, disk)| !disk.is_opening).map(|(position, disk)| (*position, disk.id)).collect()
    }

    pub fn opening(&self) -> BTreeSet<DiskId> {
        self.disks.values().filter(|disk| disk.is_opening).map(|disk| disk.id).collect()
    }
}
