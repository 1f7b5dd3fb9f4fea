//! What volumes and projects take, given the sizes of their copies.

use crate::machine::{Frozen, Project, Volume};
use crate::projects::usage::Reading;
use levee_proto::api::VolumeSpace;
use levee_proto::{BLOCK_SIZE, NodeId, ReplicaId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

pub struct Stored {
    /// `None` if a chunk cannot be measured.
    pub volumes: BTreeMap<VolumeId, Option<VolumeSpace>>,
    /// What volumes take on disks that are kept only for their clones; `None` if one cannot be measured.
    pub deleted_parents: Option<u64>,
    /// A project's figure does not fall while a chunk cannot be measured.
    pub projects: Vec<(String, Reading)>,
}

impl Frozen {
    /// `sizes` are those of the copies on the nodes that `answered`. It looks at every chunk.
    ///
    /// Mirrors are the cluster's own choice, and are free.
    pub fn stored(self, sizes: &BTreeMap<ReplicaId, u64>, answered: &BTreeSet<NodeId>, at_ms: u64) -> Stored {
        let tables = self.into_tables();
        let (mut volumes, mut sums) = (BTreeMap::new(), BTreeMap::<&str, (u64, bool)>::new());
        let mut deleted_parents = Some(0_u64);
        for (id, volume) in tables.volumes.iter().filter(|(_, volume)| volume.history().mirror.is_none()) {
            let (mut space, has_gaps) = space_of(volume, sizes, answered, at_ms);
            // A parent is older than its clones, so it has been measured.
            if let Some((id, parent)) = volume.parent.and_then(|it| Some((it.volume, tables.volumes.get(&it.volume)?)))
            {
                let of_parent: Option<VolumeSpace> = volumes.get(&id).copied().flatten();
                let own = |it: VolumeSpace| if parent.history().deleted { it.stored } else { 0 };
                space.deleted_parents = of_parent.map_or(0, |it| it.deleted_parents.saturating_add(own(it)));
            }
            if volume.history().deleted {
                deleted_parents = deleted_parents.filter(|_| !has_gaps).map(|sum| sum.saturating_add(space.on_disks));
            }
            volumes.insert(*id, (!has_gaps).then_some(space));
            let sum = sums.entry(volume.owner()).or_default();
            *sum = (sum.0.saturating_add(space.on_disks), sum.1 || has_gaps);
        }
        let reading = |(name, project): (&String, &Project)| {
            let (sum, has_gaps) = sums.get(name.as_str()).copied().unwrap_or_default();
            (name.clone(), Reading::Stored(if has_gaps { sum.max(project.stored) } else { sum }))
        };
        Stored { volumes, deleted_parents, projects: tables.projects.iter().map(reading).collect() }
    }
}

/// A chunk counts as its largest copy times the volume's copies, so that repairs and moves do not show on a bill. A
/// pack counts with all its fragments. Also returns whether a chunk could not be measured.
fn space_of(
    volume: &Volume,
    sizes: &BTreeMap<ReplicaId, u64>,
    answered: &BTreeSet<NodeId>,
    measured_ms: u64,
) -> (VolumeSpace, bool) {
    let (mut space, mut has_gaps) = (VolumeSpace { stored: 0, on_disks: 0, deleted_parents: 0, measured_ms }, false);
    let mut add = |stored: u64, each: u64, times: u8| {
        space.stored = space.stored.saturating_add(stored);
        space.on_disks = space.on_disks.saturating_add(each.saturating_mul(times.into()));
    };
    for chunk in volume.chunks.values() {
        let largest = chunk.replicas.iter().filter_map(|copy| sizes.get(&copy.replica)).max().copied();
        add(largest.unwrap_or(0), largest.unwrap_or(0), volume.copies);
        has_gaps |= largest.is_none() && chunk.replicas.iter().any(|copy| !answered.contains(&copy.node));
        if let Some(pack) = chunk.pack.as_deref() {
            let bytes = |blocks: u32| u64::from(blocks) * BLOCK_SIZE as u64;
            let largest = pack.fragments.iter().filter_map(|fragment| sizes.get(&fragment.replica)).max().copied();
            add(bytes(pack.data_blocks), largest.unwrap_or(bytes(pack.fragment_blocks)), pack.code.width());
        }
    }
    (space, has_gaps)
}
