//! The requests of iSCSI targets: their portals, their claims to volumes, and persistent reservations.
//!
//! Each claim begins a new tenure and counts as a seizure, so no gateway serves an earlier target again. Only the
//! current tenure changes the reservations, and the response to its claim has the table that it starts from.

use crate::limits::MAX_INITIATOR_WEIGHT;
use crate::machine::{
    Change, ISCSI, IscsiAccess, OnNode, OnVolume, Operation, State, conflict, fenced, invalid, not_enabled_yet,
    not_found, validate_name,
};
use core::net::SocketAddr;
use levee_probe::mutant;
use levee_proto::api::{
    ClaimForTarget, EventKind, FEATURE_CONFIRMED_READS, MAX_TARGET_ADDRESSES, Problem, ReleaseFromTarget, SetPortal,
    SetReservations, VolumeInfo,
};
use levee_proto::{NodeId, VolumeId};

impl Change for OnNode<SetPortal> {
    type Answer = ();
    const LEVEL: u32 = ISCSI;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        let is_usable = |text: &String| {
            text.parse::<SocketAddr>()
                .is_ok_and(|it| it.port() != 0 && !it.ip().is_unspecified() && it.to_string() == *text)
        };
        let SetPortal { address, other_addresses } = &self.request;
        if other_addresses.len() >= if address.is_some() { MAX_TARGET_ADDRESSES } else { 1 } {
            return Err(invalid(format!("a target has an address, and at most {MAX_TARGET_ADDRESSES} in all")));
        }
        match address.iter().chain(other_addresses).all(is_usable) {
            true => Ok(()),
            false => Err(invalid("a portal is an IP address and a port, as in 10.0.0.1:3260")),
        }
    }

    fn level(&self) -> u32 {
        if self.request.other_addresses.is_empty() { ISCSI } else { crate::machine::SEVERAL_PORTALS }
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let node = state.tables.nodes.get_mut(&self.node);
        let node = node.ok_or_else(|| not_found(format!("there is no node {}", self.node)))?;
        (node.portal, node.other_portals) = (self.request.address.clone(), self.request.other_addresses.clone());
        Ok(())
    }
}

impl Change for OnVolume<ClaimForTarget> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = ISCSI;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        validate_name("node", &self.request.node)
    }

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let (name, request) = (&self.name, &self.request);
        let ((id, access), node) = (state.access_of(name)?, state.node_id(&request.node)?);
        let earlier = state.tables.volumes[&id].target_attachment().map(|user| user.id);
        if id != request.volume || access.initiators.is_empty() || earlier != request.replaces {
            return Err(conflict(format!("volume '{name}' has changed meanwhile: try again")));
        }
        if !access.unconfirmed.is_empty() && !mutant!("unconfirmed initiators are served") {
            return Err(conflict(format!(
                "the initiators of volume '{name}' may be outdated since the meta servers were recovered: \
                 `levee doctor` shows how to confirm them"
            )));
        }
        state.check_claimable(id, node)?;
        state.set_attachment(id, node, false);
        state.make_socket_private(id);
        state.tables.jobs.remove(&id);
        let tenure = state.tables.volumes[&id].user().map(|user| user.tenure());
        state.update_volume(id, |volume| {
            (volume.seizures, volume.temporary) = (Some(volume.seizures.unwrap_or(0).wrapping_add(1)), None);
        });
        state.tell(EventKind::Volume, name, format!("is served by the iSCSI target of node '{}'", request.node));
        state.store_access(id, IscsiAccess { tenure, ..access })
    }
}

impl State {
    fn check_claimable(&self, id: VolumeId, node: NodeId) -> Result<(), Problem> {
        if !self.features().contains(FEATURE_CONFIRMED_READS) {
            return Err(match self.all_nodes_have(FEATURE_CONFIRMED_READS) {
                true => not_enabled_yet(FEATURE_CONFIRMED_READS),
                false => conflict("iSCSI needs Levee 0.3.0 on every node: `levee version` shows the older ones"),
            });
        }
        self.admit(id, Operation::Serve)?;
        if self.takes_volumes(node) {
            return Ok(());
        }
        Err(conflict(format!("node '{}' is being drained, so its target takes no volumes", self.node_name(node))))
    }
}

impl Change for OnVolume<ReleaseFromTarget> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = ISCSI;
    const TAKES_KEY: bool = false;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let (id, access) = state.access_of(&self.name)?;
        if access.tenure == Some(self.request.tenure) {
            state.end_target_attachment(id);
        }
        state.volume_info(id)
    }
}

impl Change for OnVolume<SetReservations> {
    type Answer = ();
    const LEVEL: u32 = ISCSI;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        if self.request.reservations.is_valid() {
            Ok(())
        } else {
            Err(invalid("this is no valid table of reservations"))
        }
    }

    fn weight(&self) -> usize {
        self.request.reservations.registrations.len() * MAX_INITIATOR_WEIGHT
    }

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let (name, SetReservations { tenure, reservations }) = (&self.name, &self.request);
        let (id, access) = state.access_of(name)?;
        let is_current = state.tables.volumes[&id].target_attachment().is_some_and(|user| user.tenure() == *tenure);
        if !is_current && !mutant!("a replaced target stores reservations") {
            return Err(fenced(format!("this target no longer serves volume '{name}'")));
        }
        if *reservations == access.reservations {
            return Ok(());
        }
        let is_next = access.reservations.revision.checked_add(1) == Some(reservations.revision);
        if !is_next && !mutant!("a late change of reservations is stored") {
            return Err(conflict(format!("the reservations of volume '{name}' have changed meanwhile")));
        }
        state.store_access(id, IscsiAccess { reservations: reservations.clone(), ..access }).map(drop)
    }
}
