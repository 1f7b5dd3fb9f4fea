//! What is asked of the meta server, until it gives a good answer. That a newer epoch exists is seen to here.

use super::Peers;
use crate::gateway::cluster::{Accomplished, Cluster, NotDone};
use crate::ports::Runtime;
use levee_proto::api::{ChangedPack, ChangedReplicas, ChunkInfo, PackStep, ParentInfo, ReplicaChange, VolumeVersions};
use std::cell::Cell;
use std::fmt::Display;
use std::time::Duration;
use tracing::{debug, warn};

/// Before the meta server is asked again.
const RETRY_CHANGE: Duration = Duration::from_millis(100);
const RETRY: Duration = Duration::from_millis(250);

/// One part of a count, until it is dropped.
struct Counted<'a> {
    count: &'a Cell<u64>,
    is_in: Cell<bool>,
}

impl Counted<'_> {
    fn set(&self, is_in: bool) {
        self.count.update(|count| count + u64::from(is_in) - u64::from(self.is_in.replace(is_in)));
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.set(false);
    }
}

impl<R: Runtime, C: Cluster> Peers<R, C> {
    /// Asks for chunks at these positions. `None`: the gateway stopped.
    pub async fn allocate<E: Display>(
        &self,
        indexes: Vec<u32>,
        check: impl Fn(&[ChunkInfo]) -> Result<(), E>,
    ) -> Option<Vec<ChunkInfo>> {
        let starved = Counted { count: &self.volume.counters.without_chunks, is_in: Cell::new(false) };
        let ask = async || {
            let response = self.cluster.allocate(indexes.clone()).await;
            starved.set(matches!(response, Err(NotDone::Full(_))));
            response
        };
        self.insist("writes wait for new chunks", RETRY, ask, |chunks| check(chunks)).await
    }

    /// Asks for changes of replica sets. `None`: the gateway stopped. `waiting`: what waits for the answer, for the
    /// log.
    pub async fn change<E: Display>(
        &self,
        changes: &[ReplicaChange],
        waiting: &str,
        check: impl Fn(&ChangedReplicas) -> Result<(), E>,
    ) -> Option<ChangedReplicas> {
        self.insist(waiting, RETRY_CHANGE, || self.cluster.change(changes.to_vec()), check).await
    }

    /// Repeats the step until its outcome is known. `None`: the gateway stopped.
    pub async fn change_pack<E: Display>(
        &self,
        step: PackStep,
        check: impl Fn(&ChangedPack) -> Result<(), E>,
    ) -> Option<ChangedPack> {
        let request = || self.cluster.change_pack(step.clone());
        self.insist("a pack waits for the meta server", RETRY_CHANGE, request, check).await
    }

    /// Tells what was done about the volume's versions; answers them as they are then. `None`: the gateway stopped.
    pub async fn accomplished(&self, what: Accomplished) -> Option<VolumeVersions> {
        let check = |_: &VolumeVersions| Ok::<_, String>(());
        let waiting = format!("{what:?} is not known to the meta server");
        self.insist(&waiting, RETRY, || self.cluster.accomplished(what), check).await
    }

    /// Asks once where the volume's ancestors are. `None`: it has none any more.
    pub async fn find_ancestors(&self) -> Result<Option<ParentInfo>, NotDone> {
        let (volume, parent) = (self.volume.name(), self.cluster.parent().await);
        match &parent {
            Ok(Some(_)) => {}
            // It was flattened; whoever did it holds everything.
            Ok(None) => debug!(%volume, "the meta server knows of no ancestors"),
            Err(NotDone::Fenced(why)) => self.depose(why),
            Err(NotDone::Retry(why) | NotDone::Full(why)) => debug!(%volume, "the ancestors were not found: {why}"),
        }
        parent
    }

    /// Asks until there is an answer that `check` accepts. The same trouble is told once.
    pub(super) async fn insist<T, E: Display>(
        &self,
        waiting: &str,
        retry: Duration,
        ask: impl AsyncFn() -> Result<T, NotDone>,
        check: impl Fn(&T) -> Result<(), E>,
    ) -> Option<T> {
        let (volume, mut told) = (self.volume.name(), None);
        let pending = Counted { count: &self.pending_requests, is_in: Cell::new(false) };
        pending.set(true);
        while !self.volume.is_stopped() {
            let why = match ask().await {
                Ok(answer) => match check(&answer) {
                    Ok(()) => return Some(answer),
                    Err(e) => format!("its answer is refused: {e}"),
                },
                Err(NotDone::Retry(why) | NotDone::Full(why)) => why,
                Err(NotDone::Fenced(why)) => {
                    self.depose(&why);
                    return None;
                }
            };
            if !self.volume.is_stopped() && told.as_ref() != Some(&why) {
                warn!(%volume, "{waiting}: {why}");
                told = Some(why);
            }
            self.volume.pause(retry).await;
        }
        None
    }
}
