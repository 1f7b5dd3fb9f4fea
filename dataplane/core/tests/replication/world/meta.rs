//! The meta server: which epochs, chunks, versions and snapshots volumes have.

use super::{BACKUP_SIZE, Backup, VOLUME, VOLUME_SIZE, Volume, World, core_of};
use levee_buffer::Bytes;
use levee_core::gateway::{Accomplished, NotDone, Options};
use levee_core::ports::Runtime;
use levee_core::replica::MAX_EPOCH_GAP;
use levee_core::store::NewReplica;
use levee_core::sync::join_all;
use levee_proto::api::{
    ChangedReplicas, ChunkInfo, DataKey, DiskState, MirrorInfo, Moves, OpenedEncryption, OpenedVolume, ParentInfo,
    ReplicaChange, ReplicaPlace, RestoreSource, Restoring, VolumeVersions,
};
use levee_proto::wire::Request;
use levee_proto::{ChunkId, ConfigNo, DiskId, Epoch, Era, Geometry, NodeId, ReplicaId, Version, View, VolumeId};
use std::cell::RefMut;
use std::collections::BTreeMap;
use std::time::Duration;

/// Chunk ids of one volume.
const CHUNKS_OF_VOLUME: u64 = 1000;

impl World {
    /// The volume was opened so often already.
    pub fn set_epoch(&self, id: VolumeId, epoch: Epoch) {
        self.0.volumes.borrow_mut().get_mut(&id).unwrap().epoch = epoch.0;
    }

    /// Has the volume's epochs begin anew; a node hears of it with [`World::tell_era`].
    pub fn begin_era(&self, id: VolumeId) {
        let mut volumes = self.0.volumes.borrow_mut();
        let volume = volumes.get_mut(&id).unwrap();
        volume.era = volume.era.next().unwrap();
    }

    pub fn tell_era(&self, id: VolumeId, node: NodeId) {
        let era = self.0.volumes.borrow()[&id].era;
        self.0.nodes.borrow()[&node].services.iter().for_each(|s| s.set_eras([(id, era)]));
    }

    /// Somebody fences the volume on a node at ever larger epochs, until none is left.
    pub async fn spend_epochs(&self, id: VolumeId, node: NodeId) {
        let services = self.0.nodes.borrow()[&node].services.clone();
        let steps = (0..Epoch::MAX.0).step_by(MAX_EPOCH_GAP as usize / 2).skip(1).chain([Epoch::MAX.0]);
        for epoch in steps {
            let fence = Request::Fence { volume: id, era: Era(0), epoch: Epoch(epoch), disks: vec![] };
            services.iter().for_each(|s| super::handle(s, fence.clone(), Bytes::new(), Box::new(|_, _| {})));
        }
        self.0.rt.sleep(Duration::from_secs(1)).await;
    }

    /// What the meta server answers to the next gateway of a volume.
    pub fn opened(&self, id: VolumeId) -> OpenedVolume {
        self.0.volumes.borrow_mut().get_mut(&id).unwrap().epoch += 1;
        let (parent, volumes) = (self.parent(id), self.0.volumes.borrow());
        let volume = &volumes[&id];
        OpenedVolume {
            id,
            name: format!("v{id}"),
            epoch: Epoch(volume.epoch),
            era: volume.era,
            version: volume.versions.version,
            size: volume.versions.size,
            copies: 3,
            min_copies: self.0.min_copies,
            geometry: Geometry::default(),
            chunks: volume.chunks.values().cloned().collect(),
            more: false,
            view: volume.versions.view.clone(),
            snapshots: volume.versions.snapshots.clone(),
            sealed: volume.versions.sealed,
            parent,
            restore: volume.restore.clone().filter(|_| volume.versions.flatten),
            versions: VolumeVersions { epoch: Epoch(volume.epoch), ..volume.versions.clone() },
            seizures: None,
            writer: None,
            salvage: None,
            confirm_reads: false,
            serial: None,
            baseline: None,
            read_only: volume.read_only,
            encryption: self.encryption(id),
        }
    }

