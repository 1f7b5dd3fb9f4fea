//! What is asked of one member of a chunk.

use super::session::{Call, ProbeResponses, ReadResponses, Recipient, SentProbe, SentRead, SentWrite, WriteAnswers};
use super::window::cost;
use super::{Harmless, PeerError, Peers, Permit, Session, Waits};
use crate::bitmap::BlockSet;
use crate::gateway::chunk::{Chunk, RoundTrip, Slot, Slots, WriteOp};
use crate::gateway::cluster::{Answer, Cluster};
use crate::ports::Runtime;
use levee_buffer::Bytes;
use levee_proto::api::ReplicaPlace;
use levee_proto::units::BLOCK_SIZE;
use levee_proto::wire::{
    BlockEntry, BlockKind, Crcs, Digest, MAX_BLOCKS, MAX_LIST, ReadEntries, Reply, Request, Scope, Status, Target,
};
use levee_proto::{BLOCKS_PER_CHUNK, Seq, Version, View};
use std::cmp::Reverse;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// Entries of blocks, and the data of those that have any, in order.
pub type Blocks = (ReadEntries, Bytes);

/// Each entry, with its data or with no bytes.
pub fn with_data((entries, data): &Blocks) -> impl Iterator<Item = (BlockEntry, &[u8])> {
    let mut blocks = data.as_chunks::<BLOCK_SIZE>().0.iter().map(|block| block.as_slice());
    entries.iter().map(move |e| (*e, if e.kind == BlockKind::Data { blocks.next().unwrap_or_default() } else { &[] }))
}

/// What a member found by reading its blocks back.
pub struct Scanned {
    /// Of all its entries.
    pub digest: Digest,
    /// Entries with data.
    pub data: u32,
    /// Blocks that were read.
    pub blocks: u32,
    /// Blocks of which a version does not match its checksum, or cannot be read.
    pub bad: Vec<u32>,
}

/// How many blocks hold what, as one member counts them.
pub struct Tally {
    /// Entries with data, of all versions.
    pub stored: u32,
    /// For each view, those that it alone reads.
    pub alone: Vec<u32>,
    /// Blocks that the first view reads an entry of.
    pub entries: BlockSet,
    /// Those where that is data.
    pub data: BlockSet,
}

/// How a member is asked.
struct Manner {
    waits: Waits,
    harmless: Harmless,
    /// What it is asked for, for the log.
    what: &'static str,
}

impl<R: Runtime, C: Cluster> Peers<R, C> {
    /// Waits until the members that a write of so many bytes is sent to have room for it. Returns the members that it
    /// is to bypass, and a permit to be dropped once it is sent.
    pub async fn wait_for_window(&self, chunk: &Chunk, bytes: usize) -> (Slots, Option<Permit>) {
        let (mut may_bypass, mut permit) = (false, None);
        for slot in chunk.live_slots().iter().filter(|slot| chunk.look(*slot, |m| m.is_live())) {
            let session = self.session_of(chunk, slot);
            if session.is_bypassed() {
                may_bypass = true;
            } else if crate::mutant!("a backlog evicts its copy") {
                if session.window.is_overrun() {
                    self.evict(&session);
                }
            } else if session.window.is_full() {
                crate::reached!("write waited for a window");
                // Room that is kept while waiting for another disk would hold up other chunks.
                drop(permit.take());
                permit = session.window.wait(cost(bytes)).await;
                may_bypass = true;
            }
        }
        let bypassed =
            || chunk.live_slots().iter().filter(|slot| self.session_of(chunk, *slot).is_bypassed()).collect();
        (if may_bypass { bypassed() } else { Slots::NONE }, permit)
    }

    /// Whether a write would neither wait for a window nor bypass a member.
    pub fn have_room(&self, chunk: &Chunk) -> bool {
        let has_room = |session: Rc<Session>| !session.is_bypassed() && !session.window.is_full();
        chunk.live_slots().iter().all(|slot| has_room(self.session_of(chunk, slot)))
    }

