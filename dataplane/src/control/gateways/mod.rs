//! What gateways ask of the meta servers: chunks, other replica sets, where ancestors are, and what they have done
//! about versions. The data path waits for nothing else on this thread.

mod change;

use super::meta::MetaError;
use super::node::Node;
use crate::meta_requests::{AllocateAsk, Answer, Asked, ClaimAsk, PackAsk, ParentAsk, VersionsAsk};
use levee_core::control;
use levee_core::gateway::{Accomplished, NotDone};
use levee_core::sync::join_all;
use levee_proto::api::{
    AllocateChunks, ChunkInfo, ClaimVolume, Flattened, Moved, ParentInfo, Pruned, Sealed, VolumeVersions,
};
use levee_proto::{Epoch, VolumeId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Questions of one kind that are answered at the same time.
const ASKS: usize = 16;

/// Answers gateways.
pub struct Gateways {
    node: Rc<Node>,
    /// Volumes that cannot get chunks for now: the epoch of the gateway that has asked, and why.
    without_chunks: RefCell<BTreeMap<VolumeId, (Epoch, String)>>,
}

impl Gateways {
    pub fn new(node: Rc<Node>) -> Gateways {
        Gateways { node, without_chunks: RefCell::default() }
    }

    /// Runs until the cores have ended.
    pub async fn answer(self: &Rc<Self>, asked: &Asked) {
        tokio::join!(
            answer_all(&asked.allocate, async |ask| self.allocate(ask).await),
            answer_all(&asked.versions, async |ask| self.accomplished(ask).await),
            answer_all(&asked.parent, async |ask| self.find_parent(ask).await),
            answer_all(&asked.pack, async |ask| self.change_pack(ask).await),
            answer_all(&asked.claim, async |ask| self.claim(ask).await),
            self.change(&asked.change),
        );
    }

    /// Why a volume cannot get chunks for now, if its gateway of this epoch has asked for some in vain.
    pub fn waits_for_chunks(&self, volume: VolumeId, epoch: Epoch) -> Option<String> {
        let waiting = self.without_chunks.borrow();
        waiting.get(&volume).filter(|(asked, _)| *asked == epoch).map(|(_, why)| why.clone())
    }

    async fn allocate(&self, AllocateAsk { volume, epoch, indexes, answer }: AllocateAsk) {
        let allocated = self.node.meta.allocate(self.node.id(), &volume, &AllocateChunks { epoch, indexes }).await;
        let allocated: Answer<Vec<ChunkInfo>> = allocated.map(|a| a.chunks).map_err(refusal);
        match &allocated {
            Ok(_) => drop(self.without_chunks.borrow_mut().remove(&volume.caller.volume)),
            Err(NotDone::Retry(why) | NotDone::Full(why)) => {
                self.without_chunks.borrow_mut().insert(volume.caller.volume, (epoch, why.clone()));
            }
            Err(NotDone::Fenced(_)) => {}
        }
        let _ = answer.send(allocated).await;
    }

    async fn change_pack(&self, PackAsk { volume, request, answer }: PackAsk) {
        let _ = answer.send(self.node.meta.change_pack(self.node.id(), &volume, &request).await.map_err(refusal)).await;
    }

    async fn claim(&self, ClaimAsk { name, tenure, claim, answer }: ClaimAsk) {
        let request = ClaimVolume { node: self.node.id(), incarnation: self.node.incarnation, tenure, claim };
        let _ = answer.send(self.node.meta.claim(&name, &request).await.map_err(refusal)).await;
    }

    /// Reports what a gateway has done.
    async fn accomplished(&self, VersionsAsk { volume, epoch, what, answer }: VersionsAsk) {
        let (meta, by) = (&self.node.meta, &volume);
        let versions: Result<VolumeVersions, MetaError> = match what {
            Accomplished::Moved(version) => meta.moved(by, &Moved { epoch, version, held: true }).await,
            Accomplished::HoldGivenUp(version) => meta.moved(by, &Moved { epoch, version, held: false }).await,
            Accomplished::Sealed(version) => meta.sealed(by, &Sealed { epoch, version }).await,
            Accomplished::Pruned(number) => meta.pruned(by, &Pruned { epoch, number }).await,
            Accomplished::Flattened => meta.flattened(by, &Flattened { epoch }).await,
        };
        let _ = answer.send(versions.map_err(refusal)).await;
    }

    /// Finds out where a volume's ancestors are.
    async fn find_parent(&self, ask: ParentAsk) {
        let found: Answer<Option<ParentInfo>> =
            self.node.meta.parent(self.node.id(), &ask.volume).await.map(|p| p.parent).map_err(refusal);
        let _ = ask.answer.send(found).await;
    }
}

/// Answers questions as they come, some at a time.
async fn answer_all<A>(asks: &async_channel::Receiver<A>, answer: impl AsyncFn(A)) {
    let one_by_one = async || {
        while let Ok(ask) = asks.recv().await {
            answer(ask).await;
        }
    };
    join_all((0..ASKS).map(|_| one_by_one())).await;
}

/// What a failed call means to a gateway.
fn refusal(e: MetaError) -> NotDone {
    match e {
        MetaError::Refused(problem) => control::refusal(problem),
        MetaError::Unreachable(why) => NotDone::Retry(why),
    }
}