    /// Encrypts a volume that was never opened, and all later ones, each with a key of its own.
    pub fn encrypt_from(&self, first: VolumeId) {
        self.0.encrypted_from.set(first);
    }

    fn encryption(&self, id: VolumeId) -> Option<Box<OpenedEncryption>> {
        let chain = std::iter::successors(Some(id), |id| Some(self.0.volumes.borrow()[id].parent.as_ref()?.0));
        let volumes: Vec<_> = chain.filter(|id| *id >= self.0.encrypted_from.get()).collect();
        let keys = volumes.iter().map(|id| DataKey { data: [id.0 as u8; 32], tweak: [!id.0 as u8; 32] }).collect();
        (!volumes.is_empty()).then(|| Box::new(OpenedEncryption { volumes, keys, problem: None }))
    }

    /// From now on the volume has another size, and a fenced disk tells of as many replicas at a time as a message has
    /// room for.
    pub fn enlarge(&self, size: u64) {
        self.change_versions(VOLUME, |v| v.size = size);
        self.0.page.set(Options::default().replicas_per_page);
    }

    /// All chunks of the volume are there, as if something had been written to each and thrown away: the gateway of an
    /// epoch has made them, which ended.
    pub async fn allocate_all(&self, epoch: Epoch) {
        let count = Geometry::default().chunk_count(self.versions(VOLUME).size);
        let chunks = self.allocate(VOLUME, epoch, (0..count).collect()).unwrap();
        for node in self.nodes() {
            let shards = self.0.nodes.borrow()[&node].shards.clone();
            let mut made = vec![];
            for chunk in &chunks {
                let here = chunk.replicas.iter().find(|r| r.node == node);
                let shard = &shards[usize::from(core_of(chunk.chunk))];
                made.extend(here.filter(|_| shard.replica(chunk.chunk).is_none()).map(|place| {
                    let (chunk, config) = (chunk.chunk, chunk.config);
                    let new = NewReplica { volume: VOLUME, chunk, replica: place.replica, config, adopted: epoch };
                    shard.create_replica(new)
                }));
            }
            assert!(join_all(made).await.iter().all(Result::is_ok));
        }
    }

    pub fn change_versions(&self, id: VolumeId, change: impl FnOnce(&mut VolumeVersions)) -> VolumeVersions {
        let mut volumes = self.0.volumes.borrow_mut();
        let volume = volumes.get_mut(&id).unwrap();
        let versions = &mut volume.versions;
        change(versions);
        versions.number += 1;
        VolumeVersions { epoch: Epoch(volume.epoch), ..volume.versions.clone() }
    }

    /// The meta server's part of taking a snapshot: it is pending. What the gateway is to be told, and the snapshot's
    /// view.
    pub fn begin_snapshot(&self, id: VolumeId) -> (VolumeVersions, View) {
        let view = self.versions(id).view;
        let versions = self.change_versions(id, |v| {
            v.pending = Some(v.version);
            v.snapshots.push(v.view.clone());
            v.version = v.version.next().unwrap();
            v.view.version = v.version;
        });
        (versions, view)
    }

    /// Another volume than the first.
    pub fn add_volume(&self) -> VolumeId {
        let mut volumes = self.0.volumes.borrow_mut();
        let id = VolumeId(volumes.len() as u64 + 1);
        volumes.insert(id, Volume::new(None));
        id
    }

    /// As [`World::begin_snapshot`], of a volume in a group: answers are to be held back.
    pub fn begin_in_group(&self, id: VolumeId) -> (VolumeVersions, View) {
        let (_, view) = self.begin_snapshot(id);
        (self.change_versions(id, |v| v.hold = Some(view.version)), view)
    }

    /// All of the group have moved.
    pub fn let_go(&self, id: VolumeId) -> VolumeVersions {
        self.change_versions(id, |v| v.hold = None)
    }

    /// Volumes whose gateways have told that they moved, and whether they hold answers back.
    pub fn moves(&self) -> Vec<(VolumeId, bool)> {
        self.0.moves.borrow().clone()
    }