    /// Sends a write. `crcs`: of `data`. `writer` gets the answer, never from inside: see [`Peers::written`].
    pub fn write(
        self: &Rc<Self>,
        chunk: &Rc<Chunk>,
        slot: Slot,
        op: &Rc<WriteOp>,
        data: Bytes,
        crcs: Crcs,
        writer: Rc<dyn WriteAnswers>,
    ) {
        let (kind, version, seq, block, count) = (op.kind, op.version, op.seq, op.block, op.count);
        let target = self.target(chunk, slot);
        let request = Request::Write { target, kind, version, seq, block, count, crcs };
        let session = self.session_of(chunk, slot);
        session.window.send(cost(op.data.len()));
        let sent = self.volume.rt.recently();
        let write = SentWrite { chunk: chunk.clone(), slot, op: op.clone(), session: session.clone(), sent };
        let call = Call::new(sent, Waits::Guests, Recipient::Writer(writer, write));
        self.send(call, &session, self.core_of(&target, &session), request, data);
    }

    /// Takes the answer to a write, exactly once, and says what it means. [`Status::Full`]: the disk has no room.
    pub fn written(&self, write: &SentWrite, answer: Answer) -> Result<RoundTrip, PeerError> {
        let SentWrite { chunk, slot, op, session, sent } = write;
        let spent = if let Ok((Reply::Written { spent }, _)) = &answer { Some(*spent) } else { None };
        session.last_write.set(Some((*sent, chunk.index)));
        session.window.complete(cost(op.data.len()), spent, *sent, self.volume.rt.recently());
        match self.accept(session, Some((chunk, *slot)), Harmless::Only(Status::Full), "a write", answer)?.0 {
            Reply::Written { spent } => Ok(RoundTrip { disk: session.disk, sent: *sent, spent, replied: None }),
            _ => Err(self.wrong(session, "a write")),
        }
    }

    /// Reads blocks as `view` sees them: an entry for each. `as_evidence`: from a member that has not adopted the epoch
    /// yet. [`Status::Corrupt`]: it cannot read all of them.
    pub async fn read(
        self: &Rc<Self>,
        chunk: &Chunk,
        slot: Slot,
        blocks: Range<u32>,
        view: View,
        as_evidence: bool,
        waits: Waits,
    ) -> Result<(Blocks, RoundTrip), PeerError> {
        let (block, count) = (blocks.start, blocks.end - blocks.start);
        let (session, target) = (self.session_of(chunk, slot), self.target(chunk, slot));
        let request = Request::Read { target, block, count, view, reconcile: as_evidence };
        let sent = self.volume.rt.recently();
        let response = self.ask(waits, &session, self.core_of(&target, &session), request, Bytes::new()).await;
        self.check_read(&session, (chunk, slot), &blocks, sent, response)
    }

    /// Reads an entry's data from a retired replica. `None`: it has another entry, or cannot read this one.
    pub async fn read_retired(
        self: &Rc<Self>,
        chunk: &Chunk,
        place: ReplicaPlace,
        entry: BlockEntry,
    ) -> Result<Option<Bytes>, PeerError> {
        let (session, target) = (self.fenced(place.disk).ok_or(PeerError::Lost)?, self.target_at(chunk, place));
        let request =
            Request::Read { target, block: entry.block, count: 1, view: View::only(entry.version), reconcile: true };
        let response = self.ask(Waits::Nobody, &session, self.core_of(&target, &session), request, Bytes::new()).await;
        match self.accept(&session, None, Harmless::All, "a read", response) {
            Ok((Reply::Read { entries, .. }, data)) => {
                Ok((entries[..] == [entry] && is_intact(&entries, &data)).then_some(data))
            }
            Ok(_) => Err(self.wrong(&session, "a read")),
            Err(PeerError::Refused(..)) => Ok(None),
            Err(lost) => Err(lost),
        }
    }

    /// Sends a read of the volume's head. `reader` gets the response, never inside this call.
    #[inline]
    pub fn start_read(self: &Rc<Self>, read: SentRead, reader: Rc<dyn ReadResponses>) {
        let (session, target) = (read.session.clone(), self.target(&read.chunk, read.slot));
        let (block, count, view) = (read.blocks.start, read.blocks.len() as u32, self.volume.versions.head_view());
        let request = Request::Read { target, block, count, view, reconcile: false };
        let call = Call::new(read.sent, Waits::Guests, Recipient::Reader(reader, read));
        self.send(call, &session, self.core_of(&target, &session), request, Bytes::new());
    }

