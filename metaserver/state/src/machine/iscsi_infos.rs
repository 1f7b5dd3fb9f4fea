//! What users and targets are told about volumes that are served over iSCSI.

use crate::machine::records::volumes::Volume;
use crate::machine::refusals::not_found;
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
            portals: self.listed_portals(id, |_| true),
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
        let (target, portals, secret) = (self.target_name(id), self.listed_portals(id, |_| true), found.secret.clone());
        Ok(IscsiLogin { target, portals, initiator: initiator.into(), secret, by_name: found.by_name })
    }

    /// All volumes that somebody may log in to.
    pub fn volumes_with_initiators(&self) -> impl Iterator<Item = (VolumeId, &Volume)> {
        self.index.iscsi.iter().filter_map(|id| Some((*id, self.volume(*id).filter(|volume| volume.has_initiators())?)))
    }

    /// The same for targets, with the secrets.
    pub fn exported_volumes(&self) -> impl Iterator<Item = ExportedVolume> + '_ {
        self.volumes_with_initiators().filter_map(|(id, volume)| {
            let initiators = volume.iscsi.as_ref()?.initiators.clone();
            let node = volume.target_attachment().map(|user| self.node_name(user.node));
            let (target, identity) = (self.target_name(id), Some(self.identity(id)));
            Some(ExportedVolume { id, name: volume.name.clone(), target, initiators, node, identity })
        })
    }

    /// The names of the volumes that wait since a recovery, each with the initiators that are still to be confirmed.
    pub fn unconfirmed_initiators(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.index.iscsi.iter().filter_map(|id| {
            let volume = self.volume(*id)?;
            let unconfirmed = &volume.iscsi.as_ref()?.unconfirmed[..];
            (!unconfirmed.is_empty()).then_some((volume.name.as_str(), unconfirmed))
        })
    }

    pub fn served_by_target(&self, node: NodeId) -> Vec<ServedVolume> {
        let served = |id| Some(ServedVolume { id, tenure: self.volume(id)?.target_attachment()?.tenure() });
        self.used_volumes(node).filter_map(served).collect()
    }

    fn target_name(&self, id: VolumeId) -> String {
        target_name(self.cluster().unwrap_or_default(), id)
    }

    /// Those that work come first. The very first differs between volumes, which spreads them over the targets.
    pub fn listed_portals(&self, id: VolumeId, works: impl Fn(NodeId) -> bool) -> Vec<String> {
        let (mut all, others): (Vec<_>, Vec<_>) = self.portals().partition(|(node, _)| works(*node));
        let first = id.0.checked_rem(all.len() as u64).unwrap_or(0);
        all.rotate_left(first as usize);
        let addresses = all.into_iter().chain(others).flat_map(|(node, address)| {
            [address.to_string()].into_iter().chain(self.tables.nodes[&node].other_portals.iter().cloned())
        });
        addresses.take(MAX_LISTED_PORTALS).collect()
    }
}