    /// Nobody wants the snapshot any more.
    pub fn delete_snapshot(&self, id: VolumeId, view: &View) -> VolumeVersions {
        self.change_versions(id, |v| {
            v.snapshots.retain(|s| s != view);
            v.prune = true;
        })
    }

    /// The head goes on from a snapshot. The volume is detached.
    pub fn roll_back(&self, id: VolumeId, view: &View) {
        self.change_versions(id, |v| {
            v.view = view.rolled_back(v.version).unwrap();
            v.version = v.view.version;
        });
    }

    /// A volume that begins with what a snapshot shows.
    pub fn clone_volume(&self, from: VolumeId, view: &View) -> VolumeId {
        let mut volumes = self.0.volumes.borrow_mut();
        let id = VolumeId(volumes.len() as u64 + 1);
        volumes.insert(id, Volume::new(Some((from, view.clone()))));
        id
    }

    /// [`World::backup`] as a volume that others are cloned from.
    pub fn restore_backup(&self) -> VolumeId {
        let id = self.add_volume();
        self.change_versions(id, |v| (v.flatten, v.size) = (true, BACKUP_SIZE));
        let source =
            RestoreSource { repository: "r".into(), id: Default::default(), content: String::new(), size: BACKUP_SIZE };
        self.0.volumes.borrow_mut().get_mut(&id).unwrap().restore = Some(Box::new(source));
        id
    }

