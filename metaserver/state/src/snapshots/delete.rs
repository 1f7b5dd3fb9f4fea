//! Snapshots that go away: deleted by users, abandoned with their group, or not needed by clones any more. When one is
//! really gone the gateway drops what only it saw.

use crate::machine::{Answer, Change, Parent, Snapshot, State, Thing, check_not_point, conflict, snapshot_thing};
use levee_proto::api::{EventKind, Problem, SnapshotInfo, SnapshotName, SnapshotState};
use levee_proto::{Version, VolumeId};
use serde::{Deserialize, Serialize};

/// Answers with the snapshot as it was, or, if clones keep it, as it is now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteSnapshot(pub SnapshotName);

impl Change for DeleteSnapshot {
    type Answer = Vec<SnapshotInfo>;
    const LEVEL: u32 = 1;

    fn apply(&self, state: &mut State) -> Result<Vec<SnapshotInfo>, Problem> {
        let DeleteSnapshot(name) = self;
        let id = state.user_volume_id(&name.volume)?;
        let (version, snapshot) = state.snapshot(id, name)?;
        check_not_point(name, snapshot)?;
        state.check_not_in_point(id, version, name)?;
        if snapshot.protected {
            return Err(conflict(format!(
                "snapshot {name} is protected, so it cannot be deleted: run `levee snapshot unprotect {name}` first"
            )));
        }
        state.check_unread(name, snapshot)?;
        if snapshot.children > 0 {
            state.update_snapshot(Parent { volume: id, version }, |snapshot| snapshot.state = SnapshotState::Deleting);
            state.tell(EventKind::Snapshot, name.to_string(), "was deleted; its data stays until no clone needs it");
            return Ok(state.find_snapshot(id, &name.snapshot).into_iter().collect());
        }
        let was = state.find_snapshot(id, &name.snapshot);
        state.drop_snapshot(id, version);
        state.tell(EventKind::Snapshot, name.to_string(), "was deleted");
        Ok(was.into_iter().collect())
    }

    fn things(&self, _: &Answer, state: &State) -> Vec<Thing> {
        vec![snapshot_thing(&self.0, state)]
    }
}

impl State {
    /// Whether a snapshot may be deleted as far as readers are concerned.
    pub(crate) fn check_unread(&self, name: &SnapshotName, snapshot: &Snapshot) -> Result<(), Problem> {
        let reader = snapshot.reader.and_then(|reader| self.tables.volumes.get(&reader)?.user());
        match reader {
            None => Ok(()),
            Some(user) => Err(conflict(format!(
                "snapshot {name} is attached to node '{}': detach it first, with `levee volume detach {name}`",
                self.node_name(user.node)
            ))),
        }
    }

    /// Nothing needs it any more.
    pub(crate) fn drop_snapshot(&mut self, id: VolumeId, version: Version) {
        self.drop_mirrors(Parent { volume: id, version });
        self.update_volume(id, |volume| volume.history_mut().snapshots.remove(&version));
        self.leave_group(id, version);
        self.prune_due(id);
    }

    /// All its snapshots go away.
    pub(crate) fn give_up_group(&mut self, number: u64) {
        for (id, member) in self.end_group(number) {
            self.drop_snapshot(id, member.version);
        }
    }

    /// A clone is gone, or has become independent; and so on upwards.
    pub(crate) fn leave_parent(&mut self, parent: Option<Parent>) {
        let mut next = parent;
        while let Some(parent) = next.take() {
            let Some(is_over) = self.update_snapshot(parent, |snapshot| {
                snapshot.children -= 1;
                snapshot.children == 0 && snapshot.state == SnapshotState::Deleting
            }) else {
                return;
            };
            self.adjust_mirrors(parent);
            if !is_over {
                return;
            }
            self.drop_snapshot(parent.volume, parent.version);
            let history = self.tables.volumes[&parent.volume].history();
            if history.deleted && history.snapshots.is_empty() {
                next = self.remove_volume(parent.volume);
            }
        }
    }
}
