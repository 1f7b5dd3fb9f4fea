//! Which I/O limits apply to a volume.

use crate::machine::records::volumes::Volume;
use crate::machine::refusals::not_found;
use crate::machine::state::State;
use levee_proto::api::*;
use levee_proto::{NodeId, VolumeId};

/// Volumes that have limits in common. Smaller pools sort first, because they are divided first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pool {
    /// A volume and its attached snapshots.
    Volume(VolumeId),
    Project(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolLimits {
    pub rates: IoRates,
    pub burst: Option<Burst>,
}

/// The pools that one volume draws from, and its weight in them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IoPools {
    pub weight: u32,
    pub pools: Vec<(Pool, PoolLimits)>,
}

impl State {
    pub fn volume_types(&self) -> Vec<VolumeType> {
        self.tables.qos.types.keys().filter_map(|name| self.volume_type(name).ok()).collect()
    }

    pub fn volume_type(&self, name: &str) -> Result<VolumeType, Problem> {
        let policy = self.tables.qos.types.get(name).ok_or_else(|| {
            not_found(format!("there is no volume type named '{}': `levee type list` shows them", shown_name(name)))
        })?;
        let (storage, cold) = (self.tables.qos.storage_of(Some(name)), self.tables.qos.cold.get(name).copied());
        Ok(VolumeType { name: name.into(), policy: *policy, storage, cold })
    }

    /// The volume whose settings apply: for an attached snapshot, the one that it was taken of.
    pub(crate) fn qos_source(&self, id: VolumeId) -> VolumeId {
        let volume = &self.tables.volumes[&id];
        volume.parent.filter(|_| volume.read_only).map_or(id, |parent| parent.volume)
    }

    pub(crate) fn qos_of_project(&self, volume: &Volume) -> Option<&ProjectQos> {
        self.tables.qos.projects.get(volume.owner())
    }

    pub(crate) fn volume_qos(&self, id: VolumeId) -> Option<Box<VolumeQos>> {
        let source = self.tables.volumes.get(&self.qos_source(id))?;
        let project_limits = self.qos_of_project(source).map(|project| project.limits).unwrap_or_default();
        let own = self.tables.qos.resolve(source.qos.as_deref(), source.size);
        Some(VolumeQos { project_limits, ..own }).filter(|qos| *qos != VolumeQos::default()).map(Box::new)
    }

    /// None unless the node serves the volume.
    pub fn io_pools(&self, node: NodeId, id: VolumeId) -> Option<IoPools> {
        let id = (self.serves(node, id) && !self.is_replicators(id)).then(|| self.qos_source(id))?;
        let source = self.tables.volumes.get(&id)?;
        let own = self.tables.qos.resolve(source.qos.as_deref(), source.size);
        let mut pools = vec![(Pool::Volume(id), PoolLimits { rates: own.limits, burst: own.burst })];
        pools.extend(self.qos_of_project(source).map(|project| {
            (Pool::Project(source.owner().into()), PoolLimits { rates: project.limits, burst: project.burst })
        }));
        pools.retain(|(_, limits)| !limits.rates.is_unlimited());
        Some(IoPools { weight: own.weight.unwrap_or(DEFAULT_IO_WEIGHT), pools })
    }
}