    pub fn backup(&self) -> RefMut<'_, Backup> {
        self.0.backup.borrow_mut()
    }

    /// A snapshot, to be attached for reading.
    pub fn reader(&self, of: VolumeId, view: &View) -> VolumeId {
        let id = self.clone_volume(of, view);
        self.0.volumes.borrow_mut().get_mut(&id).unwrap().read_only = true;
        id
    }

    /// How many chunks a volume has.
    pub fn chunks_of(&self, id: VolumeId) -> usize {
        self.0.volumes.borrow()[&id].chunks.len()
    }

    /// All that ancestors have is to be copied.
    pub fn flatten(&self, id: VolumeId) -> VolumeVersions {
        self.change_versions(id, |v| v.flatten = true)
    }

    /// As the meta server knows them.
    pub fn versions(&self, id: VolumeId) -> VolumeVersions {
        self.0.volumes.borrow()[&id].versions.clone()
    }

    /// What clones of a volume are told from now on: its snapshot can be read here as well.
    pub fn add_mirror(&self, of: VolumeId, mirror: VolumeId, view: &View) {
        self.0.mirrors.borrow_mut().push((of, mirror, view.clone()));
    }

    fn mirrors(&self, of: VolumeId) -> Vec<MirrorInfo> {
        let volumes = self.0.volumes.borrow();
        let all = self.0.mirrors.borrow();
        let info = |(_, volume, view): &(VolumeId, VolumeId, View)| MirrorInfo {
            volume: *volume,
            view: view.clone(),
            chunks: volumes[volume].chunks.values().cloned().collect(),
            more: false,
        };
        all.iter().filter(|(original, ..)| *original == of).map(info).collect()
    }

    pub fn parent(&self, id: VolumeId) -> Option<ParentInfo> {
        let (volume, view) = self.0.volumes.borrow()[&id].parent.clone()?;
        let parent = self.parent(volume).map(Box::new);
        let volumes = self.0.volumes.borrow();
        let of = &volumes[&volume];
        let chunks = of.chunks.values().cloned().collect();
        let is_restoring = of.restore.is_some() && of.versions.sealed < Version::FIRST;
        let gateway = self.0.gateways.borrow().get(&volume).filter(|g| g.stopped().is_none()).map(|_| NodeId(1));
        Some(ParentInfo {
            volume,
            view,
            size: if of.restore.is_some() { BACKUP_SIZE } else { VOLUME_SIZE },
            geometry: Geometry::default(),
            copies: 3,
            chunks,
            more: false,
            parent,
            mirrors: self.mirrors(volume),
            restoring: is_restoring.then_some(Restoring { gateway }),
        })
    }

    pub fn accomplished(&self, id: VolumeId, epoch: Epoch, what: Accomplished) -> Result<VolumeVersions, NotDone> {
        self.check_epoch(id, epoch)?;
        if what == Accomplished::Flattened {
            self.0.volumes.borrow_mut().get_mut(&id).unwrap().parent = None;
        }
        if let Accomplished::Moved(_) | Accomplished::HoldGivenUp(_) = what {
            self.0.moves.borrow_mut().push((id, matches!(what, Accomplished::Moved(_))));
        }
        let is_backup = self.0.volumes.borrow()[&id].restore.is_some();
        Ok(self.change_versions(id, |v| match what {
            Accomplished::Moved(_) => {}
            Accomplished::HoldGivenUp(_) => v.hold = None,
            Accomplished::Sealed(version) => {
                v.sealed = v.sealed.max(version);
                v.pending = v.pending.filter(|p| *p > version);
            }
            Accomplished::Pruned(number) => v.prune &= v.number != number,
            Accomplished::Flattened if is_backup => {
                (v.flatten, v.pending) = (false, Some(v.version));
                v.snapshots.push(v.view.clone());
                v.version = v.version.next().unwrap();
                v.view.version = v.version;
            }
            Accomplished::Flattened => v.flatten = false,
        }))
    }

    pub(super) fn check_epoch(&self, id: VolumeId, epoch: Epoch) -> Result<(), NotDone> {
        match epoch.0 == self.0.volumes.borrow()[&id].epoch {
            true => Ok(()),
            false => Err(NotDone::Fenced("a newer epoch exists".into())),
        }
    }

    /// The operator's word about a disk. Gateways are to be told ([`Gateway::evacuate`]).
    pub fn set_disk(&self, node: NodeId, state: DiskState) -> BTreeMap<DiskId, DiskState> {
        let mut leaving = self.0.leaving.borrow_mut();
        match state {
            DiskState::InService => leaving.remove(&DiskId(node.0)),
            state => leaving.insert(DiskId(node.0), state),
        };
        leaving.clone()
    }

    /// The member of chunk `index` on one node is to be put on another. Gateways are to be told
    /// ([`Gateway::move_replicas`]).
    pub fn move_copy(&self, index: u32, from: NodeId, to: NodeId) -> Moves {
        let replica = self.0.volumes.borrow()[&VOLUME].chunks[&index].replicas.iter().find(|r| r.node == from).copied();
        let mut wanted = self.0.wanted.borrow_mut();
        wanted.extend(replica.map(|r| (r.replica, to)));
        wanted.keys().map(|id| (*id, replica.filter(|r| r.replica == *id).map(|_| index))).collect()
    }

    /// Nothing is to be moved any more.
    pub fn move_nothing(&self) -> Moves {
        self.0.wanted.borrow_mut().clear();
        Moves::new()
    }

    /// Whether requests for a clone's ancestors fail.
    pub fn fail_lookups(&self, fail: bool) {
        self.0.fail_lookups.set(fail);
    }

    /// Whether requests for changes of replica sets fail without effect.
    pub fn fail_changes(&self, fail: bool) {
        self.0.fail_changes.set(fail);
    }

    /// Whether the answers to changes of replica sets are lost.
    pub fn mute_changes(&self, mute: bool) {
        self.0.mute_changes.set(mute);
        self.0.mute_commits.set(mute);
    }

    /// Changes of replica sets made so far.
    pub fn changes(&self) -> u64 {
        self.0.changes.get()
    }

    /// How many chunks were given back.
    pub fn freed(&self) -> u64 {
        self.0.freed.get()
    }

    /// Where the chunk at this position is.
    pub fn members(&self, index: u32) -> Vec<NodeId> {
        self.members_of(VOLUME, index)
    }

    pub fn members_of(&self, id: VolumeId, index: u32) -> Vec<NodeId> {
        self.0.volumes.borrow()[&id].chunks[&index].replicas.iter().map(|r| r.node).collect()
    }

    pub fn change(&self, id: VolumeId, epoch: Epoch, changes: Vec<ReplicaChange>) -> Result<ChangedReplicas, NotDone> {
        self.check_epoch(id, epoch)?;
        if self.0.fail_changes.get() {
            return Err(NotDone::Retry("no leader".into()));
        }
        let (mut answer, mut refused) = (vec![], None);
        for change in changes {
            let mut volumes = self.0.volumes.borrow_mut();
            let chunks = &mut volumes.get_mut(&id).unwrap().chunks;
            let frees = |info: &ChunkInfo| info.replicas.iter().all(|r| change.remove.contains(&r.replica));
            if change.add == 0 && chunks.get(&change.index).is_none_or(frees) {
                self.0.freed.set(self.0.freed.get() + u64::from(chunks.remove(&change.index).is_some()));
                continue;
            }
            let info = chunks.get_mut(&change.index).expect("a chunk that exists");
            if info.config == change.config && self.changed(info, &change).is_none() {
                refused = Some("no node is free".to_string());
            }
            answer.push(info.clone());
        }
        match self.0.mute_changes.get() {
            true => Err(NotDone::Retry("the answer was lost".into())),
            false => Ok(ChangedReplicas { chunks: answer, refused }),
        }
    }

    fn changed(&self, info: &mut ChunkInfo, change: &ReplicaChange) -> Option<()> {
        let mut stay: Vec<_> = info.replicas.iter().filter(|r| !change.remove.contains(&r.replica)).copied().collect();
        assert!(stay.len() + usize::from(change.add) >= 3 && !stay.is_empty(), "{change:?} of {info:?}");
        for _ in 0..change.add {
            let leaving = self.0.leaving.borrow();
            let is_free = |n: &NodeId| !leaving.contains_key(&DiskId(n.0)) && !stay.iter().any(|r| r.node == *n);
            let free: Vec<NodeId> = self.nodes().into_iter().filter(is_free).collect();
            let mut up: Vec<NodeId> = free.iter().copied().filter(|n| self.is_up(*n)).collect();
            let wanted = self.0.wanted.borrow();
            if let Some(target) = info.replicas.iter().find_map(|r| wanted.get(&r.replica)).filter(|t| up.contains(t)) {
                up = vec![*target];
            }
            let node = *up.get(self.below(up.len().max(1) as u64) as usize)?;
            let replica = ReplicaId(self.0.last_replica.get() + 1);
            self.0.last_replica.set(replica.0);
            stay.push(ReplicaPlace { replica, node, disk: DiskId(node.0) });
        }
        info.replicas = stay;
        info.config = ConfigNo(info.config.0 + 1);
        self.0.changes.set(self.0.changes.get() + 1);
        Some(())
    }

    pub fn allocate(&self, volume: VolumeId, epoch: Epoch, indexes: Vec<u32>) -> Result<Vec<ChunkInfo>, NotDone> {
        self.check_epoch(volume, epoch)?;
        let nodes = self.nodes();
        let mut volumes = self.0.volumes.borrow_mut();
        let chunks = &mut volumes.get_mut(&volume).unwrap().chunks;
        let made = indexes.into_iter().map(|index| {
            // Ids are never used again.
            let id = (volume.0 - 1) * CHUNKS_OF_VOLUME + u64::from(index) + 1 + self.0.freed.get() * 100_000;
            let place = |k: u64| {
                let node = nodes[((id + k) % nodes.len() as u64) as usize];
                ReplicaPlace { replica: ReplicaId(id * 10 + k), node, disk: DiskId(node.0) }
            };
            let info = ChunkInfo {
                index,
                chunk: ChunkId(id),
                config: ConfigNo::FIRST,
                replicas: (0..3).map(place).collect(),
                pack: None,
                retired: Vec::new(),
                quorum: None,
            };
            chunks.entry(index).or_insert(info).clone()
        });
        Ok(made.collect())
    }
}