    /// Checks a member's response to a read.
    #[inline]
    pub fn check_read(
        &self,
        session: &Session,
        (chunk, slot): (&Chunk, Slot),
        blocks: &Range<u32>,
        sent: Duration,
        response: Answer,
    ) -> Result<(Blocks, RoundTrip), PeerError> {
        let reply = self.accept(session, Some((chunk, slot)), Harmless::Only(Status::Corrupt), "a read", response)?;
        // A local store hands over the buffer that it has just verified.
        let is_checked = self.cluster.is_local(session.node);
        match reply {
            (Reply::Read { entries, spent }, data) if are_of(&entries, blocks) => {
                match is_checked || is_intact(&entries, &data) {
                    true => Ok(((entries, data), RoundTrip { disk: session.disk, sent, spent, replied: None })),
                    false => Err(self.distrust(session, "data does not match its checksum on arrival")),
                }
            }
            _ => Err(self.wrong(session, "a read")),
        }
    }

    /// What a member holds above a seq, block by block, the newest version first.
    pub async fn list(self: &Rc<Self>, chunk: &Chunk, slot: Slot, above: Seq) -> Result<Vec<BlockEntry>, PeerError> {
        self.list_range(chunk, slot, 0..BLOCKS_PER_CHUNK, above, || Waits::Guests).await
    }

    /// The same, of at least these blocks.
    pub(super) async fn list_range(
        self: &Rc<Self>,
        chunk: &Chunk,
        slot: Slot,
        blocks: Range<u32>,
        above: Seq,
        waits: fn() -> Waits,
    ) -> Result<Vec<BlockEntry>, PeerError> {
        let (mut all, mut next) = (Vec::<BlockEntry>::new(), (blocks.start, Version::MAX));
        loop {
            let (entries, more) = self.list_page(chunk, slot, next, above, waits()).await?;
            next = entries.last().map_or(next, after);
            all.extend(entries);
            if !more || next.0 >= blocks.end {
                return Ok(all);
            }
        }
    }

    /// The entries that a member has of a block, the newest version first.
    pub async fn list_block(
        self: &Rc<Self>,
        chunk: &Chunk,
        slot: Slot,
        block: u32,
    ) -> Result<Vec<BlockEntry>, PeerError> {
        let (entries, _) = self.list_page(chunk, slot, (block, Version::MAX), Seq::ZERO, Waits::Guests).await?;
        Ok(entries.into_iter().take_while(|e| e.block == block).collect())
    }

    /// One page of a listing from a block and version on, and whether there are more.
    async fn list_page(
        self: &Rc<Self>,
        chunk: &Chunk,
        slot: Slot,
        from: (u32, Version),
        above: Seq,
        waits: Waits,
    ) -> Result<(Vec<BlockEntry>, bool), PeerError> {
        let (from_version, max) = (from.1, MAX_LIST as u32);
        let request = |target| Request::List { target, from: from.0, from_version, max, above };
        let manner = Manner { waits, harmless: Harmless::None, what: "a listing" };
        match self.ask_member(chunk, slot, manner, request, Bytes::new()).await? {
            (_, (Reply::List { entries, more }, _)) if is_page(&entries, from, more) => Ok((entries, more)),
            (session, _) => Err(self.wrong(&session, "a listing")),
        }
    }

    /// Brings entries of a member to the given states; `data`: that of those with kind Data. Durable when it returns.
    /// [`Status::Full`]: its disk has no room.
    pub async fn repair(
        self: &Rc<Self>,
        chunk: &Chunk,
        slot: Slot,
        scope: Scope,
        entries: Vec<BlockEntry>,
        data: Bytes,
    ) -> Result<(), PeerError> {
        chunk.begin_repair(slot, &entries);
        let request = |target| Request::Repair { target, scope, entries: entries.clone() };
        let manner = Manner { waits: waits_for(chunk), harmless: Harmless::Only(Status::Full), what: "a repair" };
        let (session, reply) = self.ask_member(chunk, slot, manner, request, data).await?;
        self.is_done(&session, "a repair", reply)?;
        chunk.end_repair(slot, &entries, self.volume.epoch());
        Ok(())
    }

