//! The disks of this core, and whom each of them serves.
//!
//! A disk fails alone: what concerns the others goes on. One that is put in, at start or in place of one that
//! failed, serves nobody until it has been fenced: a gateway is to hear first what the disk holds now.

use super::turn::Turn;
use crate::ports::{Disk, Runtime};
use crate::store::Shard;
use levee_proto::{ChunkId, Epoch, VolumeId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The shards of one disk that this core owns.
pub struct DiskShards<D: Disk, R: Runtime> {
    /// Shards on the whole disk; a chunk lives in shard `chunk % total`.
    pub total: u16,
    /// Those of this core, by number.
    pub mine: BTreeMap<u16, Shard<D, R>>,
}

impl<D: Disk, R: Runtime> Clone for DiskShards<D, R> {
    fn clone(&self) -> Self {
        DiskShards { total: self.total, mine: self.mine.clone() }
    }
}

/// A disk from when it was put in until it is taken out. What was begun on it and ends later changes nothing for the
/// one in its place.
pub(super) struct ServedDisk<D: Disk, R: Runtime> {
    pub shards: DiskShards<D, R>,
    /// The highest epoch that has fenced each volume durably since the disk was put in, and was told so: only it is
    /// served.
    served: RefCell<BTreeMap<VolumeId, Epoch>>,
    pub scans: Turn,
    /// So that a conversion to one version never overwrites that to a later one.
    pub conversions: Turn,
}

impl<D: Disk, R: Runtime> ServedDisk<D, R> {
    pub(super) fn new(shards: DiskShards<D, R>) -> Rc<Self> {
        Rc::new(ServedDisk { shards, served: RefCell::default(), scans: Turn::default(), conversions: Turn::default() })
    }

    /// The shard that holds `chunk`, with its number on the disk.
    pub(super) fn shard(&self, chunk: ChunkId) -> Option<(u16, &Shard<D, R>)> {
        let number = (chunk.0 % u64::from(self.shards.total)) as u16;
        Some((number, self.shards.mine.get(&number)?))
    }

    /// The epoch that may make requests; 0: none has fenced the volume here.
    pub(super) fn served_epoch(&self, volume: VolumeId) -> Epoch {
        self.served.borrow().get(&volume).copied().unwrap_or_default()
    }

    pub(super) fn serve(&self, volume: VolumeId, epoch: Epoch) {
        self.served.borrow_mut().insert(volume, epoch);
    }
}
