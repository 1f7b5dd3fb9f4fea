//! Reading a snapshot's packed blocks for the checks. The shipping code decodes them, as it would for a clone, but it
//! calls the daemons directly and gets the map from the state.

use crate::encryption;
use crate::process::core_of_shard;
use crate::world::World;
use levee_buffer::Bytes;
use levee_core::gateway::{Accomplished, Answer, Backlogs, Cluster, Failure, Gateway, LinkDown, NotDone, Options};
use levee_core::ports::Runtime;
use levee_core::sync::timeout;
use levee_proto::api::{
    ByteRange, ChangedPack, ChangedReplicas, ChunkInfo, OpenedVolume, PackStep, ParentInfo, ReplicaChange,
    RestoreSource, VolumeVersions,
};
use levee_proto::wire::Request;
use levee_proto::{BLOCK_SIZE, ChunkId, DiskId, Epoch, NodeId, Version, View, VolumeId};
use std::future::ready;
use std::rc::Rc;
use std::time::Duration;

/// A process that dies, or is stopped, never responds.
const MAX_WAIT: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct Direct {
    world: World,
    volume: VolumeId,
    view: View,
    backlogs: Rc<Backlogs>,
}

impl Direct {
    fn map(&self) -> Option<ParentInfo> {
        let state = self.world.meta().state();
        let volume = state.volume(self.volume)?;
        Some(ParentInfo {
            volume: self.volume,
            view: self.view.clone(),
            size: volume.size,
            geometry: volume.geometry,
            copies: volume.copies,
            chunks: volume.chunks.iter().map(|(index, chunk)| chunk.info(*index)).collect(),
            more: false,
            parent: None,
            mirrors: vec![],
            restoring: None,
        })
    }
}

fn not_needed<T>() -> std::future::Ready<Result<T, NotDone>> {
    ready(Err(NotDone::Retry("a reader of a snapshot changes nothing".into())))
}

impl Cluster for Direct {
    fn cores(&self, _: NodeId) -> u16 {
        self.world.setup().cores
    }

    fn core_of(&self, _: NodeId, _: DiskId, chunk: ChunkId) -> u16 {
        core_of_shard((chunk.0 % u64::from(self.world.setup().shards)) as u16, self.world.setup().cores)
    }

    fn call(&self, node: NodeId, core: u16, request: Request, data: Bytes, done: impl FnOnce(Answer) + 'static) {
        let world = self.world.clone();
        self.world.rt().spawn(async move {
            world.rt().sleep(Duration::from_micros(1)).await;
            match world.nodes().iter().find(|n| n.id == node).and_then(|n| n.process.borrow().clone()) {
                Some(process) => {
                    process.handle(core, request, data, Box::new(move |reply, data| done(Ok((reply, data)))))
                }
                None => done(Err(LinkDown("the node is down".into()))),
            }
        });
    }

    fn backlogs(&self) -> &Backlogs {
        &self.backlogs
    }

    fn change(&self, _: Vec<ReplicaChange>) -> impl Future<Output = Result<ChangedReplicas, NotDone>> + 'static {
        not_needed()
    }

    fn allocate(&self, _: Vec<u32>) -> impl Future<Output = Result<Vec<ChunkInfo>, NotDone>> + 'static {
        not_needed()
    }

    fn change_pack(&self, _: PackStep) -> impl Future<Output = Result<ChangedPack, NotDone>> + 'static {
        not_needed()
    }

    fn accomplished(&self, _: Accomplished) -> impl Future<Output = Result<VolumeVersions, NotDone>> + 'static {
        not_needed()
    }

    fn parent(&self) -> impl Future<Output = Result<Option<ParentInfo>, NotDone>> + 'static {
        ready(Ok(self.map()))
    }

    fn read_backup(&self, _: &RestoreSource, _: ByteRange) -> impl Future<Output = Result<Bytes, NotDone>> + 'static {
        not_needed()
    }
}

fn reader_of(parent: ParentInfo) -> OpenedVolume {
    let (epoch, version) = (Epoch(1), Version::FIRST);
    OpenedVolume {
        id: VolumeId(0),
        name: "check".into(),
        epoch,
        era: Default::default(),
        version,
        size: parent.size,
        copies: 1,
        min_copies: 1,
        geometry: parent.geometry,
        chunks: vec![],
        more: false,
        view: View::default(),
        snapshots: vec![],
        sealed: Version(0),
        parent: Some(parent),
        restore: None,
        versions: VolumeVersions { epoch, version, ..VolumeVersions::default() },
        encryption: None,
        read_only: true,
        seizures: None,
        writer: None,
        salvage: None,
        confirm_reads: false,
        serial: None,
        baseline: None,
    }
}

/// Those of the volume's blocks that can be read now.
pub async fn read(world: &World, volume: VolumeId, view: &View, blocks: &[u64]) -> Vec<(u64, Bytes)> {
    let direct = Direct { world: world.clone(), volume, view: view.clone(), backlogs: Rc::default() };
    let Some(parent) = direct.map().filter(|_| !blocks.is_empty()) else { return vec![] };
    let (geometry, mut seen) = (parent.geometry, vec![]);
    let gateway = Gateway::open(world.rt().clone(), direct, NodeId(0), reader_of(parent), Options::default());
    for block in blocks {
        let at = block * BLOCK_SIZE as u64;
        let stored = match timeout(world.rt(), MAX_WAIT, gateway.read(at, BLOCK_SIZE)).await {
            Some(Ok(pieces)) => Bytes::from(pieces.concat()),
            Some(Err(Failure::Lost)) if world.meta().state().recovery_info().generation == 0 => {
                world.fail("snapshots", &format!("block {block} of volume {volume} is lost in {view:?}"));
                break;
            }
            _ => break,
        };
        let place = geometry.locate(at, BLOCK_SIZE as u64);
        let plain = match *stored == [0; BLOCK_SIZE] {
            true => Some(stored),
            false => encryption::decrypt(world, volume, place.chunk_index, place.offset / BLOCK_SIZE as u32, stored),
        };
        seen.extend(plain.map(|plain| (*block, plain)));
    }
    gateway.stop("the snapshot was read");
    seen
}
