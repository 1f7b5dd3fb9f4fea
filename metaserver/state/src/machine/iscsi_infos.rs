//! What users and targets are told about volumes that are served over iSCSI.

use crate::machine::refusals::{conflict, not_found};
use crate::machine::state::State;
use levee_proto::api::{
    ExportedVolume, InitiatorInfo, IscsiInfo, IscsiLogin, MAX_LISTED_PORTALS, Problem, ServedVolume, target_name,
};
use levee_proto::{NodeId, VolumeId};

impl State {
    /// The nodes that run a target, with its address.
    pub fn portals(&self) -> impl Iterator<Item = (NodeId, &str)> {
        self.tables.nodes.iter().filter_map(|(id, node)| Some((*id, node.portal.as_deref()?)))
    }

    pub(crate) fn iscsi_info(&self, id: VolumeId) -> Option<Box<IscsiInfo>> {
        let volume = self.volume(id)?;
        let access = volume.iscsi.as_ref()?;
        let initiators = access.initiators.iter();
        Some(Box::new(IscsiInfo {
            target: self.target_name(id),
            portals: self.listed_portals(id),
            shared: access.shared,
            initiators: initiators.map(|one| InitiatorInfo { name: one.name.clone(), by_name: one.by_name }).collect(),
            reservations: access.reservations.clone(),
            served: volume.target_attachment().is_some(),
        }))
    }

    pub fn iscsi_login(&self, name: &str, initiator: &str) -> Result<IscsiLogin, Problem> {
        let id = self.user_volume_id(name)?;
        let mut all = self.tables.volumes[&id].iscsi.iter().flat_map(|access| &access.initiators);
        let Some(found) = all.find(|one| one.name == initiator) else {
            return Err(not_found(format!("volume '{name}' has no initiator {initiator}")));
        };
        let (target, portals, secret) = (self.target_name(id), self.listed_portals(id), found.secret.clone());
        Ok(IscsiLogin { target, portals, initiator: initiator.into(), secret, by_name: found.by_name })
    }

    /// All volumes that somebody may log in to.
    pub fn exported_volumes(&self) -> impl Iterator<Item = ExportedVolume> + '_ {
        self.index.iscsi.iter().filter_map(|id| {
            let volume = self.volume(*id).filter(|volume| !volume.is_hidden() && volume.trashed.is_none())?;
            let initiators = Some(volume.iscsi.as_ref()?.initiators.clone()).filter(|all| !all.is_empty())?;
            Some(ExportedVolume { id: *id, name: volume.name.clone(), target: self.target_name(*id), initiators })
        })
    }

    pub fn served_by_target(&self, node: NodeId) -> Vec<ServedVolume> {
        let served = |id| Some(ServedVolume { id, tenure: self.volume(id)?.target_attachment()?.tenure() });
        self.attached_volumes(node).filter_map(served).collect()
    }

    /// Another user would bypass the reservations, and a target would take the volume from it.
    pub(crate) fn check_no_target(&self, id: VolumeId, what: &str) -> Result<(), Problem> {
        let Some(volume) = self.volume(id).filter(|volume| volume.target_attachment().is_some()) else { return Ok(()) };
        Err(conflict(format!(
            "volume '{0}' is served over iSCSI, so it cannot be {what}: log its initiators out, or remove them with \
             `levee volume disallow {0} --all`",
            volume.name
        )))
    }

    fn target_name(&self, id: VolumeId) -> String {
        target_name(self.cluster().unwrap_or_default(), id)
    }

    /// The first one differs between volumes, which spreads them over the targets.
    fn listed_portals(&self, id: VolumeId) -> Vec<String> {
        let mut all: Vec<_> = self.portals().map(|(_, address)| address).collect();
        let first = id.0.checked_rem(all.len() as u64).unwrap_or(0);
        all.rotate_left(first as usize);
        all.into_iter().take(MAX_LISTED_PORTALS).map(String::from).collect()
    }
}
