//! Completing snapshots: sealing replicas.
//!
//! A snapshot is taken when the volume's version moves ([`Snapshots::follow`]): what was written before belongs to it.
//! Then replicas are *sealed*: told that they hold everything that was ever written at versions up to the frozen one,
//! so that anybody may read it there. When every chunk has `min_copies` sealed members, the snapshot is complete, and
//! the meta server is told.
//!
//! Invariants:
//! - A member is sealed only while it is up to date and owes nothing of those versions, and when every write of them in
//!   its chunk is answered.
//! - Members that come, or come back, later are sealed when they are up to date: also of chunks that are newer than the
//!   snapshot.

use super::Snapshots;
use crate::gateway::chunk::{Chunk, Mark};
use crate::gateway::cluster::{Accomplished, Cluster};
use crate::gateway::peers::{ByCore, Named, PeerError};
use crate::gateway::volume::SLICE;
use crate::ports::Runtime;
use crate::sync::{join_all, timeout};
use levee_proto::wire::MAX_LIST;
use levee_proto::{ChunkId, DiskId, Version};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// Between two looks at writes and copies that a snapshot waits for: at first, and at most.
const MIN_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(100);
/// And at members that are to be sealed although nobody waits for it, unless something is heard of them.
const IDLE_PAUSE: Duration = Duration::from_secs(5);
/// Before a replica that refused is asked again.
const RETRY: Duration = Duration::from_millis(250);

impl<R: Runtime, C: Cluster> Snapshots<R, C> {
    /// Seals whatever can be sealed, for as long as the gateway runs.
    pub async fn keep_sealed(self: &Rc<Self>) {
        let (volume, mut pause) = (&self.volume, MIN_PAUSE);
        while !volume.is_stopped() {
            volume.catch_up_census().await;
            let changed = volume.changed.listen();
            let head = volume.versions.head();
            let Some(frozen) = head.0.checked_sub(1).map(Version).filter(|v| *v >= Version::FIRST) else {
                changed.await;
                continue;
            };
            let mut sealed = 0;
            for slice in volume.marked(Mark::Sealable).chunks(SLICE) {
                sealed += self.seal(slice, frozen).await;
            }
            volume.catch_up_census().await;
            self.complete_snapshots().await;
            volume.catch_up_census().await;
            if volume.versions.head() != head || sealed > 0 {
                pause = MIN_PAUSE;
                continue;
            }
            if volume.count(Mark::Unsealed) == 0 {
                changed.await;
            } else {
                // What it waits for, answers to writes above all, is not told to everybody.
                let is_pending = volume.versions.told().pending.is_some();
                timeout(&volume.rt, pause, changed).await;
                pause = (pause * 2).min(if is_pending { MAX_PAUSE } else { IDLE_PAUSE });
            }
        }
    }

    /// Seals all members that can be, in one request per core; how many were.
    async fn seal(self: &Rc<Self>, chunks: &[Rc<Chunk>], version: Version) -> usize {
        let chunks: BTreeMap<ChunkId, &Rc<Chunk>> = chunks.iter().map(|c| (c.id, c)).collect();
        let mut by_core = ByCore::new();
        for chunk in chunks.values() {
            for place in chunk.to_seal(version).into_iter().filter(|place| self.peers.fenced(place.disk).is_some()) {
                self.peers.sort(&mut by_core, place, chunk.id, (place.disk, chunk.id, place.replica));
            }
        }
        let asks = by_core.iter().map(|((disk, core), replicas)| async {
            let mut sealed = 0;
            for part in replicas.chunks(MAX_LIST) {
                if self.seal_on(*disk, *core, version, part.to_vec()).await {
                    sealed += part.len();
                    part.iter().for_each(|(_, chunk, replica)| chunks[chunk].note_sealed(*replica, version));
                }
            }
            sealed
        });
        let sealed: usize = join_all(asks).await.into_iter().sum();
        self.volume.versions.advance(sealed as u64);
        sealed
    }

    async fn seal_on(&self, disk: DiskId, core: u16, version: Version, replicas: Vec<Named>) -> bool {
        let sealed = self.peers.seal(disk, core, version, replicas).await;
        if let Err(PeerError::Refused(..)) = sealed {
            self.volume.pause(RETRY).await;
        }
        sealed.is_ok()
    }

    /// Tells the meta server of snapshots that are complete now.
    async fn complete_snapshots(self: &Rc<Self>) {
        let told = self.volume.versions.told();
        if self.hold.is_undecided() {
            return;
        }
        let Some(pending) = told.pending.filter(|v| *v > told.sealed && *v < told.version) else { return };
        if self.volume.count(Mark::DelaysSnapshot) == 0 {
            self.accomplished(Accomplished::Sealed(pending)).await;
        }
    }
}
