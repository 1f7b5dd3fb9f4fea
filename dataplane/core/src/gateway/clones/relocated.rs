//! Follows the chunks of ancestors to the new places that the node's intent names.

use super::Ancestors;
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::check_packs;
use crate::ports::Runtime;
use levee_proto::api::{Relocated, RelocatedChunk};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

const RETRY: Duration = Duration::from_secs(1);

impl<R: Runtime, C: Cluster> Ancestors<R, C> {
    /// The first call has to be with an intent from before the volume was opened.
    pub fn relocate(self: &Rc<Self>, all: &Arc<Relocated>) {
        let known = self.relocated.replace(Some(all.clone())).map_or(all.expired, |before| before.last());
        self.apply(&all.chunks[all.chunks.partition_point(|one| one.number <= known)..]);
        if all.expired > known && !self.layers.borrow().is_empty() && !self.is_outdated.replace(true) {
            crate::reached!("relocation missed");
            self.volume.rt.spawn(self.clone().catch_up());
        }
    }

    /// Fetches the maps before a read needs them: the meta servers may be down by then.
    async fn catch_up(self: Rc<Self>) {
        let expired = || self.relocated.borrow().as_ref().map(|all| all.expired);
        while !self.volume.is_stopped() {
            let before = expired();
            if self.look_for_replicas().await && expired() == before {
                break;
            }
            self.volume.pause(RETRY).await;
        }
        self.is_outdated.set(false);
    }

    /// After a map has arrived, which may be older than they are.
    pub(super) fn relocate_again(&self) {
        self.relocated.borrow().iter().for_each(|all| self.apply(&all.chunks));
    }

    fn apply(&self, relocated: &[RelocatedChunk]) {
        for layer in self.layers.borrow().iter() {
            for one in relocated.iter().filter(|one| one.volume == layer.volume) {
                match check_packs(one.now.as_slice()) {
                    Ok(()) => layer.relocate(one, self.volume.id()),
                    Err(why) => warn!(volume = %self.volume.name(), "an ancestor's chunk is not followed: {why}"),
                }
            }
        }
    }
}
