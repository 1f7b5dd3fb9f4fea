//! What the gateway tells operators: how redundant the volume is, and what is being done about it.

use super::chunk::{Chunk, Leaving, Mark, Member, Pack, Stage, Step};
use super::cluster::Cluster;
use super::findings::{findings, lost_ranges};
use super::peers::{Peers, Session};
use super::volume::{Health, Volume};
use crate::ports::Runtime;
use levee_proto::api::{
    ByteRange, ChunkReport, Findings, MAX_CHUNK_REPORTS, MAX_EVICTED_DISKS, MemberReport, PackReport, ServeState,
    VolumeReport,
};
use levee_proto::{DiskId, Epoch, VolumeId};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// How long a reachable disk may take to create the replica of a new chunk before that is reported.
const CREATION_TIME: Duration = Duration::from_secs(5);

/// How a volume does.
#[derive(Clone, Debug, Default)]
pub struct GatewayReport {
    pub health: Health,
    /// Replicas that are to be put elsewhere.
    pub leaving_replicas: u32,
    /// Writes wait because disks are full.
    pub full: bool,
    /// Why the backup that the volume is restored from cannot be read.
    pub backup_problem: Option<String>,
    /// Chunks that do not have all their copies, those with the fewest first; at most [`MAX_CHUNK_REPORTS`].
    pub degraded: Vec<ChunkReport>,
    /// What can be read on no copy any more, as far as it is known; at most 32 ranges.
    pub lost: Vec<ByteRange>,
    /// Bytes copied to make members whole, since the volume was opened.
    pub copied_bytes: u64,
    /// Reads that were sent to a second copy because the first took long.
    pub hedged_reads: u64,
    /// Times that a disk was left behind for being slow.
    pub evictions: u64,
    /// Disks to which that has happened repeatedly of late; at most [`MAX_EVICTED_DISKS`].
    pub evicted_disks: Vec<DiskId>,
    /// Blocks that were read to find out whether they can be.
    pub scrubbed_blocks: u64,
    /// Times that all of the volume was scrubbed.
    pub scrub_passes: u64,
    /// Blocks found bad, by reading or scrubbing.
    pub bad_blocks: u64,
    /// Present if the volume has a cold policy, or has ever had packs.
    pub packs: Option<PackReport>,
    /// Present once the gateway is ready.
    pub findings: Option<Findings>,
}

impl GatewayReport {
    pub(super) fn of<R: Runtime, C: Cluster>(volume: &Volume<R>, peers: &Peers<R, C>) -> GatewayReport {
        let (counters, now) = (&volume.counters, volume.rt.now());
        let sessions = peers.sessions();
        let evicted = sessions.iter().filter(|s| s.evictions.are_repeated(now));
        let is_new = is_new(peers, now);
        let health = volume.health_with(&is_new);
        GatewayReport {
            health,
            leaving_replicas: volume.census().leaving(),
            full: counters.without_space.get() > 0,
            backup_problem: peers.backup_problem(),
            degraded: degraded(volume, &is_new, |disk| peers.fenced(disk).is_some()),
            lost: lost_ranges(volume),
            copied_bytes: counters.copied_bytes.get(),
            hedged_reads: counters.hedged_reads.get(),
            evictions: counters.evictions.get(),
            evicted_disks: evicted.map(|s| s.disk).take(MAX_EVICTED_DISKS).collect(),
            scrubbed_blocks: counters.scrubbed_blocks.get(),
            scrub_passes: counters.scrub_passes.get(),
            bad_blocks: counters.bad_blocks.get(),
            packs: volume.versions.told().cold.is_some().then(|| pack_report(volume)),
            findings: volume.is_ready.get().then(|| findings(volume, peers, &health, &is_new)),
        }
    }

    /// The part of a heartbeat's report that the gateway knows.
    pub fn into_report(self, volume: VolumeId, epoch: Epoch, state: ServeState) -> VolumeReport {
        VolumeReport {
            healthy_chunks: self.health.healthy + self.health.moving_chunks(),
            degraded_chunks: self.health.degraded_chunks(),
            waiting_chunks: self.health.waiting_chunks(),
            leaving_replicas: self.leaving_replicas.max(self.health.moving_chunks()),
            full: self.full,
            copied_bytes: self.copied_bytes,
            scrubbed_blocks: self.scrubbed_blocks,
            scrub_passes: self.scrub_passes,
            degraded: self.degraded,
            lost: self.lost,
            evicted_disks: self.evicted_disks,
            packs: self.packs.map(Box::new),
            findings: self.findings.map(Box::new),
            ..VolumeReport::new(volume, epoch, state)
        }
    }
}

