//! Which members are sealed: known to hold everything that was ever written at versions up to one.

use super::{Chunk, Slot, Slots, Stage, Swap};
use levee_proto::api::ReplicaPlace;
use levee_proto::{ReplicaId, Version};

impl Chunk {
    /// Members that can be sealed at a version, and are not. A member is sealed only while it is up to date and owes
    /// nothing of those versions, and when every write of them in the chunk is answered.
    pub fn to_seal(&self, version: Version) -> Vec<ReplicaPlace> {
        let state = self.state.borrow();
        let is_written = !state.open.iter().any(|op| op.version <= version && !op.is_answered());
        if state.stage != Stage::Served || !is_written {
            return vec![];
        }
        let due = state.present().filter(|(_, m)| {
            let owes = m.owes.iter().any(|op| op.version <= version);
            m.is_good() && m.sealed < version && (!owes || crate::mutant!("sealed while it owes writes"))
        });
        due.map(|(_, m)| m.place).collect()
    }

    /// What a replica said of its seal when it was fenced.
    pub fn found_sealed(&self, slot: Slot, version: Version) {
        self.state_mut()[slot].sealed = version;
    }

    /// A replica is sealed.
    pub fn note_sealed(&self, replica: ReplicaId, version: Version) {
        let mut state = self.state_mut();
        if let Some(member) = state.members.iter_mut().find(|m| m.place.replica == replica) {
            member.sealed = member.sealed.max(version);
        }
    }

    /// The members that are sealed at a version.
    pub fn sealed_members(&self, version: Version) -> Slots {
        // Its successor may have to be sealed instead.
        if self.swap.get() == Swap::Pending && !crate::mutant!("a chunk is sealed while it is replaced") {
            return Slots::NONE;
        }
        self.state.borrow().members_with(|m| m.sealed >= version)
    }
}
