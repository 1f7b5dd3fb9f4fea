//! Reading from one member, and finding out which blocks, and which versions of them, it cannot read: just those are
//! sent to it again from another member.

use super::Reader;
use crate::gateway::chunk::{Chunk, RoundTrip, Slot, Stage};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::{Blocks, PeerError, Waits, waits_for};
use crate::gateway::volume::{count, live_views};
use crate::ports::Runtime;
use levee_proto::wire::{BlockKind, Status};
use levee_proto::{BLOCKS_PER_CHUNK, Version, View};
use std::ops::Range;
use std::rc::Rc;
use tracing::warn;

/// How the reads are made that find out what is bad.
#[derive(Clone, Copy)]
struct Search {
    as_evidence: bool,
    /// A bad sector can take seconds to fail. If that evicted the disk in the background, it would never be found.
    delays_guests: bool,
}

impl Search {
    fn new(as_evidence: bool, waits: &Waits) -> Search {
        Search { as_evidence, delays_guests: !matches!(waits, Waits::Nobody) }
    }

    fn waits(self) -> Waits {
        if self.delays_guests { Waits::Guests } else { Waits::Nobody }
    }
}

impl<R: Runtime, C: Cluster> Reader<R, C> {
    /// Reads from one member, as `view` sees the blocks. Blocks that it refuses are noted as bad.
    pub(super) async fn read_member(
        &self,
        chunk: &Rc<Chunk>,
        slot: Slot,
        blocks: Range<u32>,
        view: View,
        as_evidence: bool,
        waits: Waits,
    ) -> Result<(Blocks, RoundTrip), PeerError> {
        let at = view.version;
        let is_one_version =
            view.hidden.first().is_some_and(|(first, _)| *first <= Version::FIRST) || at == Version::FIRST;
        let search = Search::new(as_evidence, &waits);
        let detail = match self.peers.read(chunk, slot, blocks.clone(), view, as_evidence, waits).await {
            Err(PeerError::Refused(_, detail)) => detail,
            other => return other,
        };
        warn!(chunk = %chunk.id, node = %chunk.place(slot).node, "bad copy: {detail}");
        self.find_bad_blocks(chunk, slot, blocks, is_one_version.then_some(at), search).await;
        Err(PeerError::Refused(Status::Corrupt, detail))
    }

    /// Reads exactly one version of blocks from one member, to copy it.
    pub async fn read_version(
        &self,
        chunk: &Rc<Chunk>,
        slot: Slot,
        blocks: Range<u32>,
        version: Version,
        as_evidence: bool,
    ) -> Result<Blocks, PeerError> {
        let read = self.read_member(chunk, slot, blocks, View::only(version), as_evidence, waits_for(chunk));
        let ((mut entries, data), _) = read.await?;
        // Nothing at this version, whatever there is at others.
        entries.iter_mut().filter(|e| e.kind == BlockKind::Absent).for_each(|e| e.version = version);
        Ok((entries, data))
    }

    /// A member could not read something of a range: notes what. The others can still be had from it. `version`: the
    /// only one that was to be read.
    async fn find_bad_blocks(
        &self,
        chunk: &Rc<Chunk>,
        slot: Slot,
        blocks: Range<u32>,
        version: Option<Version>,
        search: Search,
    ) {
        if blocks.len() == 1 {
            return match version {
                Some(version) => self.note_bad(chunk, slot, blocks.start, version),
                None => self.find_bad_versions(chunk, slot, blocks.start, search).await,
            };
        }
        let view = version.map_or_else(|| self.volume.versions.head_view(), View::only);
        for block in blocks.filter(|_| chunk.look(slot, |m| m.is_known())) {
            let one = block..block + 1;
            _ = Box::pin(self.read_member(chunk, slot, one, view.clone(), search.as_evidence, search.waits())).await;
        }
    }

    /// Reads every version that a member has of a block. Some that nobody reads any more the others may have dropped,
    /// and cannot give: the member is to drop them as well.
    async fn find_bad_versions(&self, chunk: &Rc<Chunk>, slot: Slot, block: u32, search: Search) {
        let entries = self.peers.list_block(chunk, slot, block).await.unwrap_or_default();
        let versions: Vec<Version> = entries.iter().map(|e| e.version).collect();
        for version in &versions {
            let view = View::only(*version);
            _ = Box::pin(self.read_member(chunk, slot, block..block + 1, view, search.as_evidence, search.waits()))
                .await;
        }
        let keep = self.volume.versions.keep();
        if !search.as_evidence && (0..versions.len()).any(|at| !keep.reads(&versions, at)) {
            let (place, keep) = (chunk.place(slot), live_views(&self.volume.versions.told()));
            let core = self.peers.cluster.core_of(place.node, place.disk, chunk.id);
            // What is not committed yet stays until the next pruning.
            let _ = self.peers.prune(place.disk, core, keep, vec![(place.disk, chunk.id, place.replica)]).await;
        }
    }

    /// A version of a block is bad at a member.
    pub(super) fn note_bad(&self, chunk: &Rc<Chunk>, slot: Slot, block: u32, version: Version) {
        count(&self.volume.counters.bad_blocks, 1);
        if chunk.stage() == Stage::InDoubt {
            chunk.unreadable.borrow_mut().entry((block, version)).or_default().insert(slot);
            // A member's entries are unknown until the takeover ends, so a scrub has to find this one again.
            if !crate::mutant!("a takeover forgets the damage that it finds") {
                self.volume.suspects.chunks.borrow_mut().insert(chunk.index, false);
            }
        }
        if chunk.mark_corrupt(slot, block, version) {
            self.peers.session_of(chunk, slot).changed.notify();
        }
    }

    /// A scan found that a member cannot read these blocks: they are sent to it again from another copy.
    pub async fn note_bad_blocks(&self, chunk: &Rc<Chunk>, slot: Slot, bad: &[u32]) {
        let mut noted = 0;
        let search = || Search::new(!chunk.has_adopted(slot), &waits_for(chunk));
        for block in bad.iter().copied().filter(|b| *b < BLOCKS_PER_CHUNK) {
            match self.volume.versions.head() {
                Version::FIRST => self.note_bad(chunk, slot, block, Version::FIRST),
                _ => self.find_bad_versions(chunk, slot, block, search()).await,
            }
            noted += 1;
        }
        if noted > 0 {
            warn!(volume = %self.volume.name(), chunk = %chunk.id, "{noted} bad blocks of a copy are replaced");
        }
    }

    /// A member may have come to give what others could not read: they are to be sent it.
    pub fn heal_bad(&self, chunk: &Rc<Chunk>) {
        for slot in chunk.miss_what_is_bad() {
            self.peers.session_of(chunk, slot).changed.notify();
        }
    }
}
