//! What a command is.

use crate::machine::answers::Answer;
use crate::machine::level::OVERCOMMIT;
use crate::machine::records::keys::Key;
use crate::machine::refusals::unavailable;
use crate::machine::state::State;
use levee_proto::api::{ChangeKind, Problem, SnapshotName, ThingKind};
use levee_proto::{DiskId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// One kind of command: all that there is to know of it. It stands in the file of its subject, and in the list of
/// `commands.rs`.
pub trait Change {
    /// What is answered if it takes effect.
    type Answer: Into<Answer> + TryFrom<Answer>;
    /// The level that it came with.
    const LEVEL: u32;
    /// Whether an idempotency key goes with it. What gateways and the leader itself propose may be proposed again as it
    /// is.
    const TAKES_KEY: bool = !Self::BY_GATEWAY;
    /// Whether the gateway of its [`volume`](Change::volume) gives it.
    const BY_GATEWAY: bool = false;
    /// Whether it changes what is told of the cluster as a whole.
    const OF_CLUSTER: bool = false;

    /// Refuses what is wrong whatever the state: sizes, counts, names. The state machine checks it too; checking before
    /// the proposal keeps nonsense out of the log.
    fn validate(&self) -> Result<(), Problem> {
        Ok(())
    }

    /// [`validate`](Change::validate) by the rules of a level. A log must replay as it was applied, so a rule that has
    /// become stricter does not hold at earlier levels.
    fn validate_at(&self, _level: u32) -> Result<(), Problem> {
        self.validate()
    }

    /// About how many bytes the command takes in the log beyond those that every command takes.
    fn weight(&self) -> usize {
        0
    }

    /// The level that the command, or something within it, needs.
    fn level(&self) -> u32 {
        Self::LEVEL
    }

    fn takes_key(&self) -> bool {
        Self::TAKES_KEY
    }

    /// The idempotency key that it brings along.
    fn key(&self) -> Option<&Key> {
        None
    }

    /// The volume that it changes, if that is all that it changes. A command that returns the volume need not name it.
    fn volume(&self) -> Option<&str> {
        None
    }

    /// The volume whose gateway gives the command; none if it is no gateway's.
    fn called_for(&self) -> Option<&str> {
        self.volume().filter(|_| Self::BY_GATEWAY)
    }

    /// Refuses a command that some member may not know, where all know `level`.
    fn check_level(&self, level: u32) -> Result<(), Problem> {
        let needed = self.level();
        if needed <= level {
            return Ok(());
        }
        Err(unavailable(format!(
            "this needs level {needed} and the meta servers are at level {level}: upgrade those that are older \
             (`levee meta list` shows them), then try again"
        )))
    }

    /// Carries it out; called by [`State::apply`] alone, which checks it first. A refusal leaves the state as it was.
    fn apply(&self, state: &mut State) -> Result<Self::Answer, Problem>;

    /// What it has changed, for those who follow changes. `state` is how it is after the command, or later in the same
    /// entry of the log.
    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        if Self::OF_CLUSTER {
            return one_changed(ThingKind::Cluster, "");
        }
        let returned = if let Answer::Volume(volume) = answer { Some(volume.name.as_str()) } else { None };
        self.volume().or(returned).map(|name| volume_thing(name, state)).into_iter().collect()
    }
}

/// Something that a command changed, and how.
pub type Thing = (ThingKind, String, ChangeKind);

pub(crate) fn one_changed(kind: ThingKind, name: impl ToString) -> Vec<Thing> {
    vec![(kind, name.to_string(), ChangeKind::Changed)]
}

pub(crate) fn volume_thing(name: &str, state: &State) -> Thing {
    thing(ThingKind::Volume, name, state.volume_named(name).is_ok())
}

pub(crate) fn snapshot_thing(name: &SnapshotName, state: &State) -> Thing {
    thing(ThingKind::Snapshot, &name.to_string(), state.snapshot_named(name).is_ok())
}

fn thing(kind: ThingKind, name: &str, is_there: bool) -> Thing {
    (kind, name.into(), if is_there { ChangeKind::Changed } else { ChangeKind::Deleted })
}

/// A request about a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnVolume<R> {
    pub name: String,
    pub request: R,
}

/// A request about a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnSnapshot<R> {
    pub name: SnapshotName,
    pub request: R,
}

/// A request about a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnNode<R> {
    pub node: NodeId,
    pub request: R,
}

/// A gateway's request that needs places for copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placing<R> {
    pub name: String,
    pub request: R,
    /// The nodes on which copies may be placed: those that the proposer does not know to be down.
    pub alive: BTreeSet<NodeId>,
    /// Disks that are so full, by what they report, that nothing is put on them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub full: BTreeSet<DiskId>,
    /// Without it, each copy needs room for a whole chunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub space: Option<FreeSpace>,
}

/// What the proposer knows of the disks' free bytes. It is part of the command, so all members place copies alike.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreeSpace {
    /// The total number of copies that a disk's free bytes allow. Disks that are far from this limit are left out.
    pub limits: Vec<(DiskId, u64)>,
    /// Disks above the warning level, which are chosen last.
    pub filling: BTreeSet<DiskId>,
}

impl<R> Placing<R> {
    /// A request without knowledge of the disks' free space.
    pub fn new(name: impl Into<String>, request: R, alive: BTreeSet<NodeId>) -> Placing<R> {
        Placing { name: name.into(), request, alive, full: BTreeSet::new(), space: None }
    }

    /// Older members know of no full disks, and of no overcommit.
    pub(crate) fn needed_level(&self) -> u32 {
        if self.space.is_some() {
            return OVERCOMMIT;
        }
        if self.full.is_empty() { 1 } else { 2 }
    }

    /// What the lists of nodes and disks take in the log.
    pub(crate) fn lists_weight(&self) -> usize {
        let space = self.space.as_ref().map_or(0, |space| space.limits.len() * 16 + space.filling.len() * 6);
        (self.alive.len() + self.full.len()) * 6 + space
    }
}
