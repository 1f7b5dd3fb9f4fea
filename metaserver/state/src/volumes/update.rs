//! Changing the labels and the deletion protection of volumes and snapshots, and the other settings of volumes.

use crate::machine::{
    Answer, Change, IDENTITIES, LABEL_WEIGHT, LABELS, MOBILITY, OnSnapshot, OnVolume, Operation, Parent, RELEASE_0_5,
    STORAGE_CHANGES, State, TENANTS, Thing, changed_labels, check_not_point, conflict, invalid, snapshot_thing,
    validate_failover, validate_label_changes,
};
use crate::volumes::create::validate_copies;
use crate::volumes::storage::validate_storage;
use levee_proto::api::{EventKind, MAX_COPIES, Problem, SnapshotInfo, SnapshotState, UpdateVolume, VolumeInfo};

impl Change for OnVolume<UpdateVolume> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = LABELS;

    fn level(&self) -> u32 {
        if self.request.min_copies.is_some() {
            return RELEASE_0_5;
        }
        if self.request.identity.is_some() {
            return IDENTITIES;
        }
        if !self.request.storage().is_empty() {
            return STORAGE_CHANGES;
        }
        if self.request.failover.is_some() {
            return MOBILITY;
        }
        if self.request.protected.is_some() { TENANTS } else { LABELS }
    }

    fn validate(&self) -> Result<(), Problem> {
        validate_storage(self.request.storage())?;
        if let Some(min_copies) = self.request.min_copies {
            validate_copies(&self.name, self.request.copies.unwrap_or(MAX_COPIES), min_copies)?;
        }
        self.request.identity.iter().try_for_each(|identity| identity.check()).map_err(invalid)?;
        validate_failover(self.request.failover.as_deref())?;
        validate_label_changes(&self.request.labels)
    }

    fn weight(&self) -> usize {
        LABEL_WEIGHT * self.request.labels.len()
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let id = state.user_volume_id(&self.name)?;
        let failover = state.new_failover(self.request.failover.as_deref())?;
        let storage = self.request.storage();
        state.check_against_type(&state.tables.volumes[&id], storage)?;
        state.check_own_storage(&state.tables.volumes[&id], storage, self.request.min_copies)?;
        state.check_cold_class(&state.tables.volumes[&id], storage)?;
        let labels = changed_labels(&state.tables.volumes[&id].labels, &self.request.labels)?;
        if let Some(identity) = self.request.identity.as_deref().filter(|wanted| **wanted != state.identity(id)) {
            state.admit(id, Operation::SetIdentity)?;
            if !state.shows_identities() {
                return Err(conflict("some storage daemons cannot show other identifiers: upgrade them first"));
            }
            state.set_identity(id, identity);
            state.tell(EventKind::Volume, &self.name, "has other identifiers now");
        }
        let change = state.update_volume(id, |volume| {
            volume.labels = labels;
            protect(&mut volume.protected, self.request.protected)
        });
        if let Some(text) = change.flatten() {
            state.tell(EventKind::Volume, &self.name, text);
        }
        if let Some(policy) = self.request.failover.as_ref().filter(|_| state.tables.volumes[&id].failover != failover)
        {
            state.update_volume(id, |volume| volume.failover = failover);
            state.tell(EventKind::Volume, &self.name, format!("has the failover policy '{policy}' now"));
        }
        state.set_storage(id, storage, self.request.min_copies);
        state.volume_info(id)
    }
}

impl Change for OnSnapshot<UpdateVolume> {
    type Answer = Vec<SnapshotInfo>;
    const LEVEL: u32 = TENANTS;

    fn validate(&self) -> Result<(), Problem> {
        if self.request.failover.is_some() {
            return Err(invalid("a snapshot has the failover policy of its volume: change it there"));
        }
        if self.request.identity.is_some() {
            return Err(invalid("the identifiers of a snapshot cannot be set"));
        }
        if !self.request.storage().is_empty() || self.request.min_copies.is_some() {
            return Err(invalid("a snapshot has the class and copies of its volume: change them there"));
        }
        validate_label_changes(&self.request.labels)
    }

    fn weight(&self) -> usize {
        LABEL_WEIGHT * self.request.labels.len()
    }

    fn apply(&self, state: &mut State) -> Result<Vec<SnapshotInfo>, Problem> {
        let OnSnapshot { name, request } = self;
        let volume = state.user_volume_id(&name.volume)?;
        let (version, snapshot) = state.snapshot(volume, name)?;
        check_not_point(name, snapshot)?;
        if snapshot.state != SnapshotState::Pending {
            state.check_usable(name, snapshot)?;
        }
        let labels = changed_labels(&snapshot.labels, &request.labels)?;
        let change = state.update_snapshot(Parent { volume, version }, |snapshot| {
            snapshot.labels = labels;
            protect(&mut snapshot.protected, request.protected)
        });
        if let Some(text) = change.flatten() {
            state.tell(EventKind::Snapshot, name.to_string(), text);
        }
        Ok(vec![state.snapshot_named(name)?])
    }

    fn things(&self, _: &Answer, state: &State) -> Vec<Thing> {
        vec![snapshot_thing(&self.name, state)]
    }
}

/// Returns the text of the event, if the protection changes.
fn protect(protected: &mut bool, wanted: Option<bool>) -> Option<&'static str> {
    *protected = wanted.filter(|wanted| wanted != protected)?;
    Some(if *protected { "is protected from deletion" } else { "is no longer protected from deletion" })
}
