//! All records together.

use crate::machine::level::Level;
use crate::machine::ordered_table::{Editable, Table};
use crate::machine::records::doubts::Doubt;
use crate::machine::records::encryption::ProjectKey;
use crate::machine::records::events::{Events, Told};
use crate::machine::records::history::Group;
use crate::machine::records::keys::Keys;
use crate::machine::records::maintenance::Windows;
use crate::machine::records::nodes::{Disk, Node};
use crate::machine::records::projects::Projects;
use crate::machine::records::qos::QosTables;
use crate::machine::records::rebalance::Rebalance;
use crate::machine::records::recovery::Recovery;
use crate::machine::records::relocations::Relocations;
use crate::machine::records::replication::Replication;
use crate::machine::records::schedules::Schedules;
use crate::machine::records::security::{Expiries, Security};
use crate::machine::records::volumes::Volume;
use levee_proto::api::{CapacityLimits, PlacementPolicy, PlannedMove, VolumeJob};
use levee_proto::{ChunkId, DiskId, Era, NodeId, ReplicaId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use uuid::Uuid;

impl Editable for Disk {}
impl Editable for Doubt {}

/// Everything that is replicated. Ordered maps only, so that equal states have equal bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tables {
    pub cluster: Option<Uuid>,
    pub last: LastIds,
    pub nodes: BTreeMap<NodeId, Node>,
    pub disks: Table<DiskId, Disk>,
    pub volumes: Table<VolumeId, Volume>,
    /// Bytes per second that each node may spend on background work; none: no limit.
    #[serde(default)]
    pub background_rate: Option<u64>,
    /// Those that are not complete, by number.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<u64, Group>,
    #[serde(default)]
    pub limits: CapacityLimits,
    /// Which commands may be given: see [`crate::machine`].
    #[serde(default = "Level::first")]
    pub level: Level,
    /// The newest time that a batch of commands brought, milliseconds since 1970.
    #[serde(default)]
    pub clock_ms: u64,
    /// Present while `clock_ms` is unconfirmed: see [`crate::cluster::clock`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_confirmed_ms: Option<u64>,
    /// How much longer a meta server must run until an undisputed `clock_ms` counts as confirmed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probation_left_ms: Option<u64>,
    #[serde(default)]
    pub placement: PlacementPolicy,
    #[serde(default)]
    pub events: Events,
    #[serde(default)]
    pub maintenance: Windows,
    #[serde(default)]
    pub rebalance: Option<Rebalance>,
    /// Those under way for [`crate::placement::local_copies`] and [`crate::placement::storage_changes`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub local_moves: BTreeMap<ReplicaId, PlannedMove>,
    /// Of disks that have left the cluster, oldest first: what is on them is old.
    #[serde(default)]
    pub removed_disks: VecDeque<Uuid>,
    #[serde(default, skip_serializing_if = "Keys::is_empty")]
    pub keys: Keys,
    /// Of volumes that were given new epochs: see [`crate::volumes::eras`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub eras: BTreeMap<VolumeId, Era>,
    #[serde(default, skip_serializing_if = "Recovery::is_empty")]
    pub recovery: Recovery,
    /// The directory of each meta server.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub members: BTreeMap<u64, Uuid>,
    /// What commands do to whole volumes: see [`crate::volumes::jobs`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub jobs: BTreeMap<VolumeId, VolumeJob>,
    #[serde(default, skip_serializing_if = "Told::is_empty")]
    pub conditions: Told,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub schedules: Schedules,
    #[serde(default, skip_serializing_if = "Projects::is_empty")]
    pub projects: Projects,
    /// By project.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub project_keys: BTreeMap<String, ProjectKey>,
    /// None in an open cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security: Option<Box<Security>>,
    #[serde(default, skip_serializing_if = "Expiries::is_empty")]
    pub expiries: Expiries,
    /// For how long deleted volumes are kept, in seconds; none: the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trash_retention_s: Option<u64>,
    #[serde(default, skip_serializing_if = "QosTables::is_empty")]
    pub qos: QosTables,
    /// The enabled features: see [`crate::cluster::features`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub features: BTreeSet<String>,
    /// When the last metadata backup was saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub meta_backup_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Replication::is_unused")]
    pub replication: Replication,
    #[serde(default, skip_serializing_if = "Table::is_empty")]
    pub doubts: Table<VolumeId, Doubt>,
    #[serde(default, skip_serializing_if = "Relocations::is_unused")]
    pub relocations: Relocations,
}

/// The largest id of each kind that was ever given out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastIds {
    pub node: u32,
    pub disk: u32,
    pub volume: u64,
    pub chunk: u64,
    pub replica: u64,
    pub attachment: u64,
    #[serde(default)]
    pub group: u64,
}

impl LastIds {
    pub fn next_node(&mut self) -> NodeId {
        self.node += 1;
        NodeId(self.node)
    }

    pub fn next_disk(&mut self) -> DiskId {
        self.disk += 1;
        DiskId(self.disk)
    }

    pub fn next_group(&mut self) -> u64 {
        self.group += 1;
        self.group
    }

    pub fn next_volume(&mut self) -> VolumeId {
        self.volume += 1;
        VolumeId(self.volume)
    }

    pub fn next_chunk(&mut self) -> ChunkId {
        self.chunk += 1;
        ChunkId(self.chunk)
    }

    pub fn next_replica(&mut self) -> ReplicaId {
        self.replica += 1;
        ReplicaId(self.replica)
    }

    pub fn next_attachment(&mut self) -> u64 {
        self.attachment += 1;
        self.attachment
    }
}
