//! The gateway's side of the protocol: the single writer of one volume.
//!
//! Lives on one executor and belongs to one epoch, which belongs to one process incarnation. It
//! orders the writes of each chunk, sends each to all copies at once, answers the guest when
//! the chunk's write quorum has it durably, and reads from copies that are known to hold every acknowledged
//! write. Rules and reasons: `docs/internals/protocol.md`.
//!
//! Invariants:
//! - A chunk is served only after a write quorum of members has durably adopted this epoch.
//! - A chunk's state is decided once per epoch: no member is asked to adopt before enough members hold it
//!   durably, and from then on it stands.
//! - What a member does not hold is noted: writes that it owes, blocks that it misses. It is read where it holds
//!   everything and has adopted this epoch.
//! - A guest's request waits for as long as it takes. It never fails because copies are away; it fails only with
//!   [`Stopped`], when a newer gateway exists or the volume is closed, or when all copies are there and none can read
//!   what it asks for ([`Failure::Lost`]).
//!
//! This file is the face. Below it, each directory uses only those further down: `upkeep`, `takeover`, `io`,
//! `snapshots`, `clones`, `packs`, `peers` (what is asked of daemons and of the meta server), `volume` and `chunk`
//! (what is known).

mod backlogs;
mod chunk;
mod clones;
mod cluster;
mod exclusive;
mod extents;
mod findings;
mod io;
mod opened;
mod packs;
mod peers;
mod report;
mod snapshots;
mod takeover;
mod upkeep;
mod volume;

pub use backlogs::Backlogs;
pub use chunk::{Completed, RoundTrip};
pub use cluster::{Accomplished, Answer, Cluster, Done, LinkDown, NotDone};
pub use io::NoSpace;
pub use opened::check;
pub use report::GatewayReport;
pub use snapshots::NotCounted;
pub use upkeep::Scrubbed;
pub use volume::{Failure, Health, Invalid, Options, Stopped, Trace, check_chunks};

use crate::ports::{Completions, Runtime};
use crate::sync::timeout;
use chunk::DiskMark;
use clones::Ancestors;
use io::{Reader, Writer};
use levee_buffer::Bytes;
use levee_proto::api::{
    ChunkLoad, DataMap, DiskState, Findings, Moves, OpenedVolume, Relocated, VerifyEvent, VerifyReport, VolumeUsage,
    VolumeVersions,
};
use levee_proto::wire::{Crcs, Reply};
use levee_proto::{DiskId, NodeId, Version, View};
use levee_xts::{ReadData, Units};
use packs::Packs;
use peers::{PeerEvent, Peers};
use snapshots::Snapshots;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;
use takeover::Takeover;
use upkeep::{Parts, Upkeep};
use volume::Volume;

/// How long a gateway that closes waits for the slowest copy. After that, the leader has the volume checked.
const CLOSE_WAIT: Duration = Duration::from_millis(200);

/// One open volume. A cheap handle.
pub struct Gateway<R: Runtime, C: Cluster>(Rc<Inner<R, C>>);

struct Inner<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    peers: Rc<Peers<R, C>>,
    ancestors: Rc<Ancestors<R, C>>,
    snapshots: Rc<Snapshots<R, C>>,
    reader: Rc<Reader<R, C>>,
    writer: Rc<Writer<R, C>>,
    takeover: Rc<Takeover<R, C>>,
    upkeep: Upkeep<R, C>,
}

impl<R: Runtime, C: Cluster> Clone for Gateway<R, C> {
    fn clone(&self) -> Self {
        Gateway(self.0.clone())
    }
}

impl<R: Runtime, C: Cluster> Gateway<R, C> {
    /// Takes the volume over: fences its replicas and reconciles what is in doubt, in the background.
    /// Requests may be made at once; each waits until its chunk is served.
    ///
    /// # Panics
    /// If the meta server's answer contradicts itself; [`check`] it first.
    pub fn open(rt: R, cluster: C, node: NodeId, volume: OpenedVolume, options: Options) -> Self {
        let volume = Rc::new(Volume::new(rt, node, volume, options));
        let gateway = Gateway(Rc::new_cyclic(|gateway: &Weak<Inner<R, C>>| {
            let gateway = gateway.clone();
            let tell = move |event| {
                if let Some(inner) = gateway.upgrade() {
                    Gateway(inner).heard(event);
                }
            };
            Inner::new(volume, cluster, tell)
        }));
        gateway.start();
        gateway
    }

