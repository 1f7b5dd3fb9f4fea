//! The cluster as a gateway of the simulation sees it.

use crate::meta::MetaError;
use crate::process::{Process, core_of_shard};
use crate::world::World;
use levee_buffer::Bytes;
use levee_core::control::refusal;
use levee_core::gateway::{Accomplished, Answer, Backlogs, Cluster, Done, Gateway, NotDone};
use levee_core::ports::Runtime;
use levee_core::shared::SharedBlocks;
use levee_meta_state::{Change, OnVolume, Placing};
use levee_proto::api::{
    AllocateChunks, AttachmentId, ByteRange, ChangePack, ChangeReplicas, ChangedPack, ChangedReplicas, ChunkInfo,
    Flattened, Moved, PackStep, ParentInfo, Pruned, ReplicaChange, RestoreSource, Sealed, VolumeVersions,
};
use levee_proto::wire::Request;
use levee_proto::{ChunkId, DiskId, Epoch, NodeId};
use levee_testing::TestRuntime;
use std::fmt::Debug;
use std::rc::Rc;

pub type SimGateway = Gateway<TestRuntime, Links>;

/// One gateway's links. A cheap handle.
#[derive(Clone)]
pub struct Links {
    world: World,
    process: Rc<Process>,
    volume: String,
    caller: AttachmentId,
    epoch: Epoch,
}

impl Links {
    pub fn new(world: World, process: Rc<Process>, volume: String, caller: AttachmentId, epoch: Epoch) -> Links {
        Links { world, process, volume, caller, epoch }
    }

    /// Asks the meta servers as this gateway.
    async fn ask<C: Change + Debug>(&self, command: C) -> Result<C::Answer, MetaError> {
        self.world.meta().ask_as(&self.process, self.caller, command).await
    }
}

impl Cluster for Links {
    fn cores(&self, _: NodeId) -> u16 {
        self.world.setup().cores
    }

    fn core_of(&self, _: NodeId, _: DiskId, chunk: ChunkId) -> u16 {
        let shard = (chunk.0 % u64::from(self.world.setup().shards)) as u16;
        core_of_shard(shard, self.world.setup().cores)
    }

    fn call(&self, node: NodeId, core: u16, request: Request, data: Bytes, done: impl FnOnce(Answer) + 'static) {
        let done: Done = Box::new(done);
        self.world.net().call(&self.process, node, core, request, data, done);
    }

    fn backlogs(&self) -> &Backlogs {
        &self.process.backlogs
    }

    fn change(&self, changes: Vec<ReplicaChange>) -> impl Future<Output = Result<ChangedReplicas, NotDone>> + 'static {
        let this = self.clone();
        async move {
            let request = ChangeReplicas { epoch: this.epoch, changes };
            let (name, alive, full) = (this.volume.clone(), this.world.meta().alive(), Default::default());
            this.ask(Placing { name, request, alive, full, space: None }).await.map_err(not_done)
        }
    }

    fn allocate(&self, indexes: Vec<u32>) -> impl Future<Output = Result<Vec<ChunkInfo>, NotDone>> + 'static {
        let this = self.clone();
        async move {
            let request = AllocateChunks { epoch: this.epoch, indexes };
            let (name, alive, full) = (this.volume.clone(), this.world.meta().alive(), Default::default());
            let allocated = this.ask(Placing { name, request, alive, full, space: None }).await.map_err(not_done)?;
            Ok(allocated.chunks)
        }
    }

    fn change_pack(&self, step: PackStep) -> impl Future<Output = Result<ChangedPack, NotDone>> + 'static {
        let this = self.clone();
        async move {
            this.world.meta().is_committing().set(matches!(step, PackStep::Commit { .. }));
            let request = ChangePack { epoch: this.epoch, step };
            let (name, alive, full) = (this.volume.clone(), this.world.meta().alive(), Default::default());
            let changed = this.ask(Placing { name, request, alive, full, space: None }).await;
            if this.world.meta().withholds_pack_responses() {
                return Err(not_done(MetaError::Unreachable));
            }
            changed.inspect(|_| this.world.meta().is_committing().set(false)).map_err(not_done)
        }
    }

    fn accomplished(&self, what: Accomplished) -> impl Future<Output = Result<VolumeVersions, NotDone>> + 'static {
        let this = self.clone();
        async move {
            let (name, epoch) = (this.volume.clone(), this.epoch);
            let moved = |name, version, held| OnVolume { name, request: Moved { epoch, version, held } };
            let versions = match what {
                Accomplished::Moved(version) => this.ask(moved(name, version, true)).await,
                Accomplished::HoldGivenUp(version) => this.ask(moved(name, version, false)).await,
                Accomplished::Sealed(version) => this.ask(OnVolume { name, request: Sealed { epoch, version } }).await,
                Accomplished::Pruned(number) => this.ask(OnVolume { name, request: Pruned { epoch, number } }).await,
                Accomplished::Flattened => this.ask(OnVolume { name, request: Flattened { epoch } }).await,
            };
            let versions = versions.map_err(not_done)?;
            // They are followed at once.
            this.world.moved(this.caller.volume, versions.version, epoch);
            Ok(versions)
        }
    }

    fn parent(&self) -> impl Future<Output = Result<Option<ParentInfo>, NotDone>> + 'static {
        let this = self.clone();
        async move { this.world.meta().parent(&this.process, this.caller, &this.volume).await.map_err(not_done) }
    }

    fn read_backup(
        &self,
        source: &RestoreSource,
        range: ByteRange,
    ) -> impl Future<Output = Result<Bytes, NotDone>> + 'static {
        let (world, id) = (self.world.clone(), source.id);
        assert!(range.length > 0 && range.offset + range.length <= source.size, "repositories refuse {range:?}");
        async move {
            world.rt().sleep(world.some_time(30)).await;
            world
                .backups()
                .read(&world, id, range)
                .ok_or_else(|| NotDone::Retry("the repository cannot be reached".into()))
        }
    }

    fn shared(&self) -> Option<&SharedBlocks> {
        self.process.shared.as_ref()
    }
}

fn not_done(error: MetaError) -> NotDone {
    match error {
        MetaError::Refused(problem) => refusal(problem),
        MetaError::Unreachable => NotDone::Retry("the meta server cannot be reached".into()),
    }
}
