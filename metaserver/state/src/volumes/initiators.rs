//! Which iSCSI initiators may use a volume. By default none may, and more than one only if the volume is shared.
//!
//! A volume with initiators has no other user of its socket, and its content changes only through a target.
//!
//! The record belongs to the volume alone: snapshots, clones and standbys inherit neither access nor reservations.

use crate::limits::MAX_INITIATOR_WEIGHT;
use crate::machine::{Change, ISCSI, IscsiAccess, OnVolume, Operation, State, conflict, invalid};
use levee_probe::mutant;
use levee_proto::VolumeId;
use levee_proto::api::{
    AllowInitiator, ChapSecret, EventKind, InitiatorAccess, MAX_INITIATORS, Problem, Reservations, SetSharing,
    VolumeInfo, initiator_name,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Allow {
    pub initiator: String,
    pub settings: AllowInitiator,
    /// For a new initiator whose settings have no secret.
    pub random: ChapSecret,
    /// An operator confirms the initiator after a recovery. Drivers do not: they know nothing of preemptions.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub confirms: bool,
}

impl Change for OnVolume<Allow> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = ISCSI;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        let Allow { initiator, settings, random, .. } = &self.request;
        validate_initiator(initiator)?;
        settings.secret.iter().chain([random]).try_for_each(ChapSecret::check).map_err(invalid)
    }

    fn weight(&self) -> usize {
        MAX_INITIATOR_WEIGHT
    }

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let (name, Allow { initiator, settings, random, confirms }) = (&self.name, &self.request);
        let (id, mut access) = state.access_of(name)?;
        let found = access.initiators.binary_search_by(|one| one.name.cmp(initiator));
        if let Err(place) = found {
            check_room(name, &access)?;
            state.admit(id, Operation::AllowInitiator)?;
            state.check_wwid_is_unused(id)?;
            let new = InitiatorAccess { name: initiator.clone(), secret: random.clone(), by_name: false };
            access.initiators.insert(place, new);
        }
        let entry = &mut access.initiators[found.unwrap_or_else(|place| place)];
        let by_name = settings.by_name.unwrap_or(entry.by_name);
        let is_registered = access.reservations.registrations.iter().any(|one| one.initiator == *initiator);
        if found.is_ok() && by_name != entry.by_name && is_registered {
            return Err(conflict(format!("{initiator} would lose its reservation key: unregister that first")));
        }
        entry.by_name = by_name;
        if let Some(secret) = &settings.secret {
            entry.secret = secret.clone();
        }
        let confirms = *confirms || mutant!("a driver confirms its initiator");
        let is_confirmation = access.unconfirmed.extract_if(.., |other| confirms && other == initiator).count() > 0;
        if found.is_err() || is_confirmation {
            state.tell(EventKind::Volume, name, format!("may be used by {initiator}"));
        }
        state.store_access(id, access)
    }
}

fn check_room(name: &str, access: &IscsiAccess) -> Result<(), Problem> {
    match access.initiators.as_slice() {
        [first, ..] if !access.shared => Err(conflict(format!(
            "volume '{name}' belongs to {}: remove that with `levee volume disallow {name} --all`, or, for clustered \
             software only, run `levee volume share {name}`",
            first.name
        ))),
        all if all.len() >= MAX_INITIATORS => Err(conflict(format!(
            "volume '{name}' has {MAX_INITIATORS} initiators, which is the limit: `levee volume show {name}` lists them"
        ))),
        _ => Ok(()),
    }
}

fn validate_initiator(name: &str) -> Result<(), Problem> {
    let is_normal = initiator_name(name).map_err(invalid)? == name;
    if is_normal { Ok(()) } else { Err(invalid("an initiator's name is stored in lower case")) }
}

/// Removes an initiator, or all. One that is not there is no error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disallow {
    pub initiator: Option<String>,
}

impl Change for OnVolume<Disallow> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = ISCSI;

    fn validate(&self) -> Result<(), Problem> {
        self.request.initiator.as_deref().map_or(Ok(()), validate_initiator)
    }

    fn weight(&self) -> usize {
        MAX_INITIATOR_WEIGHT
    }

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let (id, mut access) = state.access_of(&self.name)?;
        let is_named = |one: &mut InitiatorAccess| self.request.initiator.as_ref().is_none_or(|name| *name == one.name);
        for gone in access.initiators.extract_if(.., is_named) {
            access.unconfirmed.retain(|other| *other != gone.name);
            state.tell(EventKind::Volume, &self.name, format!("may no longer be used by {}", gone.name));
        }
        if access.initiators.is_empty() {
            // The target has the old table in memory, so it must claim the volume again.
            state.end_target_attachment(id);
            access.reservations = Reservations::default();
        }
        state.store_access(id, access)
    }
}

impl Change for OnVolume<SetSharing> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = ISCSI;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let (name, shared) = (&self.name, self.request.shared);
        let (id, access) = state.access_of(name)?;
        if !shared && access.initiators.len() > 1 {
            return Err(conflict(format!(
                "volume '{name}' has {} initiators: remove all but one first; `levee volume show {name}` lists them",
                access.initiators.len()
            )));
        }
        if shared != access.shared {
            state.tell(EventKind::Volume, name, if shared { "is shared now" } else { "is no longer shared" });
        }
        state.store_access(id, IscsiAccess { shared, ..access })
    }
}

impl State {
    /// A copy of the volume's record, or an empty one.
    pub(super) fn access_of(&self, name: &str) -> Result<(VolumeId, IscsiAccess), Problem> {
        let id = self.user_volume_id(name)?;
        let volume = &self.tables.volumes[&id];
        if volume.is_image() || volume.read_only {
            return Err(conflict(format!("'{name}' is read-only, so it cannot be served over iSCSI: use a clone")));
        }
        Ok((id, volume.iscsi.as_deref().cloned().unwrap_or_default()))
    }

    pub(super) fn store_access(&mut self, id: VolumeId, access: IscsiAccess) -> Result<VolumeInfo, Problem> {
        let access = (access.shared || !access.initiators.is_empty()).then(|| Box::new(access));
        self.update_volume(id, |volume| volume.iscsi = access);
        self.volume_info(id)
    }

    /// The state may be outdated. A host that was fenced in the lost part must not return with its old caches.
    pub(crate) fn suspend_initiators(&mut self, id: VolumeId) {
        // The target may have a newer table of reservations in memory.
        if !mutant!("a target outlasts a recovery") {
            self.end_target_attachment(id);
        }
        self.update_volume(id, |volume| {
            if let Some(access) = &mut volume.iscsi {
                access.unconfirmed = access.initiators.iter().map(|one| one.name.clone()).collect();
            }
        });
    }

    pub(super) fn end_target_attachment(&mut self, id: VolumeId) {
        let served = self.volume(id).filter(|volume| volume.target_attachment().is_some());
        if let Some(name) = served.map(|volume| volume.name.clone()) {
            self.drop_attachment(id);
            self.tell(EventKind::Volume, name, "was detached from its iSCSI target");
        }
    }
}
