//! The meta server's part in packs. What it drops is deleted at once. Nodes above 7 have hard disks.

use super::{TestGateway, World, core_of};
use levee_buffer::Bytes;
use levee_core::gateway::{NotDone, Options};
use levee_core::ports::Runtime;
use levee_proto::api::{
    ChangedPack, ChunkInfo, ColdOrders, ColdPolicy, DiskClass, FragmentInfo, PackInfo, PackStep, ReplicaPlace,
};
use levee_proto::wire::{BlockKind, Crcs, Scope};
use levee_proto::{BLOCK_SIZE, ChunkId, ConfigNo, DiskId, Epoch, NodeId, ReplicaId, Seq, Version, VolumeId};
use std::time::Duration;

impl World {
    /// Chunks of any size are packed, and a day of heat passes in 86 seconds.
    pub fn attach_for_packs(&self, id: VolumeId) -> (TestGateway, u64) {
        let options = Options { min_pack_blocks: 1, heat_window: Duration::from_millis(10), ..Options::default() };
        self.attach_with(self.opened(id), options)
    }

    pub fn set_cold(&self, id: VolumeId, gateway: &TestGateway, policy: ColdPolicy, pass: bool) {
        let orders = ColdOrders { policy: Some(policy), class: policy.class, pass, frees_all: pass, reserved: None };
        gateway.set_versions(self.change_versions(id, |v| v.cold = Some(Box::new(orders)))).unwrap();
    }

    /// The pack of the first chunk.
    pub fn pack_of(&self, id: VolumeId) -> Option<PackInfo> {
        self.0.volumes.borrow()[&id].chunks.get(&0)?.pack.as_deref().cloned()
    }

    pub fn keep_deleted(&self) {
        self.0.keeps_deleted.set(true);
    }

    /// Only the responses to commits of packs get lost, until [`World::mute_changes`] is called.
    pub fn mute_commits(&self) {
        self.0.mute_commits.set(true);
    }

    pub fn is_reserved(&self, id: VolumeId) -> bool {
        self.0.volumes.borrow()[&id].reserved.is_some()
    }

    pub fn change_pack(&self, id: VolumeId, epoch: Epoch, step: PackStep) -> Result<ChangedPack, NotDone> {
        self.check_epoch(id, epoch)?;
        let (index, is_muted) = match step {
            PackStep::Begin { code, class, .. } => {
                let (pack, version) = (ChunkId(self.next_id() * 2), Version(0));
                let pack = PackInfo { id: pack, code, version, data_blocks: 0, fragment_blocks: 0, fragments: vec![] };
                return Ok(self.reserve(id, pack, (0..code.width()).collect(), class));
            }
            PackStep::BeginMove { index, fragment, class, .. } => {
                let pack = self.0.volumes.borrow()[&id].chunks[&index].pack.clone().unwrap();
                return Ok(self.reserve(id, *pack, vec![fragment], class));
            }
            PackStep::Commit { index, number, data_blocks, fragment_blocks, .. } => {
                let (reserved, versions) = (self.take_reserved(id), self.versions(id));
                match reserved.map(|pack| PackInfo { version: versions.version, data_blocks, fragment_blocks, ..pack })
                {
                    Some(pack) if number == versions.number => self.replace(id, index, pack),
                    other => other.iter().for_each(|pack| self.delete_fragments(pack)),
                }
                (index, self.0.mute_commits.get())
            }
            PackStep::CommitMove { index, .. } => {
                self.take_reserved(id).iter().for_each(|new| self.move_fragment(id, index, new.fragments[0]));
                (index, self.0.mute_commits.get())
            }
            PackStep::Abort => {
                self.take_reserved(id).iter().for_each(|pack| self.delete_fragments(pack));
                (0, false)
            }
            PackStep::EndPass { .. } | PackStep::FailPass { .. } => {
                self.0.volumes.borrow_mut().get_mut(&id).unwrap().versions.cold.as_mut().unwrap().pass = false;
                (0, false)
            }
        };
        let chunk = self.0.volumes.borrow()[&id].chunks.get(&index).cloned();
        if is_muted {
            Err(NotDone::Retry("the response was lost".into()))
        } else {
            Ok(ChangedPack { chunk, ..ChangedPack::default() })
        }
    }

    fn next_id(&self) -> u64 {
        self.0.last_replica.replace(self.0.last_replica.get() + 1) + 1
    }

