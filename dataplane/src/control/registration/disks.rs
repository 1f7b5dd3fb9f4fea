//! The disks that the daemon has now, and what the cluster is told of them.

use crate::control::node::{Joined, JoinedDisk};
use crate::core::CoreReport;
use crate::disks::{Disk, DiskState, KnownDisk, KnownDisks};
use anyhow::{Result, bail};
use levee_core::store::Superblock;
use levee_proto::api::{RegisterDisk, Registered};
use levee_proto::{DiskId, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use tracing::{error, warn};
use uuid::Uuid;

/// The daemon's disks, by position, and those that were here before. Holds their locks.
pub struct Disks {
    all: BTreeMap<usize, Disk>,
    known: KnownDisks,
    /// What others know the lock of the daemon's directory by.
    dir_lock: String,
    /// Positions are not used again.
    next: usize,
    /// The disks that the cores have not recovered since the start.
    pub(super) opening: BTreeSet<usize>,
}

/// Disks as the cluster is told of them, by position.
pub(super) type Described = BTreeMap<usize, RegisterDisk>;

impl Disks {
    pub fn new(all: Vec<Disk>, known: KnownDisks, dir_lock: String) -> Disks {
        let next = all.len();
        let opening = (0..next).filter(|position| all[*position].superblock().is_some()).collect();
        Disks { all: all.into_iter().enumerate().collect(), known, dir_lock, next, opening }
    }

    /// The position, path and superblock of each disk that is being opened.
    pub(super) fn to_open(&self) -> Vec<(usize, PathBuf, Superblock)> {
        let of = |(position, disk): (&usize, &Disk)| Some((*position, disk.path.clone(), disk.superblock()?.clone()));
        self.all.iter().filter(|(position, _)| self.opening.contains(position)).filter_map(of).collect()
    }

    /// Whether all disks were registered before, so that they can be described without being opened.
    pub(super) fn are_all_known(&self) -> bool {
        self.all.values().all(|disk| disk.cluster().is_some() && self.known.of(disk.uuid()).is_some())
    }

    /// The locks that the daemon holds, as others know them.
    pub(super) fn locks(&self) -> Vec<String> {
        let of = |disk: &Disk| match &disk.state {
            DiskState::Owned(owned) => Some(owned.lock_name.clone()),
            DiskState::Missing { .. } => None,
        };
        [self.dir_lock.clone()].into_iter().chain(self.all.values().filter_map(of)).collect()
    }

    /// Disks that are the node's and cannot be used.
    pub(super) fn missing(&self) -> Vec<Uuid> {
        let is_missing = |disk: &&Disk| matches!(disk.state, DiskState::Missing { .. });
        self.all.values().filter(is_missing).map(Disk::uuid).collect()
    }

    /// The position of a disk, by its uuid.
    pub(super) fn position_of(&self, uuid: Uuid) -> Option<usize> {
        self.all.iter().find(|(_, disk)| disk.uuid() == uuid).map(|(position, _)| *position)
    }

    /// The position of the next disk that is added.
    pub(super) fn next_position(&mut self) -> usize {
        self.next += 1;
        self.next - 1
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn insert(&mut self, position: usize, disk: Disk) {
        self.all.insert(position, disk);
    }

    /// Lets go of a disk, and of its lock.
    pub(super) fn remove(&mut self, position: usize) -> Option<Disk> {
        self.all.remove(&position)
    }

    pub(super) fn get(&self, position: usize) -> Option<&Disk> {
        self.all.get(&position)
    }

    /// Where each disk is, or was last, by position.
    pub(super) fn paths(&self) -> BTreeMap<usize, PathBuf> {
        self.all.iter().map(|(position, disk)| (*position, disk.path.clone())).collect()
    }

    /// The position of the disk whose lock has this name.
    pub(super) fn position_of_lock(&self, name: &str) -> Option<usize> {
        let has_it = |disk: &Disk| matches!(&disk.state, DiskState::Owned(owned) if owned.lock_name == name);
        self.all.iter().find(|(_, disk)| has_it(disk)).map(|(position, _)| *position)
    }

    /// The position of the open disk at a path.
    pub(super) fn position_at(&self, path: &Path) -> Option<usize> {
        let is_there = |disk: &Disk| matches!(disk.state, DiskState::Owned(_)) && disk.path == path;
        self.all.iter().find(|(_, disk)| is_there(disk)).map(|(position, _)| *position)
    }

    /// The cluster that the disks belong to, if any of them has joined one.
    pub(super) fn cluster(&self) -> Result<Option<Uuid>> {
        let claimed: Vec<Uuid> = self.all.values().filter_map(Disk::cluster).collect();
        if claimed.windows(2).any(|w| w[0] != w[1]) {
            bail!("the disks belong to different clusters: start one daemon for each");
        }
        Ok(claimed.first().copied())
    }

    /// Who the disks say that this node is, and which ids they have.
    pub(super) fn claims(&self) -> (Option<NodeId>, BTreeMap<Uuid, DiskId>) {
        let claimed: Vec<_> = self.all.values().filter_map(Disk::superblock).filter(|s| s.is_claimed()).collect();
        let ids = claimed.iter().map(|s| (Uuid::from_bytes(s.disk_uuid), s.disk_id));
        (claimed.first().map(|s| s.node_id), ids.collect())
    }

    /// Every disk, also those that cannot be used: the cluster is to know that they are not.
    pub(super) fn describe(&self, cores: &[CoreReport]) -> Result<Described> {
        let one = |(i, disk): (&usize, &Disk)| {
            let shares = || cores.iter().filter_map(move |c| c.disks.get(i));
            let failed = shares().find_map(|s| s.failed.as_deref());
            let known = self.known.of(disk.uuid());
            let capacity = match known {
                Some(known) if self.opening.contains(i) => known.capacity,
                _ => shares().map(|s| s.capacity).sum(),
            };
            let described = disk.describe(known, capacity, failed)?;
            Ok((*i, described))
        };
        self.all.iter().map(one).collect()
    }

    /// The cluster has taken the node with these disks: claims them for it, and remembers them.
    pub(super) fn settle(&mut self, registered: &Registered, described: &Described) -> Result<Joined> {
        if registered.disks.len() != described.len() {
            bail!("the meta server named {} disks for {}", registered.disks.len(), described.len());
        }
        let ids: BTreeMap<usize, DiskId> = described.keys().copied().zip(registered.disks.iter().copied()).collect();
        for (position, disk) in &mut self.all {
            if let (DiskState::Owned(owned), Some(id)) = (&mut disk.state, ids.get(position)) {
                owned.claim(&disk.path, registered.cluster, registered.node, *id)?;
            }
        }
        self.remember(registered.cluster, &ids, described);
        let joined = |(position, id): (&usize, &DiskId)| {
            let missing = match &self.all.get(position)?.state {
                DiskState::Missing { why, .. } => Some(why.clone()),
                DiskState::Owned(_) => None,
            };
            Some((*position, JoinedDisk { id: *id, missing, is_opening: self.opening.contains(position) }))
        };
        let disks = ids.iter().filter_map(joined).collect();
        Ok(Joined { cluster: registered.cluster, node: registered.node, disks })
    }

    /// So that a disk that cannot be read at a later start can be named, and one that was added is taken again.
    fn remember(&mut self, cluster: Uuid, ids: &BTreeMap<usize, DiskId>, described: &Described) {
        let one = |(position, disk): (&usize, &Disk)| {
            let described = described.get(position)?;
            Some(KnownDisk {
                path: disk.path.clone(),
                cluster,
                uuid: described.uuid,
                disk: *ids.get(position)?,
                capacity: described.capacity,
                shards: described.shards,
                added: disk.added,
                class: disk.class,
                removed: false,
            })
        };
        let disks = self.all.iter().filter_map(one).collect();
        if let Err(e) = self.known.replace(disks) {
            warn!("{e:#}; a disk that fails before the next start will stop the daemon then");
        }
    }

    /// Does not take a disk again at the next start.
    pub(super) fn forget(&mut self, disk: &Disk) -> Result<()> {
        self.known.forget(disk.uuid())
    }
}

impl Disk {
    fn describe(&self, known: Option<&KnownDisk>, capacity: u64, failed: Option<&str>) -> Result<RegisterDisk> {
        let (path, class) = (self.path.display().to_string(), self.class);
        match &self.state {
            DiskState::Missing { known, .. } => {
                error!("disk {path} (disk {}) is not served", known.disk);
                Ok(RegisterDisk { uuid: known.uuid, path, capacity: known.capacity, shards: known.shards, class })
            }
            DiskState::Owned(owned) => {
                let uuid = owned.uuid();
                let capacity = match (failed, known) {
                    (None, _) => capacity,
                    (Some(_), Some(known)) => known.capacity,
                    (Some(why), None) => bail!("disk {path}: {why}"),
                };
                Ok(RegisterDisk { uuid, path, capacity, shards: owned.superblock.shards, class })
            }
        }
    }
}
