//! The identifiers that guests see. A volume's identifiers change only on request, or on a standby.

use crate::machine::level::IDENTITIES;
use crate::machine::refusals::conflict;
use crate::machine::state::State;
use levee_proto::VolumeId;
use levee_proto::api::{DiskIdentity, FEATURE_SERIALS, Problem};

impl State {
    /// The volume must exist.
    pub(crate) fn identity(&self, id: VolumeId) -> DiskIdentity {
        let (volume, cluster) = (&self.tables.volumes[&id], self.cluster().unwrap_or_default());
        let derive = if volume.has_unique_identity { DiskIdentity::new } else { DiskIdentity::legacy };
        volume.identity.as_deref().cloned().unwrap_or_else(|| derive(cluster, id))
    }

    /// An older daemon would show the legacy serial number, which would then change with its upgrade.
    pub(crate) fn shows_identities(&self) -> bool {
        let mut known = self.tables.nodes.values().filter(|node| !node.removed).flat_map(|node| &node.software);
        self.level() >= IDENTITIES && known.all(|software| software.features.contains(FEATURE_SERIALS))
    }

    pub(crate) fn set_identity(&mut self, id: VolumeId, identity: &DiskIdentity) {
        if self.identity(id) != *identity {
            self.update_volume(id, |volume| volume.identity = Some(Box::new(identity.clone())));
        }
    }

    /// A host with multipath would take two volumes with one WWID for paths to the same disk.
    pub(crate) fn check_wwid_is_unused(&self, id: VolumeId) -> Result<(), Problem> {
        let (name, wwid) = (&self.tables.volumes[&id].name, self.identity(id).wwid);
        match self.volumes_with_initiators().any(|(other, _)| other != id && self.identity(other).wwid == wwid) {
            true if self.level() >= IDENTITIES => Err(conflict(format!(
                "another volume with initiators has the WWID {wwid}: change one with `levee volume set {name} --wwid`"
            ))),
            _ => Ok(()),
        }
    }
}