    fn take_reserved(&self, id: VolumeId) -> Option<PackInfo> {
        self.0.volumes.borrow_mut().get_mut(&id).unwrap().reserved.take()
    }

    /// Fragments go to the last nodes that can take them, away from the first chunk's replicas.
    fn reserve(&self, id: VolumeId, pack: PackInfo, numbers: Vec<u8>, class: Option<DiskClass>) -> ChangedPack {
        self.take_reserved(id).iter().for_each(|pack| self.delete_fragments(pack));
        let class_of = |node: NodeId| if node.0 > 7 { DiskClass::Hdd } else { DiskClass::Ssd };
        let free = self.nodes().into_iter().rev().filter(|node| {
            let is_taken = pack.fragments.iter().any(|fragment| fragment.node == *node);
            let is_leaving = self.0.leaving.borrow().contains_key(&DiskId(node.0));
            self.is_up(*node) && !is_taken && !is_leaving && class.is_none_or(|class| class == class_of(*node))
        });
        let new = |(number, node): (&u8, NodeId)| {
            let (replica, disk) = (ReplicaId(self.next_id()), DiskId(node.0));
            FragmentInfo { number: *number, replica, node, disk, class: class_of(node) }
        };
        let fragments: Vec<_> = numbers.iter().zip(free).map(new).collect();
        if fragments.len() < numbers.len() {
            return ChangedPack { refused: Some("no node is free".into()), ..ChangedPack::default() };
        }
        let reserved = Some(PackInfo { fragments, ..pack });
        self.0.volumes.borrow_mut().get_mut(&id).unwrap().reserved.clone_from(&reserved);
        ChangedPack { reserved, ..ChangedPack::default() }
    }

    fn replace(&self, id: VolumeId, index: u32, pack: PackInfo) {
        let old = self.0.volumes.borrow()[&id].chunks[&index].clone();
        let replicas = old.replicas.iter().map(|place| ReplicaPlace { replica: ReplicaId(self.next_id()), ..*place });
        let (chunk, config) = (pack.successor(), ConfigNo::FIRST_OF_SUCCESSOR);
        let new = ChunkInfo {
            index,
            chunk,
            config,
            replicas: replicas.collect(),
            pack: Some(Box::new(pack)),
            retired: Vec::new(),
            quorum: None,
        };
        self.0.volumes.borrow_mut().get_mut(&id).unwrap().chunks.insert(index, new);
        old.replicas.iter().for_each(|place| self.delete(old.chunk, *place));
        old.pack.iter().for_each(|pack| self.delete_fragments(pack));
    }

    fn move_fragment(&self, id: VolumeId, index: u32, new: FragmentInfo) {
        let mut volumes = self.0.volumes.borrow_mut();
        let pack = volumes.get_mut(&id).unwrap().chunks.get_mut(&index).unwrap().pack.as_mut().unwrap();
        let old = std::mem::replace(&mut pack.fragments[usize::from(new.number)], new);
        self.delete(pack.id, old.place());
    }

    fn delete_fragments(&self, pack: &PackInfo) {
        pack.fragments.iter().for_each(|fragment| self.delete(pack.id, fragment.place()));
    }

    pub fn delete(&self, chunk: ChunkId, place: ReplicaPlace) {
        let service = self.0.nodes.borrow()[&place.node].services.get(usize::from(core_of(chunk))).cloned();
        if let Some(service) = service.filter(|_| !self.0.keeps_deleted.get()) {
            self.0.rt.spawn(async move { drop(service.delete(place.disk, chunk, place.replica).await) });
        }
    }

    /// Overwrites a block of a fragment behind the gateway's back, with a matching checksum; or removes it.
    pub async fn tamper(&self, pack: &PackInfo, number: u8, block: u32, byte: Option<u8>) {
        let node = pack.fragments[usize::from(number)].node;
        let shard = self.0.nodes.borrow()[&node].shards[usize::from(core_of(pack.id))].clone();
        let meta = shard.replica(pack.id).unwrap();
        let Some(byte) = byte else {
            let absent = levee_proto::wire::BlockEntry::absent(block);
            let epoch = meta.adopted.next().unwrap();
            return shard.repair(pack.id, epoch, Scope::Named, vec![absent], Bytes::new()).await.unwrap();
        };
        let (data, seq) = (Bytes::from(vec![byte; BLOCK_SIZE]), Seq(meta.max_seq.0 + 1));
        shard.write(pack.id, BlockKind::Data, Version::FIRST, seq, block, 1, Crcs::of(&data), data).await.unwrap();
    }
}
