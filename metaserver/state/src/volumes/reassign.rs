//! Moving an attachment without the help of its node. The next epoch fences the old gateway.
//!
//! A silent node may be a dead host, or a daemon that restarts under a running guest. So a failover is *provisional*:
//! the attachment remembers its `home`, and goes back there unless somebody claims it first.
//!
//! All attachments of one user form a *tenure*. A user may follow the volume only while its tenure lasts: after that,
//! its caches and its unfinished writes are older than what the next user has written.

use crate::machine::{
    Answer, Change, MOBILITY, Operation, State, Thing, VolumeAttachment, WRITERS, conflict, volume_thing,
};
use levee_proto::api::{AttachmentId, EventKind, Problem, Severity, VolumeInfo};
use levee_proto::{NodeId, VolumeId};
use serde::{Deserialize, Serialize};

/// Gives a volume to a node, unless its attachment has changed since that was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassign {
    pub from: AttachmentId,
    pub tenure: u64,
    pub to: NodeId,
    pub why: Reassignment,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reassignment {
    /// Its node is down.
    Failover,
    /// Its home is up again, and nobody has claimed it.
    Failback,
    /// Its user claims it. Even on the same node it gets a new epoch, which fences the user's broken connections.
    Resume,
    /// Another user claims it.
    Seize,
    /// Another user has connected to it without a claim. It stays where it is, undisturbed.
    Keep,
}

impl Reassign {
    pub fn new(volume: VolumeId, from: &VolumeAttachment, to: NodeId, why: Reassignment) -> Reassign {
        Reassign { from: AttachmentId { volume, attachment: from.id }, tenure: from.tenure(), to, why }
    }
}

impl Change for Reassign {
    type Answer = VolumeInfo;
    const LEVEL: u32 = MOBILITY;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let Reassign { from: AttachmentId { volume: id, attachment }, tenure, to, why } = *self;
        let outdated = || conflict("the volume or its new node has changed meanwhile: try again");
        let volume = state.tables.volumes.get(&id).ok_or_else(outdated)?;
        let old = volume.user().filter(|user| (user.id, user.tenure()) == (attachment, tenure));
        let old = old.ok_or_else(outdated)?.clone();
        let operations: &[Operation] = match why {
            Reassignment::Failover | Reassignment::Failback => &[Operation::Move],
            Reassignment::Resume => &[Operation::Resume],
            // The source of a pending migration has died, which ends it.
            Reassignment::Seize => &[Operation::Seize],
            Reassignment::Keep => &[Operation::Move, Operation::Seize],
        };
        operations.iter().try_for_each(|operation| state.admit(id, *operation))?;
        let is_allowed = match why {
            Reassignment::Failover => state.failover_of(volume).is_some_and(|policy| state.may_take_over(to, policy)),
            Reassignment::Failback => old.home == Some(to) && state.node(to).is_some_and(|node| !node.removed),
            Reassignment::Resume | Reassignment::Seize => to == old.node || state.takes_volumes(to),
            Reassignment::Keep => to == old.node && old.home.is_some() && volume.suspended.is_none(),
        };
        if !is_allowed {
            return Err(outdated());
        }
        let (name, tenure) = (volume.name.clone(), Some(tenure));
        if why != Reassignment::Keep {
            state.set_attachment(id, to, false);
        }
        // Copies do not follow a volume that may still fail back.
        if to != old.home.unwrap_or(old.node) && why != Reassignment::Failover {
            state.begin_local_pass(id, to);
        }
        match why {
            Reassignment::Failover => state.set_tenure(id, tenure, old.home.or(Some(old.node))),
            Reassignment::Failback | Reassignment::Resume => state.set_tenure(id, tenure, None),
            Reassignment::Keep => state.begin_tenure_in_place(id, &old),
            Reassignment::Seize => {
                state.update_volume(id, |volume| volume.seizures = Some(volume.seizures.unwrap_or(0).wrapping_add(1)));
            }
        }
        let is_resumed = old.resumed || why == Reassignment::Resume;
        state.update_attachment(id, |new| new.resumed = new.continues.is_some() && is_resumed);
        let severity = if why == Reassignment::Failover { Severity::Warning } else { Severity::Info };
        state.note(EventKind::Volume, severity, name, why.text(&state.node_name(old.node), &state.node_name(to)));
        state.volume_info(id)
    }

    fn things(&self, _: &Answer, state: &State) -> Vec<Thing> {
        state.volume(self.from.volume).map(|volume| volume_thing(&volume.name, state)).into_iter().collect()
    }
}

impl State {
    /// Gives an attachment to a new user. Unless its socket is private, its gateway stays open and the path stays.
    fn begin_tenure_in_place(&mut self, id: VolumeId, old: &VolumeAttachment) {
        if self.tables.volumes[&id].has_private_socket() {
            return self.set_attachment(id, old.node, false);
        }
        self.set_tenure(id, None, None);
        // Members of an earlier release must compute the same state.
        if self.level() < WRITERS {
            return;
        }
        if self.tables.volumes[&id].second_socket == Some(old.tenure()) {
            self.update_volume(id, |volume| volume.second_socket = Some(old.id));
        }
        self.update_attachment(id, |attachment| attachment.former_tenure = Some(old.tenure()));
        self.touch(old.node);
    }
}

impl Reassignment {
    fn text(self, from: &str, to: &str) -> String {
        match self {
            Reassignment::Failover => format!("failed over from node '{from}', which is down, to node '{to}'"),
            Reassignment::Failback => format!("returned to node '{to}', since nobody has used it on node '{from}'"),
            Reassignment::Resume => format!("was resumed by its user on node '{to}'"),
            Reassignment::Seize => format!("was attached to node '{to}'; its former user is fenced"),
            Reassignment::Keep => format!("stays on node '{to}', where it has a new user"),
        }
    }
}
