//! Live migration: which of two nodes serves a volume. Reasons: `docs/internals/decisions/0037-live-migration.md`.
//!
//! The volume has one attachment at any time, so epochs fence as always. Only the source writes while a migration is
//! pending: the target's first write ends it, and after that the source cannot claim the volume back.

use crate::limits::MAX_SOCKET_PATH;
use crate::machine::{
    Change, MOBILITY, Migration, OnVolume, Operation, Party, RELEASE_0_5, State, WRITERS, conflict, invalid, over,
};
use levee_proto::api::{
    Claim, ClaimVolume, Claimed, EndMigration, EventKind, MigrationSide, Problem, StandbyIntent, VolumeInfo,
};
use levee_proto::{NodeId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Makes a node the target of a migration; no change if it is. `alive`: the nodes that are not known to be down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginMigration {
    pub name: String,
    pub node: String,
    pub alive: BTreeSet<NodeId>,
}

impl Change for BeginMigration {
    type Answer = VolumeInfo;
    const LEVEL: u32 = MOBILITY;

    fn weight(&self) -> usize {
        self.alive.len() * 6
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let BeginMigration { name, node: to, alive } = self;
        let (id, node) = (state.user_volume_id(name)?, state.node_id(to)?);
        let volume = &state.tables.volumes[&id];
        if volume.migration.as_ref().is_some_and(|pending| pending.target.node == node) {
            return state.volume_info(id);
        }
        state.admit(id, Operation::Migrate)?;
        let source = match volume.user().filter(|user| user.home.is_none() && !volume.has_private_socket()) {
            Some(user) if user.node != node => Party { node: user.node, tenure: user.tenure() },
            Some(_) => return Err(conflict(format!("volume '{name}' is on node '{to}' already: name another node"))),
            None => return Err(conflict(format!("volume '{name}' has no user: run `levee volume attach` instead"))),
        };
        state.free_node(name, None, Some(to), alive)?;
        // A node cannot both stand by for a volume and repair it.
        if volume.suspended.is_some() {
            state.end_repair(id);
        }
        let volume = &state.tables.volumes[&id];
        let is_path_taken = state.host(node) == state.host(source.node) && volume.second_socket != Some(source.tenure);
        let target = Party { node, tenure: state.tables.last.next_attachment() };
        state.update_volume(id, |volume| {
            volume.last_migration = Some(target.tenure);
            volume.second_socket = is_path_taken.then_some(target.tenure).or(volume.second_socket);
        });
        state.replace_migration(id, Some(Migration { source, target, socket: None }));
        state.tell(EventKind::Volume, name, format!("is being migrated to node '{to}'"));
        state.volume_info(id)
    }
}

impl Change for OnVolume<EndMigration> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = MOBILITY;

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let id = state.user_volume_id(&self.name)?;
        let is_meant = |pending: &Migration| self.request.migration.is_none_or(|id| id == pending.target.tenure);
        if let Some(pending) = state.migration(id).filter(is_meant) {
            state.end_migration(id, &pending, self.request.keep)?;
        }
        state.volume_info(id)
    }
}

impl Change for OnVolume<ClaimVolume> {
    type Answer = Claimed;
    const LEVEL: u32 = MOBILITY;
    const TAKES_KEY: bool = false;

    fn level(&self) -> u32 {
        if matches!(self.request.claim, Claim::Writer(_)) { WRITERS } else { MOBILITY }
    }

    fn validate(&self) -> Result<(), Problem> {
        match &self.request.claim {
            Claim::Listening(path) if path.len() > MAX_SOCKET_PATH || path.contains(char::is_control) => {
                Err(invalid(format!("a socket's path is one line of at most {MAX_SOCKET_PATH} bytes")))
            }
            _ => Ok(()),
        }
    }

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<Claimed, Problem> {
        let OnVolume { name, request } = self;
        let id = state.volume_id(name)?;
        let asking = state.claimant(id, request);
        state.check_opener(request.node, request.incarnation)?;
        match state.migration(id).filter(|pending| [pending.source, pending.target].contains(&asking)) {
            Some(pending) => match (&request.claim, asking == pending.target) {
                (Claim::Listening(socket), true) => {
                    state.replace_migration(id, Some(Migration { socket: Some(socket.clone()), ..pending }));
                }
                (Claim::Listening(_), false) | (Claim::Writer(_), _) => {}
                (Claim::Write | Claim::Arrival, true) => state.end_migration(id, &pending, MigrationSide::Target)?,
                _ => state.hand_to(id, asking)?,
            },
            None if state.is_held_by(id, asking) => {}
            None => return Err(over(name)),
        }
        if let Claim::Writer(writer) = request.claim {
            if !state.is_held_by(id, asking) {
                return Err(over(name));
            }
            state.record_writer(id, writer)?;
        }
        let volume = &state.tables.volumes[&id];
        Ok(Claimed { attachment: volume.user().ok_or_else(|| over(name))?.id, borrowed: volume.is_borrowed() })
    }
}

