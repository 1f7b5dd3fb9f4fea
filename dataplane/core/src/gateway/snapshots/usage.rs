//! How much a volume and its snapshots hold, counted from the indexes of its replicas: no data is read.
//!
//! A member counts for its whole chunk: which blocks the head has an entry of, where that is data, and which data
//! entries only one of the live views reads. Blocks of a clone that have no entry are looked up in its ancestors.
//!
//! Exact while nothing is written: the member that is asked has every write that was answered, or as much as any has
//! after a while.

use super::Snapshots;
use super::packed::Holding;
use crate::bitmap::BlockSet;

use crate::gateway::cluster::Cluster;

use crate::gateway::volume::{Stopped, live_views};
use crate::ports::Runtime;
use crate::sync::{join_all, timeout};
use levee_proto::api::{SnapshotUsage, VolumeUsage, VolumeVersions};
use levee_proto::units::BLOCK_SIZE;
use levee_proto::{BLOCKS_PER_CHUNK, View};
use std::collections::BTreeSet;
use std::fmt;

use std::time::Duration;

/// Chunks that are counted at a time.
const AT_A_TIME: usize = 8;
/// Before a member is looked for again that has everything.
const RETRY: Duration = Duration::from_millis(50);
/// So often one is looked for that has every answered write; then any will do that is up to date but for what it is
/// being sent.
const LOOKS: usize = 20;
/// A chunk that cannot be counted for so long makes the count fail.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// How often the count is restarted because snapshots came or went meanwhile.
const ATTEMPTS: u32 = 5;

/// Why it cannot be told what a volume takes up, for a person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotCounted(pub String);

impl fmt::Display for NotCounted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NotCounted {}

/// Blocks.
#[derive(Default)]
struct Count {
    stored: u64,
    /// In each replica, and in all fragments.
    replicated: u64,
    coded: u64,
    written: u64,
    /// By view, the head's first.
    alone: Vec<u64>,
}

impl<R: Runtime, C: Cluster> Snapshots<R, C> {
    /// Counts what the volume takes up; `tell` hears how many chunks have been looked at, of how many. An error says
    /// why that is not possible, for a person.
    pub async fn usage(&self, mut tell: impl FnMut(u64, u64)) -> Result<VolumeUsage, NotCounted> {
        for _ in 0..ATTEMPTS {
            let told = self.volume.versions.told();
            let mut views = live_views(&told);
            views.rotate_right(1);
            let count = self.count(&views, &mut tell).await?;
            let recovery_points = self.count_points(&views, &count, &told, &mut tell).await?;
            if self.volume.versions.told().number == told.number {
                return Ok(VolumeUsage { recovery_points, ..self.in_bytes(&count, &told) });
            }
        }
        Err(NotCounted("its snapshots kept changing: try again".into()))
    }

    /// Bytes that only recovery points read. Two of them share most blocks, so each is counted without the later ones.
    async fn count_points(
        &self,
        views: &[View],
        of_all: &Count,
        told: &VolumeVersions,
        tell: &mut impl FnMut(u64, u64),
    ) -> Result<Option<u64>, NotCounted> {
        let (mut views, mut blocks) = (views.to_vec(), None);
        while let Some(at) = views.iter().rposition(|view| told.points.contains(&view.version)) {
            blocks = Some(match blocks {
                None => of_all.alone[at],
                Some(later) => later + self.count(&views, tell).await?.alone[at],
            });
            views.remove(at);
        }
        Ok(blocks.map(|blocks| blocks * BLOCK_SIZE as u64))
    }

    fn in_bytes(&self, count: &Count, told: &VolumeVersions) -> VolumeUsage {
        let bytes = |blocks: u64| blocks * BLOCK_SIZE as u64;
        let alone = |view: usize| bytes(count.alone.get(view).copied().unwrap_or(0));
        let snapshot = |(i, view): (usize, &View)| SnapshotUsage { version: view.version, exclusive: alone(i + 1) };
        let (written, exclusive, stored) = (bytes(count.written), alone(0), bytes(count.stored));
        VolumeUsage {
            provisioned: self.volume.size(),
            written,
            exclusive,
            shared: written.saturating_sub(exclusive),
            stored,
            on_disks: bytes(count.coded) + bytes(count.replicated) * u64::from(self.volume.copies()),
            snapshots: told.snapshots.iter().enumerate().map(snapshot).collect(),
            recovery_points: None,
        }
    }

    /// All chunks, of the volume and its ancestors. `views`: the head's first.
    async fn count(&self, views: &[View], tell: &mut impl FnMut(u64, u64)) -> Result<Count, NotCounted> {
        let mut indexes: BTreeSet<u32> = self.volume.chunks.all().iter().map(|c| c.index).collect();
        indexes.extend(self.ancestors.indexes());
        let indexes: Vec<u32> = indexes.into_iter().collect();
        let mut sum = Count { alone: vec![0; views.len()], ..Count::default() };
        for (step, part) in indexes.chunks(AT_A_TIME).enumerate() {
            tell((step * AT_A_TIME) as u64, indexes.len() as u64);
            let counts = join_all(part.iter().map(|index| self.count_patiently(*index, views))).await;
            for count in counts {
                let count = count?;
                sum.stored += count.stored;
                sum.replicated += count.replicated;
                sum.coded += count.coded;
                sum.written += count.written;
                sum.alone.iter_mut().zip(&count.alone).for_each(|(sum, n)| *sum += n);
            }
        }
        Ok(sum)
    }

    async fn count_patiently(&self, index: u32, views: &[View]) -> Result<Count, NotCounted> {
        match timeout(&self.volume.rt, MAX_WAIT, self.count_chunk(index, views)).await {
            Some(counted) => counted.map_err(|Stopped(why)| NotCounted(why)),
            None => Err(NotCounted(format!(
                "no copy of its chunk {index}, or of what it was cloned from there, can tell what it holds"
            ))),
        }
    }

    async fn count_chunk(&self, index: u32, views: &[View]) -> Result<Count, Stopped> {
        let holding = self.tally(index, views).await?;
        let mut missing = BlockSet::default();
        missing.insert_range(0..BLOCKS_PER_CHUNK);
        let mut count = Count::default();
        if let Some(Holding { tally: told, replicated, coded }) = holding {
            (count.replicated, count.coded) = (replicated, coded);
            count.alone = told.alone.into_iter().map(u64::from).collect();
            count.stored = u64::from(told.stored);
            count.written = u64::from(told.data.len());
            missing.subtract(&told.entries);
        }
        count.written += u64::from(self.ancestors.data_among(index, missing).await?.len());
        Ok(count)
    }

    /// Asks a member of a chunk until one tells. `None`: there is no chunk at this position.
    async fn tally(&self, index: u32, views: &[View]) -> Result<Option<Holding>, Stopped> {
        let mut looks = 0;
        while let Some(chunk) = self.volume.served_chunk(index).await? {
            let any = || chunk.some_current().filter(|_| looks >= LOOKS);
            if let Some(member) = chunk.some_complete(looks).or_else(any)
                && let Some(told) = self.holding(&chunk, member, views).await
            {
                return Ok(Some(told));
            }
            self.volume.check_stopped()?;
            looks += 1;
            self.volume.pause(RETRY).await;
        }
        Ok(None)
    }
}
