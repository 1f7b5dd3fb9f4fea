//! The state of the pack model, and the effect of each step.

use super::step::Step;
use crate::bounds::Bounds;
use crate::check::Invariant;
use crate::rules::{Rule, Rules};

pub const FIRST: u8 = 0;
pub const SECOND: u8 = 1;
pub const DATA_FRAGMENTS: u8 = 2;
pub const FRAGMENTS: u8 = 3;
const MAX_GATEWAYS: usize = 3;
const MAX_PACKS: usize = 3;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Entry {
    #[default]
    Absent,
    Tombstone,
    Data(u8),
}

/// The block's entry at each version.
pub type Entries = [Entry; 2];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Chunk {
    pub entries: Entries,
    /// The pack below this chunk, if it is a successor.
    pub pack: Option<u8>,
    /// Sealed at the first version.
    pub sealed: bool,
    pub deleted: bool,
    /// The oldest gateway that it admits.
    fence: u8,
}

impl Chunk {
    pub fn admits(&self, g: u8) -> bool {
        !self.deleted && g >= self.fence
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Pack {
    pub entries: Entries,
    /// The number of sealed fragments.
    pub sealed: u8,
    pub deleted: bool,
    /// The version that its commit recorded.
    pub version: u8,
    /// The `Commit` requests in the network, by version.
    pub requests: [Option<CommitRequest>; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CommitRequest {
    pub g: u8,
    pub pack: u8,
    pub version: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Response {
    Committed { chunk: u8 },
    Refused,
    Deposed,
}

/// A gateway's progress with its pack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Stage {
    #[default]
    Idle,
    Reserved,
    Copying,
    Copied,
    /// New writes wait. A started write completes before the counter is compared.
    Closed,
    /// `Commit` was sent, and its outcome is unknown.
    Committing,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Gateway {
    /// The chunk in its map.
    pub chunk: u8,
    /// The version at which it writes.
    pub version: u8,
    /// The second version was opened in its epoch, so it may switch.
    pub notified: bool,
    /// The write in flight, and its version.
    pub write: Option<(u8, Entry)>,
    pub pack: Option<u8>,
    pub stage: Stage,
    /// The write counter, which counts completed writes, has changed since it was noted.
    pub dirty: bool,
    pub stopped: bool,
    /// Responses to its `Commit` that are in the network, one of each kind.
    responses: [Option<Response>; 3],
}

impl Gateway {
    pub fn responses(&self) -> impl Iterator<Item = Response> {
        self.responses.into_iter().flatten()
    }

    fn end_pack(&mut self) {
        *self = Gateway { pack: None, stage: Stage::Idle, dirty: false, responses: [None; 3], ..*self };
    }
}

/// A completed snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Snapshot {
    pub content: Entry,
    /// The chunk in the map at completion. A clone may hold this map or any later one.
    pub oldest_map: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    gateways: [Gateway; MAX_GATEWAYS],
    /// The gateway of the current epoch.
    pub newest: u8,
    chunks: [Chunk; MAX_PACKS + 1],
    /// The chunk in the meta server's map. All earlier ones were replaced.
    pub mapped: u8,
    packs: [Pack; MAX_PACKS],
    pub packs_begun: u8,
    pub reserved: Option<u8>,
    pub head: u8,
    /// A report that the first version is sealed is in the network.
    pub seal_reported: bool,
    pub snapshot: Option<Snapshot>,
    pub writes: u8,
    pub discards: u8,
    /// The last acknowledged write of each version.
    pub acknowledged: Entries,
    /// The invariant that an acknowledgement broke.
    pub bad_write: Option<Invariant>,
}

impl State {
    /// The first chunk starts with data.
    pub fn new(bounds: &Bounds) -> State {
        assert!(usize::from(bounds.epochs) <= MAX_GATEWAYS && usize::from(bounds.budget.changes) <= MAX_PACKS);
        let acknowledged = [Entry::Data(0), Entry::Absent];
        let mut state =
            State { writes: bounds.budget.writes, discards: bounds.budget.discards, acknowledged, ..State::default() };
        state.chunks[0].entries = acknowledged;
        state
    }

    pub fn gateway(&self, g: u8) -> &Gateway {
        &self.gateways[usize::from(g)]
    }

    pub fn chunk(&self, id: u8) -> &Chunk {
        &self.chunks[usize::from(id)]
    }

    pub fn pack(&self, id: u8) -> &Pack {
        &self.packs[usize::from(id)]
    }

    fn gateway_mut(&mut self, g: u8) -> &mut Gateway {
        &mut self.gateways[usize::from(g)]
    }

    fn chunk_mut(&mut self, id: u8) -> &mut Chunk {
        &mut self.chunks[usize::from(id)]
    }

    fn pack_mut(&mut self, id: u8) -> &mut Pack {
        &mut self.packs[usize::from(id)]
    }

    /// The pack that a gateway is building.
    fn pack_of(&mut self, g: u8) -> &mut Pack {
        self.pack_mut(self.gateway(g).pack.expect("the step needs a reserved pack"))
    }

    pub fn take(&mut self, step: Step, rules: Rules) {
        match step {
            Step::TakeOver => self.take_over(),
            Step::Write { g } => {
                self.start_write(g, Entry::Data(self.writes));
                self.writes -= 1;
            }
            Step::Discard { g } => {
                self.start_write(g, Entry::Tombstone);
                self.discards -= 1;
            }
            Step::Acknowledge { g } => self.acknowledge(g),
            Step::Free => self.chunk_mut(self.mapped).entries = Entries::default(),
            Step::OpenVersion => {
                self.head = SECOND;
                self.gateway_mut(self.newest).notified = true;
            }
            Step::Switch { g } => {
                let gateway = self.gateway_mut(g);
                (gateway.version, gateway.notified) = (SECOND, false);
            }
            Step::SealChunk { g } => self.chunk_mut(self.gateway(g).chunk).sealed = true,
            Step::ReportSealed { .. } => self.seal_reported = true,
            Step::CompleteSnapshot => {
                let content = self.acknowledged[usize::from(FIRST)];
                self.snapshot = Some(Snapshot { content, oldest_map: self.mapped });
            }
            Step::Begin { g } => self.begin(g),
            // No gateway waits for the response, so the new reservation is never used.
            Step::DelayedBegin => self.drop_reservation(),
            Step::NoteCounter { g } => {
                let gateway = self.gateway_mut(g);
                (gateway.stage, gateway.dirty) = (Stage::Copying, false);
            }
            Step::Copy { g } => self.copy(g),
            Step::SealFragment { g } => self.pack_of(g).sealed += 1,
            Step::Close { g } => self.gateway_mut(g).stage = Stage::Closed,
            Step::GiveUp { g } => self.gateway_mut(g).end_pack(),
            Step::SendCommit(request) => {
                self.pack_mut(request.pack).requests[usize::from(request.version)] = Some(request);
                self.gateway_mut(request.g).stage = Stage::Committing;
            }
            Step::Commit(request) => self.execute_commit(request, rules),
            Step::Receive { g, response } => self.receive(g, response),
            Step::DeleteChunk { chunk } => {
                let chunk = self.chunk_mut(chunk);
                *chunk = Chunk { deleted: true, pack: chunk.pack, sealed: chunk.sealed, ..Chunk::default() };
            }
            Step::DeletePack { pack } => self.delete_pack(pack),
        }
    }

    fn take_over(&mut self) {
        self.newest += 1;
        *self.gateway_mut(self.newest) = Gateway { chunk: self.mapped, version: self.head, ..Gateway::default() };
        self.chunk_mut(self.mapped).fence = self.newest;
    }

    fn start_write(&mut self, g: u8, entry: Entry) {
        let gateway = self.gateway_mut(g);
        gateway.write = Some((gateway.version, entry));
    }

    fn acknowledge(&mut self, g: u8) {
        let gateway = self.gateway_mut(g);
        let Some((version, entry)) = gateway.write.take() else { return };
        gateway.dirty = gateway.stage >= Stage::Copying;
        let chunk = gateway.chunk;
        self.chunk_mut(chunk).entries[usize::from(version)] = entry;
        self.acknowledged[usize::from(version)] = entry;
        if chunk != self.mapped {
            self.bad_write = Some(Invariant::I10);
        } else if g != self.newest {
            self.bad_write = Some(Invariant::I3);
        }
    }

    fn begin(&mut self, g: u8) {
        let pack = Some(self.packs_begun);
        self.packs_begun += 1;
        self.drop_reservation();
        self.reserved = pack;
        let gateway = self.gateway_mut(g);
        (gateway.pack, gateway.stage) = (pack, Stage::Reserved);
    }

    /// No map names an uncommitted pack, so deleting it at once hides no read, and saves states.
    fn drop_reservation(&mut self) {
        if let Some(pack) = self.reserved.take() {
            self.delete_pack(pack);
        }
    }

    fn delete_pack(&mut self, id: u8) {
        let pack = self.pack_mut(id);
        *pack = Pack { deleted: true, entries: Entries::default(), sealed: 0, ..*pack };
    }

    /// Merges the chunk's entries with those of its older pack. Fails if that pack was deleted.
    fn copy(&mut self, g: u8) {
        let chunk = *self.chunk(self.gateway(g).chunk);
        let older = chunk.pack.map_or(Pack::default(), |id| *self.pack(id));
        if older.deleted {
            return;
        }
        let merge = |v: usize| if chunk.entries[v] == Entry::Absent { older.entries[v] } else { chunk.entries[v] };
        self.pack_of(g).entries = std::array::from_fn(merge);
        self.gateway_mut(g).stage = Stage::Copied;
    }

    fn execute_commit(&mut self, request: CommitRequest, rules: Rules) {
        let response = self.commit(request, rules);
        let gateway = self.gateway_mut(request.g);
        if gateway.pack == Some(request.pack) {
            let kind = match response {
                Response::Committed { .. } => 0,
                Response::Refused => 1,
                Response::Deposed => 2,
            };
            gateway.responses[kind] = Some(response);
        }
    }

    fn commit(&mut self, request: CommitRequest, rules: Rules) -> Response {
        let pack = request.pack;
        let current = request.g == self.newest || !rules.on(Rule::PackByCurrent);
        if !current && rules.on(Rule::StaleCommitStops) {
            return Response::Deposed;
        }
        if self.chunk(self.mapped).pack == Some(pack) {
            return Response::Committed { chunk: self.mapped };
        }
        if self.reserved != Some(pack) {
            return Response::Refused;
        }
        if !current || (request.version != self.head && rules.on(Rule::PackAtHeadVersion)) {
            if rules.on(Rule::RefusalIsFinal) {
                self.drop_reservation();
            }
            return Response::Refused;
        }
        self.reserved = None;
        self.pack_mut(pack).version = self.head;
        self.mapped += 1;
        self.chunk_mut(self.mapped).pack = Some(pack);
        Response::Committed { chunk: self.mapped }
    }

    fn receive(&mut self, g: u8, response: Response) {
        self.gateway_mut(g).end_pack();
        match response {
            Response::Committed { chunk } => {
                self.gateway_mut(g).chunk = chunk;
                let chunk = self.chunk_mut(chunk);
                if !chunk.deleted {
                    chunk.fence = chunk.fence.max(g);
                }
            }
            Response::Refused => {}
            Response::Deposed => *self.gateway_mut(g) = Gateway { stopped: true, ..Gateway::default() },
        }
    }
}