/// Tells the chunks that are [new](Health::new).
pub(super) fn is_new<R: Runtime, C: Cluster>(peers: &Peers<R, C>, now: Duration) -> impl Fn(&Chunk) -> bool {
    let sessions = peers.sessions();
    move |chunk| chunk.is_just_allocated() || is_being_created(chunk, &sessions, now)
}

/// Whether a new chunk is still empty, and only lacks replicas that reachable disks are about to create.
fn is_being_created(chunk: &Chunk, sessions: &[Rc<Session>], now: Duration) -> bool {
    let is_recent = chunk.creation_began.get().is_some_and(|began| now < began + CREATION_TIME);
    if !is_recent || !chunk.is_empty_and_uncreated() {
        return false;
    }
    chunk.members().iter().all(|(_, place)| sessions.iter().any(|s| s.disk == place.disk && s.is_up_or_starting()))
}

/// The chunks that need it most. A node that is away concerns all chunks of a large volume: only those that are named
/// are looked at closely.
fn degraded<R: Runtime>(
    volume: &Volume<R>,
    is_new: impl Fn(&Chunk) -> bool,
    is_fenced: impl Fn(DiskId) -> bool,
) -> Vec<ChunkReport> {
    let (census, mut worst) = (volume.census(), BTreeMap::new());
    for mark in [Mark::Unserved, Mark::NoCopy, Mark::OneCopy, Mark::TwoCopies, Mark::Short] {
        let chunks = volume.chunks.at(census.marked(mark).iter()).filter(|c| !is_new(c)).take(MAX_CHUNK_REPORTS);
        worst.extend(chunks.map(|c| ((c.is_served(), c.current_members(), c.index), c)));
    }
    let leaving = volume.leaving.borrow();
    worst.values().take(MAX_CHUNK_REPORTS).map(|c| report(c, volume.copies(), &leaving, &is_fenced)).collect()
}

fn report(chunk: &Chunk, copies: u8, leaving: &Leaving, is_fenced: &impl Fn(DiskId) -> bool) -> ChunkReport {
    let in_doubt = chunk.stage() == Stage::InDoubt;
    let behind = chunk.look_at_all(|m| {
        if m.is_good() {
            return None;
        }
        let doing = match in_doubt && is_fenced(m.place.disk) {
            true => MemberReport::AWAITS_QUORUM.into(),
            false => doing(m, leaving.is_dead(&m.place)),
        };
        let missing_blocks = m.missing().map_or(0, |missing| missing.doubtful().len());
        Some(MemberReport { node: m.place.node, disk: m.place.disk, doing, missing_blocks })
    });
    ChunkReport {
        index: chunk.index,
        current: chunk.current_members() as u8,
        wanted: copies,
        served: chunk.is_served(),
        behind: behind.into_iter().flatten().chain(chunk.pack.iter().flat_map(|pack| unsound(pack, leaving))).collect(),
    }
}

/// The fragments that cannot be read.
fn unsound(pack: &Pack, leaving: &Leaving) -> Vec<MemberReport> {
    let info = pack.info();
    let all = info.fragments.iter().filter(|fragment| !pack.is_sound(fragment.number)).map(|fragment| {
        let doing = match () {
            () if leaving.is_dead(&fragment.place()) => "disk dead: waiting to be rebuilt",
            () if pack.is_away(fragment.number) => "disk unreachable: waiting for it, or to be rebuilt",
            () => "damaged: waiting to be rewritten",
        };
        let doing = format!("fragment {} of {}, {doing}", fragment.number, pack.code);
        MemberReport { node: fragment.node, disk: fragment.disk, doing, missing_blocks: 0 }
    });
    all.collect()
}

fn pack_report<R: Runtime>(volume: &Volume<R>) -> PackReport {
    let counters = &volume.counters;
    PackReport {
        degraded: volume.count(Mark::DegradedPack),
        unreadable: volume.count(Mark::UnreadablePack),
        hot: counters.hot_packs.get(),
        committed: counters.committed_packs.get(),
        degraded_reads: counters.degraded_reads.get(),
        problem: counters.pack_problem.borrow().clone(),
    }
}

/// What is being done about a member that is not up to date.
fn doing(m: &Member, is_dead: bool) -> String {
    let step = m.missing().map(|missing| (missing.next_step(), missing.doubtful().len()));
    match step {
        _ if is_dead => "disk dead: waiting for re-replication".into(),
        Some((Step::Create, _)) => "waiting to be created".into(),
        _ if !m.is_live() => "disk unreachable: waiting for it, or for re-replication".into(),
        None => "up to date".into(),
        Some((Step::Compare, _)) => MemberReport::AWAITS_COMPARISON.into(),
        Some((_, blocks)) if blocks > 0 => format!("{blocks} blocks are being copied to it"),
        Some(_) => "almost up to date".into(),
    }
}