    /// Begins what is done in the background. The gateway lives until it is stopped, whoever holds it.
    fn start(&self) {
        let Inner { volume, peers, snapshots, takeover, .. } = &*self.0;
        let census = volume.census();
        let one_of_each = census.disks().filter_map(|disk| census.on(disk, DiskMark::Present).iter().next());
        let chunks: Vec<_> = volume.chunks.at(one_of_each).collect();
        drop(census);
        chunks.iter().for_each(|chunk| drop(peers.sessions_of(chunk)));
        let (this, takeover) = (self.clone(), takeover.clone());
        volume.rt.spawn(async move {
            takeover.run().await;
            this.wait_stopped().await;
        });
        let (sealing, holding) = (snapshots.clone(), snapshots.clone());
        volume.rt.spawn(async move { sealing.keep_sealed().await });
        volume.rt.spawn(async move { holding.keep_hold_reported().await });
        self.0.upkeep.start();
    }

    /// Something has happened at a daemon, or at the meta server.
    fn heard(&self, event: PeerEvent) {
        match event {
            PeerEvent::Fenced(why) => self.stop(&why),
            PeerEvent::Lost(disk) => {
                self.0.volume.marked_on(disk, DiskMark::Present).iter().for_each(|chunk| chunk.lose_member_on(disk));
            }
            PeerEvent::Needed(session) => {
                let this = self.clone();
                self.0.volume.rt.spawn(async move { this.0.upkeep.attend(session).await });
            }
        }
    }

    /// Completes when every chunk is served, or waits for an absent member.
    pub async fn ready(&self) -> Result<(), Stopped> {
        self.0.takeover.until_ready(false).await
    }

    /// The same, or as soon as requests hardly wait for the takeover: that of a large volume serves chunks, or this
    /// process opens its disks.
    pub async fn usable(&self) -> Result<(), Stopped> {
        self.0.takeover.until_ready(true).await
    }

    /// Whether [`Gateway::ready`] has completed.
    pub fn is_ready(&self) -> bool {
        self.0.volume.is_ready.get()
    }

    /// Stops, and returns the state in which it leaves the copies.
    pub async fn close(&self, why: &str) -> Findings {
        let Inner { volume, peers, .. } = &*self.0;
        let is_new = || report::is_new(peers, volume.rt.now());
        let (end, mut pause) = (volume.rt.now() + CLOSE_WAIT, Duration::from_millis(1));
        while !volume.is_stopped() && volume.rt.now() < end && findings::is_busy(volume, is_new()) {
            volume.pause(pause.min(end.saturating_sub(volume.rt.now()))).await;
            pause *= 2;
        }
        let mut found = findings::findings(volume, peers, &volume.health_with(is_new()), is_new());
        found.baseline.take_if(|_| volume.is_stopped());
        found.flaws.is_unfinished |= volume.is_stopped() || findings::is_busy(volume, is_new());
        self.stop(why);
        found
    }

    /// Stops for good: outstanding requests stay unanswered. Idempotent.
    pub fn stop(&self, why: &str) {
        let Inner { volume, peers, snapshots, writer, .. } = &*self.0;
        if volume.end(why) {
            peers.stop();
            volume.chunks.abandon();
            snapshots.hold.forget();
            writer.stop_allocating();
            volume.wake_all();
        }
    }

    /// Lets go of what is outstanding, without a word to anybody: for a process that is gone, whose tasks are dropped.
    /// (Callbacks of requests own the gateway's parts, which own them.)
    pub fn abandon(&self) {
        self.0.peers.abandon();
        self.0.volume.chunks.all().iter().for_each(|chunk| chunk.abandon());
        self.0.snapshots.hold.forget();
    }

    /// Why it stopped, if it did.
    pub fn stopped(&self) -> Option<Stopped> {
        self.0.volume.stopped()
    }

