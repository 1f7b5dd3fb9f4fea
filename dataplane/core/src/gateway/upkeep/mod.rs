//! What is done in the background for as long as a gateway runs: disks are fenced and kept up to date, copies are
//! repaired, put elsewhere, and read back, and what nobody needs any more is given back. Each part is a type of its own
//! with its task.

mod backlog;
mod commit;
mod compare;
mod disks;
mod flatten;
mod free;
mod lost_blocks;
mod packing;
mod prune;
mod quarantine;
mod quorums;
mod reclaim;
mod replica_sets;
mod restore;
mod resync;
mod retired;
mod scrub;
mod slow_disks;
mod suspects;
mod verify;

pub use scrub::Scrubbed;

use super::clones::Ancestors;
use super::cluster::Cluster;
use super::io::{Reader, Writer};
use super::packs::Packs;
use super::peers::{Peers, Session};
use super::snapshots::Snapshots;
use super::takeover::Takeover;
use super::volume::Volume;
use crate::ports::Runtime;
use crate::sync::join_all;
use commit::Commits;
use disks::Disks;
use flatten::Flattening;
use free::Freeing;
use lost_blocks::LostBlocks;
use packing::Packing;
use prune::Pruning;
use reclaim::Reclaiming;
use replica_sets::ReplicaSets;
use resync::Resync;
use retired::RetiredReplicas;
use scrub::Scrub;
use slow_disks::SlowDisks;
use std::pin::Pin;
use std::rc::Rc;
use verify::Verify;

/// What the parts work with.
pub struct Parts<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
    pub packs: Rc<Packs<R, C>>,
    pub ancestors: Rc<Ancestors<R, C>>,
    pub snapshots: Rc<Snapshots<R, C>>,
    pub reader: Rc<Reader<R, C>>,
    pub writer: Rc<Writer<R, C>>,
    pub takeover: Rc<Takeover<R, C>>,
}

pub struct Upkeep<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    disks: Rc<Disks<R, C>>,
    slow: Rc<SlowDisks<R, C>>,
    commits: Rc<Commits<R, C>>,
    pruning: Rc<Pruning<R, C>>,
    reclaiming: Rc<Reclaiming<R, C>>,
    replica_sets: Rc<ReplicaSets<R, C>>,
    flattening: Rc<Flattening<R, C>>,
    freeing: Rc<Freeing<R, C>>,
    packing: Rc<Packing<R, C>>,
    retired: Rc<RetiredReplicas<R, C>>,
    pub scrub: Rc<Scrub<R, C>>,
    pub verify: Verify<R, C>,
}

impl<R: Runtime, C: Cluster> Upkeep<R, C> {
    pub fn new(parts: Parts<R, C>) -> Upkeep<R, C> {
        let Parts { volume, peers, packs, ancestors, snapshots, reader, writer, takeover } = parts;
        let (v, p, r, w) = (|| volume.clone(), || peers.clone(), || reader.clone(), || writer.clone());
        let slow = Rc::new(SlowDisks { volume: v(), peers: p(), writer: w(), takeover });
        let resync = Resync { volume: v(), peers: p(), reader: r(), writer: w() };
        let commits = Rc::new(Commits { volume: v(), peers: p() });
        let lost_blocks = Rc::new(LostBlocks { volume: v(), reader: r(), is_running: false.into() });
        let scrub = Rc::new(Scrub { volume: v(), peers: p(), reader: r(), packs: packs.clone() });
        let (of_pruning, of_disks) = (commits.clone(), slow.clone());
        Upkeep {
            volume: v(),
            disks: Rc::new(Disks { volume: v(), peers: p(), writer: w(), resync, slow: of_disks }),
            slow,
            commits,
            pruning: Rc::new(Pruning { volume: v(), peers: p(), snapshots: snapshots.clone(), commits: of_pruning }),
            reclaiming: Rc::new(Reclaiming { volume: v(), peers: p() }),
            replica_sets: Rc::new(ReplicaSets {
                volume: v(),
                peers: p(),
                writer: w(),
                lost_blocks,
                scrub: scrub.clone(),
                backlog: Default::default(),
            }),
            flattening: Rc::new(Flattening {
                volume: v(),
                packs: packs.clone(),
                ancestors,
                snapshots,
                reader: r(),
                writer: w(),
            }),
            freeing: Rc::new(Freeing { volume: v(), peers: p() }),
            packing: Rc::new(Packing::new(v(), p(), packs.clone(), r())),
            retired: Rc::new(RetiredReplicas { volume: v(), peers: p(), reader: r(), scrub: scrub.clone() }),
            scrub,
            verify: Verify { volume: v(), peers: p(), reader: r(), packs },
        }
    }

    /// Begins all that is done by itself.
    pub fn start(&self) {
        let (slow, disks, commits, pruning) =
            (self.slow.clone(), self.disks.clone(), self.commits.clone(), self.pruning.clone());
        let (sets, flattening, freeing, scrub) =
            (self.replica_sets.clone(), self.flattening.clone(), self.freeing.clone(), self.scrub.clone());
        let (rt, reclaiming, packing) = (&self.volume.rt, self.reclaiming.clone(), self.packing.clone());
        rt.spawn(async move { slow.watch().await });
        rt.spawn(async move { disks.create_replicas().await });
        rt.spawn(async move { commits.run().await });
        // All wait for the same event, so a volume without packs or damage has no further task to wake.
        let (retired, suspects, quorums) = (self.retired.clone(), self.scrub.clone(), sets.clone());
        let jobs: [Pin<Box<dyn Future<Output = ()>>>; 5] = [
            Box::pin(async move { quorums.keep_quorums().await }),
            Box::pin(async move { pruning.run().await }),
            Box::pin(async move { packing.run().await }),
            Box::pin(async move { retired.run().await }),
            Box::pin(async move { suspects.check_suspects().await }),
        ];
        rt.spawn(async move { drop(join_all(jobs).await) });
        rt.spawn(async move { reclaiming.run().await });
        rt.spawn(async move { sets.run().await });
        rt.spawn(async move { flattening.run().await });
        rt.spawn(async move { freeing.run().await });
        rt.spawn(async move { scrub.run().await });
    }

    /// Keeps a disk fenced, and the volume's members on it up to date, for as long as there are any.
    pub async fn attend(&self, session: Rc<Session>) {
        self.disks.attend(session).await;
    }
}