    /// Makes repairs without data, which a full disk accepts; whether all are durable.
    pub async fn drop_data(self: &Rc<Self>, chunk: &Chunk, slot: Slot, entries: &[BlockEntry]) -> bool {
        for part in entries.chunks(MAX_BLOCKS as usize) {
            if self.repair(chunk, slot, Scope::Named, part.to_vec(), Bytes::new()).await.is_err() {
                return false;
            }
        }
        true
    }

    /// Has a replica created. `adopted`: it is new with the chunk, so there is nothing to reconcile. Returns the
    /// session in which it was created. A refusal concerns this replica alone: its disk is gone, perhaps.
    pub async fn create(self: &Rc<Self>, chunk: &Chunk, slot: Slot, adopted: bool) -> Result<u64, PeerError> {
        let session = self.session_of(chunk, slot);
        let generation = session.generation.get();
        if !session.is_up() {
            return Err(PeerError::Lost);
        }
        let request = |target| Request::Create { target, adopted, index: chunk.index };
        let manner = Manner { waits: waits_for(chunk), harmless: Harmless::All, what: "a creation" };
        let created = self.ask_member(chunk, slot, manner, request, Bytes::new()).await;
        let (_, reply) = created.inspect_err(|e| self.complain(&session, e, "a replica could not be created"))?;
        self.is_done(&session, "a creation", reply).map(|()| generation)
    }

    /// Has blocks read back and checked, in all versions; none: only the digest is told. A refusal concerns this scan
    /// alone.
    pub async fn scan(
        self: &Rc<Self>,
        chunk: &Chunk,
        slot: Slot,
        blocks: Range<u32>,
        waits: Waits,
    ) -> Result<Scanned, PeerError> {
        self.scan_unless(Harmless::All, chunk, slot, blocks, waits).await
    }

    /// The digest of a member's entries. A scan beyond the last block loads nothing.
    pub async fn digest(self: &Rc<Self>, chunk: &Chunk, slot: Slot) -> Result<Digest, PeerError> {
        let nothing = BLOCKS_PER_CHUNK..BLOCKS_PER_CHUNK;
        Ok(self.scan_unless(Harmless::None, chunk, slot, nothing, waits_for(chunk)).await?.digest)
    }

    /// Finds out whether a member is still there. If it is not what it was, the session starts over.
    pub async fn probe(self: &Rc<Self>, chunk: &Chunk, slot: Slot) {
        // Whatever is wrong has been seen to.
        drop(self.scan_unless(Harmless::None, chunk, slot, 0..0, Waits::Guests).await);
    }

    /// Asks whether the member's disk still accepts this epoch. A scan beyond the last block loads nothing. `prober`
    /// gets the response, never inside this call.
    pub fn start_probe(self: &Rc<Self>, probe: SentProbe, prober: Rc<dyn ProbeResponses>) {
        let (session, target) = (probe.session.clone(), self.target(&probe.chunk, probe.slot));
        let request = Request::Scan { target, block: BLOCKS_PER_CHUNK, count: 0 };
        let call = Call::new(self.volume.rt.recently(), Waits::Guests, Recipient::Prober(prober, probe));
        self.send(call, &session, self.core_of(&target, &session), request, Bytes::new());
    }

    /// Whether a probe's response says that the epoch is accepted.
    pub fn check_probe(&self, SentProbe { chunk, slot, session, .. }: &SentProbe, response: Answer) -> bool {
        let check = |(reply, _)| match reply {
            Reply::Scan { .. } => Ok(()),
            _ => Err(self.wrong(session, "a probe")),
        };
        self.accept(session, Some((chunk, *slot)), Harmless::All, "a probe", response).and_then(check).is_ok()
    }

    async fn scan_unless(
        self: &Rc<Self>,
        harmless: Harmless,
        chunk: &Chunk,
        slot: Slot,
        blocks: Range<u32>,
        waits: Waits,
    ) -> Result<Scanned, PeerError> {
        let (block, count) = (blocks.start, blocks.end - blocks.start);
        let request = |target| Request::Scan { target, block, count };
        let manner = Manner { waits, harmless, what: "a scan" };
        match self.ask_member(chunk, slot, manner, request, Bytes::new()).await? {
            (_, (Reply::Scan { digest, data, blocks, bad }, _)) => Ok(Scanned { digest, data, blocks, bad }),
            (session, _) => Err(self.wrong(&session, "a scan")),
        }
    }

