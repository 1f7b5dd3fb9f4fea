//! What gateways report of versions. Each does under its epoch: a deposed one changes nothing any more.

use crate::limits::MAX_SNAPSHOTS;
use crate::machine::{Answer, Change, OnVolume, Stage, State, Thing, invalid};
use levee_proto::VolumeId;
use levee_proto::api::{ChangeKind, Moved, Problem, Pruned, Sealed, ThingKind, VolumeVersions};

/// The volume is written beyond the version that a group of snapshots freezes, or its gateway could not wait for the
/// others.
impl Change for OnVolume<Moved> {
    type Answer = VolumeVersions;
    const LEVEL: u32 = 1;
    const BY_GATEWAY: bool = true;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeVersions, Problem> {
        let OnVolume { name, request } = self;
        let (id, _) = state.gateway_volume(name, request.epoch)?;
        let Some((number, member)) = state.member(id).filter(|(_, m)| m.version == request.version) else {
            return Ok(state.versions(id));
        };
        if !request.held {
            state.give_up_group(number);
        } else if member.stage == Stage::Asked {
            (member.stage, member.epoch) = (Stage::Moved, Some(request.epoch));
            if state.has_moved(number) {
                state.group_moved(number);
            }
        }
        Ok(state.versions(id))
    }

    fn things(&self, _: &Answer, state: &State) -> Vec<Thing> {
        snapshots_of(&self.name, state)
    }
}

/// Enough replicas hold all up to a version.
impl Change for OnVolume<Sealed> {
    type Answer = VolumeVersions;
    const LEVEL: u32 = 1;
    const BY_GATEWAY: bool = true;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeVersions, Problem> {
        let OnVolume { name, request } = self;
        let (id, volume) = state.gateway_volume(name, request.epoch)?;
        if request.version >= volume.version {
            return Err(invalid(format!(
                "version {} of volume '{}' cannot be sealed: it is written at {}",
                request.version, volume.name, volume.version
            )));
        }
        if request.version > volume.history().sealed {
            state.update_volume(id, |volume| volume.history_mut().seal(request.version));
            state.versions_moved(id);
            state.group_sealed(id, request);
        }
        Ok(state.versions(id))
    }

    fn things(&self, _: &Answer, state: &State) -> Vec<Thing> {
        snapshots_of(&self.name, state)
    }
}

/// What nobody sees is dropped. A report about what was dropped before the newest reason to drop something is too
/// early.
impl Change for OnVolume<Pruned> {
    type Answer = VolumeVersions;
    const LEVEL: u32 = 1;
    const BY_GATEWAY: bool = true;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeVersions, Problem> {
        let OnVolume { name, request } = self;
        let (id, volume) = state.gateway_volume(name, request.epoch)?;
        if volume.history().prune.is_some_and(|due| due <= request.number) {
            state.update_volume(id, |volume| volume.history_mut().prune = None);
            state.versions_moved(id);
        }
        Ok(state.versions(id))
    }

    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        Vec::new()
    }
}

/// All of the volume's: which of them a gateway's report completed is not in the answer.
fn snapshots_of(name: &str, state: &State) -> Vec<Thing> {
    let all = state.snapshots_after(Some(name), Default::default(), MAX_SNAPSHOTS).unwrap_or_default().into_iter();
    all.map(|(_, s)| (ThingKind::Snapshot, format!("{name}@{}", s.name), ChangeKind::Changed)).collect()
}

impl State {
    /// From the gateway, which has held back answers until it was told not to.
    pub(crate) fn group_sealed(&mut self, id: VolumeId, request: &Sealed) {
        let Some((number, member)) = self.member(id).filter(|(_, m)| m.version <= request.version) else { return };
        let in_order = member.stage == Stage::Moved && member.epoch == Some(request.epoch);
        if in_order {
            member.stage = Stage::Sealed;
        }
        if in_order && self.has_moved(number) { self.advance_group(number) } else { self.give_up_group(number) }
    }

    /// A new gateway does not know what the last one has answered.
    pub(crate) fn group_reopened(&mut self, id: VolumeId) {
        if let Some((number, _)) = self.member(id).filter(|(_, m)| m.epoch.is_some()) {
            self.give_up_group(number);
        }
    }
}
