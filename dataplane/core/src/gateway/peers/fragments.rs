//! Writing fragments of packs. A fragment is an ordinary replica, whose blocks are all at the first version.
//!
//! Invariant: a fragment is written and sealed within one session with its disk. *A daemon that restarts may have lost
//! what it had acknowledged.*

use super::{Harmless, PeerError, Peers, Session, Waits};
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::count;
use crate::ports::Runtime;
use crate::sync::timeout;
use levee_buffer::Bytes;
use levee_proto::api::{FragmentInfo, FragmentRole, PackCode};
use levee_proto::wire::{BlockKind, Crcs, Reply, Request, Target};
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, Seq, Version};
use std::rc::Rc;
use std::time::Duration;

/// How long a disk may take to be fenced.
const MAX_FENCE_WAIT: Duration = Duration::from_secs(20);

/// A fragment that is being written.
pub struct OpenFragment {
    session: Rc<Session>,
    generation: u64,
    target: Target,
}

impl<R: Runtime, C: Cluster> Peers<R, C> {
    /// Creates the fragment of the pack at `index`, unless it exists.
    pub async fn open_fragment(
        self: &Rc<Self>,
        index: u32,
        (pack, code): (ChunkId, PackCode),
        fragment: &FragmentInfo,
    ) -> Result<OpenFragment, PeerError> {
        let (session, rt) = (self.session(fragment.place()), &self.volume.rt);
        let end = rt.now() + MAX_FENCE_WAIT;
        while !session.is_up() && !self.volume.is_stopped() && rt.now() < end {
            timeout(rt, MAX_FENCE_WAIT / 20, self.volume.changed.listen()).await;
        }
        let target = self.fragment_target(pack, code, fragment);
        let open = OpenFragment { generation: session.generation.get(), session, target };
        self.send_to(&open, Request::Create { target, adopted: true, index }, Bytes::new()).await?;
        Ok(open)
    }

    pub async fn write_fragment(self: &Rc<Self>, to: &OpenFragment, block: u32, data: Bytes) -> Result<(), PeerError> {
        let (target, seq, crcs) = (to.target, self.next_fragment_seq(), Crcs::of(&data));
        let (kind, version, count) = (BlockKind::Data, Version::FIRST, crcs.len() as u32);
        self.send_to(to, Request::Write { target, kind, version, seq, block, count, crcs }, data).await
    }

    /// Records the pack's version as a tombstone in the last block. A recovery of the meta servers finds it there.
    pub async fn date_fragment(self: &Rc<Self>, to: &OpenFragment, version: Version) -> Result<(), PeerError> {
        let (target, seq, block) = (to.target, self.next_fragment_seq(), BLOCKS_PER_CHUNK - 1);
        let request =
            Request::Write { target, kind: BlockKind::Zero, version, seq, block, count: 1, crcs: Crcs::none() };
        self.send_to(to, request, Bytes::new()).await
    }

    /// Clears the damage of a fragment that was written again, and lets this epoch seal it.
    pub async fn adopt_fragment(self: &Rc<Self>, to: &OpenFragment) -> Result<(), PeerError> {
        let Target { volume, epoch, disk, chunk, replica, .. } = to.target;
        self.send_to(to, Request::Adopt { volume, epoch, replicas: vec![(disk, chunk, replica)] }, Bytes::new()).await
    }

    /// Makes a complete fragment readable.
    pub async fn seal_fragment(self: &Rc<Self>, to: &OpenFragment) -> Result<(), PeerError> {
        let Target { volume, epoch, disk, chunk, replica, .. } = to.target;
        let request = Request::Seal { volume, epoch, version: Version::FIRST, replicas: vec![(disk, chunk, replica)] };
        self.send_to(to, request, Bytes::new()).await
    }

    /// Finds out whether a fragment is still there. If it is not what it was, the session starts over.
    pub async fn probe_fragment(self: &Rc<Self>, (pack, code): (ChunkId, PackCode), fragment: &FragmentInfo) {
        let (session, target) = (self.session(fragment.place()), self.fragment_target(pack, code, fragment));
        let core = self.cluster.core_of(fragment.node, fragment.disk, pack);
        let request = Request::Scan { target, block: 0, count: 0 };
        let response = self.ask(Waits::Nobody, &session, core, request, Bytes::new()).await;
        drop(self.accept(&session, None, Harmless::None, "a probe of a fragment", response));
    }

    fn fragment_target(&self, chunk: ChunkId, code: PackCode, fragment: &FragmentInfo) -> Target {
        let (volume, epoch, config) =
            (self.volume.id(), self.volume.epoch(), FragmentRole { code, number: fragment.number }.config());
        Target { volume, chunk, replica: fragment.replica, disk: fragment.disk, epoch, config }
    }

    fn next_fragment_seq(&self) -> Seq {
        count(&self.fragment_writes, 1);
        Seq::new(self.volume.epoch(), self.fragment_writes.get())
    }

    async fn send_to(self: &Rc<Self>, to: &OpenFragment, request: Request, data: Bytes) -> Result<(), PeerError> {
        if !to.session.is_live(to.generation) {
            return Err(PeerError::Lost);
        }
        let core = self.cluster.core_of(to.session.node, to.target.disk, to.target.chunk);
        let response = self.ask(Waits::Nobody, &to.session, core, request, data).await;
        match self.accept(&to.session, None, Harmless::All, "a write of a fragment", response)?.0 {
            Reply::Done | Reply::Written { .. } => Ok(()),
            _ => Err(self.wrong(&to.session, "a write of a fragment")),
        }
    }
}