impl State {
    fn migration(&self, id: VolumeId) -> Option<Migration> {
        self.tables.volumes.get(&id)?.migration.as_deref().cloned()
    }

    /// The address of a node without the port.
    fn host(&self, node: NodeId) -> Option<&str> {
        Some(self.tables.nodes.get(&node)?.cores.first()?.rsplit_once(':')?.0)
    }

    /// A gateway sends the tenure with which it was opened, and [`crate::Reassignment::Keep`] begins a new one without
    /// reopening it. Such a gateway has not borrowed the volume, so it only records writers.
    fn claimant(&self, id: VolumeId, request: &ClaimVolume) -> Party {
        let records_writer = matches!(request.claim, Claim::Writer(_));
        let user = self.tables.volumes[&id].user();
        let kept = user.filter(|user| records_writer && user.former_tenure == Some(request.tenure));
        Party { node: request.node, tenure: kept.map_or(request.tenure, |user| user.tenure()) }
    }

    /// A suspended user has no gateway that could go on.
    fn is_held_by(&self, id: VolumeId, party: Party) -> bool {
        let volume = &self.tables.volumes[&id];
        let user = volume.user().filter(|_| volume.suspended.is_none());
        user.is_some_and(|user| (user.node, user.tenure()) == (party.node, party.tenure))
    }

    fn hand_to(&mut self, id: VolumeId, party: Party) -> Result<(), Problem> {
        if self.is_held_by(id, party) {
            return Ok(());
        }
        if self.tables.nodes.get(&party.node).is_none_or(|node| node.removed) {
            let node = if self.level() < RELEASE_0_5 { party.node.to_string() } else { self.node_name(party.node) };
            return Err(conflict(format!("node {node} was removed: end the migration on its other node")));
        }
        self.hand_over(id, party.node, false);
        self.set_tenure(id, Some(party.tenure), None);
        Ok(())
    }

    fn end_migration(&mut self, id: VolumeId, pending: &Migration, keep: MigrationSide) -> Result<(), Problem> {
        let (party, what) = match keep {
            MigrationSide::Source => (pending.source, "was not migrated, and stays on"),
            MigrationSide::Target => (pending.target, "was migrated to"),
        };
        self.hand_to(id, party)?;
        self.replace_migration(id, None);
        if keep == MigrationSide::Target {
            self.update_volume(id, |volume| (volume.moved_by, volume.writer) = (Some(party.tenure), None));
            self.begin_local_pass(id, party.node);
        }
        let name = self.tables.volumes[&id].name.clone();
        self.tell(EventKind::Volume, &name, format!("{what} node '{}'", self.node_name(party.node)));
        Ok(())
    }

    /// How many volumes the node serves, or may take over at any moment.
    pub fn served_or_awaited(&self, node: NodeId) -> usize {
        self.attached_to(node) + self.standby_intents(node).len()
    }

    pub(crate) fn standby_intents(&self, node: NodeId) -> Vec<StandbyIntent> {
        let intent = |id: &VolumeId| {
            let volume = self.tables.volumes.get(id)?;
            let pending = volume.migration.as_ref()?;
            let waiting = if volume.is_borrowed() { pending.source } else { pending.target };
            (waiting.node == node).then(|| StandbyIntent {
                volume: *id,
                name: volume.name.clone(),
                tenure: volume.tenure(waiting.tenure),
                size: volume.size,
                view: volume.view(),
                seizures: volume.seizures_for(waiting == pending.target),
                writer: volume.writer.filter(|_| waiting == pending.source),
                serial: Some(self.identity(*id).serial),
            })
        };
        self.index.migrating.iter().filter_map(intent).collect()
    }
}
