//! The state that all requests of a core share, and how a disk is added or removed.

use super::disks::{DiskShards, ServedDisk};
use crate::ports::{Disk, Runtime};
use crate::store::Shard;
use levee_proto::{DiskId, Era, Fence, VolumeId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

/// All replicas of one core. A cheap handle.
pub struct ReplicaService<D: Disk, R: Runtime>(pub(super) Rc<Inner<D, R>>);

pub(super) struct Inner<D: Disk, R: Runtime> {
    pub rt: R,
    pub disks: RefCell<BTreeMap<DiskId, Rc<ServedDisk<D, R>>>>,
    /// The highest fence asked for, durable or not: what is below is refused.
    pub fences: RefCell<BTreeMap<VolumeId, Fence>>,
    /// Those of which the meta server says that they are not in their first.
    pub eras: RefCell<BTreeMap<VolumeId, Era>>,
    /// The newest version of the disk format that the cluster has enabled.
    pub format: Cell<u32>,
}

impl<D: Disk, R: Runtime> Clone for ReplicaService<D, R> {
    fn clone(&self) -> Self {
        ReplicaService(self.0.clone())
    }
}

impl<D: Disk, R: Runtime> ReplicaService<D, R> {
    /// Serves the given shards. Fences that were durable on any of them hold on all.
    pub fn new(rt: R, disks: BTreeMap<DiskId, DiskShards<D, R>>) -> Self {
        let service = ReplicaService(Rc::new(Inner {
            rt,
            disks: RefCell::default(),
            fences: RefCell::default(),
            eras: RefCell::default(),
            format: Cell::new(1),
        }));
        for (id, shards) in disks {
            service.replace_disk(id, shards);
        }
        service
    }

    /// Puts a disk in, in place of one with the same id, which is returned. Nobody is served by it before having fenced
    /// it; its fences hold on all disks.
    ///
    /// To open the shards of a failed disk again, first take it out and wait until [`Shard::close`] has returned for
    /// each of them: until then they may still be writing.
    pub fn replace_disk(&self, id: DiskId, shards: DiskShards<D, R>) -> Option<DiskShards<D, R>> {
        self.raise_fences(&shards);
        let disk = ServedDisk::new(shards);
        let old = self.0.disks.borrow_mut().insert(id, disk.clone());
        self.convert(id, &disk);
        old.map(|d| d.shards.clone())
    }

    /// Takes a disk out: requests about it are answered with an error.
    pub fn remove_disk(&self, id: DiskId) -> Option<DiskShards<D, R>> {
        let old = self.0.disks.borrow_mut().remove(&id);
        old.map(|d| d.shards.clone())
    }

    pub(super) fn disk(&self, id: DiskId) -> Option<Rc<ServedDisk<D, R>>> {
        self.0.disks.borrow().get(&id).cloned()
    }

    /// Whether the disk has not been taken out meanwhile.
    pub(super) fn is_in(&self, id: DiskId, disk: &Rc<ServedDisk<D, R>>) -> bool {
        self.0.disks.borrow().get(&id).is_some_and(|d| Rc::ptr_eq(d, disk))
    }

    /// What was fenced on one disk is refused on all.
    pub(super) fn raise_fences(&self, shards: &DiskShards<D, R>) {
        let mut fences = self.0.fences.borrow_mut();
        for (volume, fence) in shards.mine.values().flat_map(Shard::fences) {
            let highest = fences.entry(volume).or_insert(fence);
            *highest = (*highest).max(fence);
        }
    }
}