    /// Has a member count what `views` read, the head's first.
    pub async fn tally(self: &Rc<Self>, chunk: &Chunk, slot: Slot, views: &[View]) -> Result<Tally, PeerError> {
        let request = |target| Request::Tally { target, views: views.to_vec() };
        let manner = Manner { waits: Waits::Guests, harmless: Harmless::None, what: "a count" };
        let (session, reply) = self.ask_member(chunk, slot, manner, request, Bytes::new()).await?;
        if let (Reply::Tally { stored, alone, entries, data }, _) = reply
            && let (Some(entries), Some(data)) = (BlockSet::from_bits(&entries), BlockSet::from_bits(&data))
            && alone.len() == views.len()
        {
            return Ok(Tally { stored, alone, entries, data });
        }
        Err(self.wrong(&session, "a count"))
    }

    /// Asks a member, and does what follows from a refusal. Returns the session in which it answered.
    async fn ask_member(
        self: &Rc<Self>,
        chunk: &Chunk,
        slot: Slot,
        manner: Manner,
        request: impl FnOnce(Target) -> Request,
        data: Bytes,
    ) -> Result<(Rc<Session>, (Reply, Bytes)), PeerError> {
        let (session, target) = (self.session_of(chunk, slot), self.target(chunk, slot));
        let core = self.core_of(&target, &session);
        let answer = self.ask(manner.waits, &session, core, request(target), data).await;
        let reply = self.accept(&session, Some((chunk, slot)), manner.harmless, manner.what, answer)?;
        Ok((session, reply))
    }

    pub(super) fn is_done(&self, session: &Session, what: &str, reply: (Reply, Bytes)) -> Result<(), PeerError> {
        match reply.0 {
            Reply::Done => Ok(()),
            _ => Err(self.wrong(session, what)),
        }
    }

    fn core_of(&self, target: &Target, session: &Session) -> u16 {
        self.cluster.core_of(session.node, target.disk, target.chunk)
    }

    /// The request's address.
    fn target(&self, chunk: &Chunk, slot: Slot) -> Target {
        self.target_at(chunk, chunk.place(slot))
    }

    fn target_at(&self, chunk: &Chunk, place: ReplicaPlace) -> Target {
        Target {
            volume: self.volume.id(),
            chunk: chunk.id,
            replica: place.replica,
            disk: place.disk,
            epoch: self.volume.epoch(),
            config: chunk.config(),
        }
    }
}

/// Who waits for what is asked of a chunk's members to make them whole.
pub fn waits_for(chunk: &Chunk) -> Waits {
    if chunk.is_served() { Waits::Nobody } else { Waits::Guests }
}

/// Whether the entries are those of `blocks`, in order.
pub fn are_of(entries: &[BlockEntry], blocks: &Range<u32>) -> bool {
    entries.len() == blocks.len() && entries.iter().zip(blocks.clone()).all(|(e, b)| e.block == b)
}

/// Whether the data is what the entries say.
fn is_intact(entries: &[BlockEntry], data: &[u8]) -> bool {
    let stated = || entries.iter().filter(|e| e.kind == BlockKind::Data);
    data.len() == stated().count() * BLOCK_SIZE
        && data.as_chunks::<BLOCK_SIZE>().0.iter().zip(stated()).all(|(b, e)| levee_checksum::checksum(b) == e.crc)
}

/// Whether this answers a read of `blocks`, intact.
pub fn is_answer(entries: &[BlockEntry], data: &[u8], blocks: &Range<u32>) -> bool {
    are_of(entries, blocks) && is_intact(entries, data)
}

/// Where a listing goes on after an entry.
fn after(e: &BlockEntry) -> (u32, Version) {
    match e.version.0.checked_sub(1) {
        Some(version) => (e.block, Version(version)),
        None => (e.block + 1, Version::MAX),
    }
}

/// Whether entries are in the order of listings, begin where they should, and come nearer to the end.
fn is_page(entries: &[BlockEntry], from: (u32, Version), more: bool) -> bool {
    let place = |e: &BlockEntry| (e.block, Reverse(e.version));
    entries.first().map_or(!more, |e| place(e) >= (from.0, Reverse(from.1)))
        && entries.windows(2).all(|w| place(&w[0]) < place(&w[1]))
}