    /// Completes when the gateway has stopped.
    pub async fn wait_stopped(&self) -> Stopped {
        loop {
            let changed = self.0.volume.changed.listen();
            if let Some(s) = self.stopped() {
                return s;
            }
            changed.await;
        }
    }

    /// Whether both are handles to one gateway.
    pub fn same_as(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

/// Guests' requests.
impl<R: Runtime, C: Cluster> Gateway<R, C> {
    /// Reads `len` bytes at `offset` (multiples of 512). The pieces follow each other.
    ///
    /// # Panics
    /// If the range reaches beyond the volume.
    pub async fn read(&self, offset: u64, len: usize) -> Result<Vec<Bytes>, Failure> {
        let queue = Completions::default();
        if self.start_read(offset, len, &queue, 0)
            && let Some((data, _)) = queue.single().await
        {
            return Ok(vec![data.into_plain()]);
        }
        self.read_traced(offset, len, &Trace::default()).await.map(|data| vec![data.into_plain()])
    }

    /// A hint that requests at these offsets follow.
    #[inline]
    pub fn prefetch(&self, offsets: impl Iterator<Item = u64> + Clone) {
        let volume = &self.0.volume;
        volume.chunks.prefetch(offsets.map(|offset| volume.opened.geometry.locate(offset, 1).chunk_index));
    }

    /// Starts a read on the fast path, and returns whether that was possible. If not, or if its completion has no
    /// result, the caller uses [`Gateway::read_traced`].
    pub fn start_read(&self, offset: u64, len: usize, queue: &Completions<Completed>, tag: usize) -> bool {
        self.0.reader.start_read(offset, len, queue, tag).is_some()
    }

    /// [`Gateway::read`] on the general path, with its timing.
    pub async fn read_traced(&self, offset: u64, len: usize, trace: &Trace) -> Result<ReadData, Failure> {
        self.0.reader.read(offset, len, trace).await
    }

    /// Writes `data` at `offset` (bytes, multiples of 512). `Ok` means durable on a write quorum of copies.
    ///
    /// The request takes its place in the order when the future is first polled.
    ///
    /// # Panics
    /// If the range reaches beyond the volume.
    pub async fn write(&self, offset: u64, data: Bytes) -> Result<(), Failure> {
        let queue = Completions::default();
        let copy = |units: Option<Units>| Some((units.map_or(data.clone(), |it| it.encrypt(data.clone())), None));
        if self.start_write(offset, data.len(), copy, &queue, 0) {
            return queue.single().await.map(drop).ok_or_else(|| self.0.writer.why_stopped().into());
        }
        self.write_traced(offset, data, None, &Trace::default()).await
    }

    /// Starts a write on the fast path, and returns whether that was possible. If not, the caller uses
    /// [`Gateway::write_traced`]. `copy` provides the data once nothing else can decline the write, and must encrypt it
    /// if it is given units. A completion without a result means that the gateway has stopped.
    pub fn start_write(
        &self,
        offset: u64,
        len: usize,
        copy: impl FnOnce(Option<Units>) -> Option<(Bytes, Option<Crcs>)>,
        queue: &Completions<Completed>,
        tag: usize,
    ) -> bool {
        self.0.writer.start_write(offset, len, copy, queue, tag).is_some()
    }

    /// [`Gateway::write`] on the general path, with its timing. `crcs`: those of `data`, if the caller has them.
    pub async fn write_traced(
        &self,
        offset: u64,
        data: Bytes,
        crcs: Option<Crcs>,
        trace: &Trace,
    ) -> Result<(), Failure> {
        self.0.writer.write(offset, data, crcs, trace).await
    }

    /// Runs a write, but drops it if it has waited for space for long. It may still land, in its order.
    pub async fn unless_full<T>(&self, write: std::pin::Pin<&mut impl Future<Output = T>>) -> Result<T, NoSpace> {
        self.0.writer.unless_full(write).await
    }

    /// Whether writes are encrypted, so that checksums of their plain data are of no use.
    pub fn is_encrypted(&self) -> bool {
        self.0.volume.ciphers.encrypts()
    }

    /// Zeroes a range (bytes, multiples of 512); its space is given back. Where nothing was ever written the meta
    /// server is asked whether this is still the volume's gateway.
    pub async fn write_zeroes(&self, offset: u64, len: u64) -> Result<(), Failure> {
        self.0.writer.zero(offset, len, true).await
    }

    /// Gives the whole blocks of a range back; they read as zeros from then on, unless this gateway has been replaced:
    /// then nothing is promised.
    pub async fn discard(&self, offset: u64, len: u64) -> Result<(), Failure> {
        self.0.writer.zero(offset, len, false).await
    }

    /// Every acknowledged write is durable already. If reads are confirmed, this also waits until all chunks are taken
    /// over: from then on, no earlier gateway can complete a write or a confirmed read.
    pub async fn flush(&self) -> Result<(), Stopped> {
        let volume = &self.0.volume;
        let waits = volume.opened.confirm_reads && !crate::mutant!("a flush does not wait for the takeover");
        loop {
            let changed = volume.changed.listen();
            volume.check_stopped()?;
            if !waits || volume.health().is_taken_over() {
                return Ok(());
            }
            timeout(&volume.rt, Duration::from_millis(20), changed).await;
        }
    }

    /// Reads blocks of the chunk at a position, which lie in one stripe unit, for the gateway of a clone: the volume is
    /// being restored. The answer is as a replica would give it.
    pub async fn read_for_clone(&self, index: u32, blocks: Range<u32>) -> (Reply, Bytes) {
        self.0.reader.read_for_clone(index, blocks).await
    }

    /// Bytes.
    pub fn size(&self) -> u64 {
        self.0.volume.size()
    }

    /// Lets requests reach up to `size` bytes, at once; whether that is more than before. A volume never shrinks: a
    /// smaller size is an older one.
    ///
    /// What lies between was never written, so it reads as zeros; its chunks are allocated when they are written.
    pub fn grow(&self, size: u64) -> Result<bool, Invalid> {
        self.0.volume.grow(size)
    }

    /// Whether it serves a snapshot, which nobody can write to. It has no chunks, so it asks replicas for nothing but
    /// what they are sealed at.
    pub fn is_read_only(&self) -> bool {
        self.0.volume.opened.read_only
    }
}

/// What the meta server wants.
impl<R: Runtime, C: Cluster> Gateway<R, C> {
    /// Follows the volume's versions, as the meta server tells them now. Writes that begin after this call are made at
    /// the new version: all that was acknowledged before belongs to the snapshot. What is older than what is known
    /// changes nothing.
    pub fn set_versions(&self, versions: VolumeVersions) -> Result<(), Invalid> {
        self.0.snapshots.follow(versions)
    }

    /// Moves while snapshots are completed, entries dropped, or ancestors' blocks copied; 0 while there is nothing to
    /// do.
    pub fn versions_progress(&self) -> u64 {
        self.0.volume.versions.progress()
    }

    /// These disks are to be emptied of replicas: those on dead ones are replaced, those on draining ones are moved.
    pub fn evacuate(&self, disks: BTreeMap<DiskId, DiskState>) {
        self.0.volume.evacuate(disks);
    }

    /// These replicas are to be put elsewhere, whatever becomes of their disks. Those that were named before and are
    /// not any more stay: what was begun for them is undone.
    pub fn move_replicas(&self, replicas: Moves) {
        self.0.volume.move_replicas(replicas);
    }

    /// Chunks of ancestors have moved.
    pub fn relocate(&self, all: &Arc<Relocated>) {
        self.0.ancestors.relocate(all);
    }

    /// Bytes per second that background work of this volume may move; none: no limit.
    pub fn set_background_rate(&self, rate: Option<u64>) {
        self.0.volume.pace.set_rate(rate);
    }

    /// Bytes that flattening or a lazy restore may write from now on; none: no limit.
    pub fn grant_space(&self, bytes: Option<u64>) {
        self.0.volume.pace.set_space(bytes);
    }
}

/// What operators ask.
impl<R: Runtime, C: Cluster> Gateway<R, C> {
    /// Counts chunks by redundancy.
    pub fn health(&self) -> Health {
        self.0.volume.health()
    }

    /// How the volume does.
    pub fn report(&self) -> GatewayReport {
        GatewayReport::of(&self.0.volume, &self.0.peers)
    }

    /// Replicas that are to be put elsewhere.
    pub fn leaving_replicas(&self) -> usize {
        self.0.volume.census().leaving() as usize
    }

    /// The chunks to which guests have done most since the last call, the busiest first. To be called about once a
    /// second: while nothing happens it costs nothing.
    pub fn hot_chunks(&self) -> Vec<ChunkLoad> {
        self.0.volume.hot_chunks()
    }

    /// Compares the copies chunk by chunk: equal digests say that they hold the same versions of the
    /// same blocks with the same checksums, and each copy reads every block back against its checksum.
    /// Waits at most `patience` for copies that are behind. Writes to a chunk wait while it is compared.
    pub async fn verify(&self, patience: Duration, tell: impl FnMut(VerifyEvent)) -> Result<VerifyReport, Stopped> {
        self.0.upkeep.verify.verify(patience, tell).await
    }

    /// Scrubs the whole volume once, in the background of what guests do. What is bad is being repaired when it
    /// returns.
    pub async fn scrub(&self, tell: impl FnMut(u32, u32)) -> Result<Scrubbed, Stopped> {
        self.0.upkeep.scrub.scrub(tell).await
    }

    /// Reads a block from every copy that may serve it now. All must return the same.
    pub async fn read_each_copy(&self, offset: u64) -> Vec<(DiskId, Bytes)> {
        self.0.reader.read_each_copy(offset).await
    }

    /// Counts what the volume takes up; `tell` hears how many chunks have been looked at, of how many.
    pub async fn usage(&self, tell: impl FnMut(u64, u64)) -> Result<VolumeUsage, NotCounted> {
        self.0.snapshots.usage(tell).await
    }

    /// What the head sees.
    pub fn head_view(&self) -> View {
        self.0.volume.versions.head_view()
    }

    /// What the live snapshot shows that froze this version.
    pub fn snapshot_view(&self, version: Version) -> Option<View> {
        self.0.snapshots.snapshot_view(version)
    }

    /// The groups of chunks that two views may read differently.
    pub fn differing_groups(&self, from: &View, to: &View) -> BTreeSet<u32> {
        self.0.snapshots.differing_groups(from, to)
    }

    /// The parts of the volume in which it, or an ancestor, may hold anything: bytes, in order. Everything else reads
    /// as zeros.
    pub fn mapped(&self) -> Vec<Range<u64>> {
        self.0.snapshots.mapped()
    }

    /// The blocks that hold data, from `offset` to the end of the next group of chunks that may hold any.
    pub async fn data_map(&self, offset: u64) -> Result<DataMap, Stopped> {
        self.ready().await?;
        self.0.snapshots.data_map(offset).await
    }

    /// The parts of one group of chunks that two live views read differently: bytes of the volume, in order.
    pub async fn changed(&self, group: u32, from: &View, to: &View) -> Result<Vec<Range<u64>>, Stopped> {
        self.0.snapshots.changed(group, from, to).await
    }
}

impl<R: Runtime, C: Cluster> Inner<R, C> {
    fn new(volume: Rc<Volume<R>>, cluster: C, tell: impl Fn(PeerEvent) + 'static) -> Inner<R, C> {
        let peers = Peers::new(volume.clone(), cluster, tell);
        let packs = Packs::new(volume.clone(), peers.clone());
        let ancestors = Ancestors::new(volume.clone(), peers.clone(), packs.clone());
        let snapshots = Snapshots::new(volume.clone(), peers.clone(), packs.clone(), ancestors.clone());
        let reader = Reader::new(volume.clone(), peers.clone(), packs.clone(), ancestors.clone());
        let writer = Writer::new(reader.clone(), snapshots.clone());
        let takeover = Takeover::new(volume.clone(), peers.clone(), reader.clone(), writer.clone());
        let upkeep = Upkeep::new(Parts {
            volume: volume.clone(),
            peers: peers.clone(),
            packs,
            ancestors: ancestors.clone(),
            snapshots: snapshots.clone(),
            reader: reader.clone(),
            writer: writer.clone(),
            takeover: takeover.clone(),
        });
        Inner { volume, peers, ancestors, snapshots, reader, writer, takeover, upkeep }
    }
}
