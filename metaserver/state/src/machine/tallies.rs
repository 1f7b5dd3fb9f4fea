//! What counts against each project's quotas: a part of the index.
//!
//! The claim of every volume is remembered beside the sums. So a command need not know what it has changed about a
//! volume, and counting the volume again is always right.

use crate::machine::records::tables::Tables;
use crate::machine::records::volumes::Volume;
use levee_proto::VolumeId;
use levee_proto::api::Resource;
use std::collections::BTreeMap;

/// An amount of each resource that follows from the records. Stored bytes do not: they are measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Claim {
    pub volumes: u32,
    pub snapshots: u32,
    pub provisioned: u128,
    pub iops: u128,
    /// Volumes without a limit on IOPS.
    pub unlimited: u32,
}

impl Claim {
    /// Volumes that cannot be written claim nothing: deleted ones, mirrors and attached snapshots.
    pub fn of(volume: &Volume, tables: &Tables) -> Claim {
        if volume.is_hidden() || volume.read_only {
            return Claim::default();
        }
        let iops = tables.qos.promised_iops(volume.qos.as_deref(), volume.size);
        Claim {
            volumes: 1,
            snapshots: volume.history().listed_snapshots(),
            provisioned: volume.promised(),
            iops: iops.unwrap_or(0).into(),
            unlimited: iops.is_none().into(),
        }
    }

    pub fn get(self, resource: Resource) -> u128 {
        match resource {
            Resource::Volumes => self.volumes.into(),
            Resource::Snapshots => self.snapshots.into(),
            Resource::ProvisionedBytes => self.provisioned,
            Resource::StoredBytes => 0,
            Resource::Iops => self.iops,
        }
    }

    pub fn plus(self, other: Claim) -> Claim {
        self.combine(other, u128::saturating_add)
    }

    /// By how much it exceeds the other one.
    pub fn minus(self, other: Claim) -> Claim {
        self.combine(other, u128::saturating_sub)
    }

    pub fn times(self, count: u32) -> Claim {
        self.combine(self, |one, _| one.saturating_mul(count.into()))
    }

    fn combine(self, other: Claim, with: impl Fn(u128, u128) -> u128) -> Claim {
        let count = |a: u32, b: u32| u32::try_from(with(a.into(), b.into())).unwrap_or(u32::MAX);
        Claim {
            volumes: count(self.volumes, other.volumes),
            snapshots: count(self.snapshots, other.snapshots),
            provisioned: with(self.provisioned, other.provisioned),
            iops: with(self.iops, other.iops),
            unlimited: count(self.unlimited, other.unlimited),
        }
    }
}

/// Claims that are zero have no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tallies {
    projects: BTreeMap<String, Claim>,
    volumes: BTreeMap<VolumeId, Claim>,
}

impl Tallies {
    pub fn of(tables: &Tables) -> Tallies {
        let mut tallies = Tallies::default();
        tables.volumes.iter().for_each(|(id, volume)| tallies.set(volume.owner(), *id, Claim::of(volume, tables)));
        tallies
    }

    pub fn project(&self, name: &str) -> Claim {
        self.projects.get(name).copied().unwrap_or_default()
    }

    pub fn volume(&self, id: VolumeId) -> Claim {
        self.volumes.get(&id).copied().unwrap_or_default()
    }

    pub fn set(&mut self, project: &str, id: VolumeId, claim: Claim) {
        let sum = self.project(project).minus(self.volume(id)).plus(claim);
        store(&mut self.projects, project.into(), sum);
        store(&mut self.volumes, id, claim);
    }
}

fn store<K: Ord>(claims: &mut BTreeMap<K, Claim>, key: K, claim: Claim) {
    if claim == Claim::default() {
        claims.remove(&key);
    } else {
        claims.insert(key, claim);
    }
}
