//! Reads a whole backup. That needs no lock and no write access. If the backup is deleted and cleaned up meanwhile, the
//! read fails.

use crate::catalog::Event;
use crate::crew::Crew;
use crate::frames::Decoded;
use crate::hash::Hash;
use crate::limits::{BLOCK, MAP_REGIONS, REGION};
use crate::manifest::Backup;
use crate::map::Run;
use crate::repository::Repository;
use crate::store::Damaged;
use anyhow::{Context, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tokio::sync::mpsc::Sender;
use tokio::sync::oneshot;

/// Whole blocks of a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Bytes from the disk's start.
    pub offset: u64,
    pub bytes: Vec<u8>,
}

/// What a damaged or missing object does to a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    Fail,
    Skip,
}

/// Whether an error is about a damaged or missing object, rather than an unreachable store.
pub fn is_lost(error: &anyhow::Error) -> bool {
    Damaged::caused(error)
}

/// Bytes of the disk that a damaged object takes with it. They may be none, if only its unused frames are damaged.
struct Loss {
    object: Hash,
    ranges: Vec<Range<u64>>,
    error: anyhow::Error,
}

/// The place of a region in an ordered read. Dropping it lets the next region be sent.
struct Turn {
    previous: oneshot::Receiver<()>,
    _done: oneshot::Sender<()>,
    disk_size: u64,
}

impl Repository {
    /// Sends all that is not zero, in any order, and returns the ranges that were skipped, in order. It ends early if
    /// the receiver is dropped.
    pub async fn read_backup(
        &self,
        backup: &Backup,
        on_damage: OnDamage,
        pieces: Sender<Piece>,
    ) -> Result<Vec<Range<u64>>> {
        self.read_all(backup, on_damage, pieces, false).await
    }

    /// Like [`Self::read_backup`], but sends each region that has data as one piece, zeros included, in ascending
    /// order. After an error, what was sent may have gaps.
    pub async fn read_in_order(
        &self,
        backup: &Backup,
        on_damage: OnDamage,
        pieces: Sender<Piece>,
    ) -> Result<Vec<Range<u64>>> {
        self.read_all(backup, on_damage, pieces, true).await
    }

    async fn read_all(
        &self,
        backup: &Backup,
        on_damage: OnDamage,
        pieces: Sender<Piece>,
        in_order: bool,
    ) -> Result<Vec<Range<u64>>> {
        let (mut damaged, mut skipped) = (BTreeSet::new(), vec![]);
        let note = |losses: Vec<Loss>| {
            for Loss { object, ranges, error } in losses {
                damaged.insert(object);
                if on_damage == OnDamage::Fail && !ranges.is_empty() {
                    return Err(error);
                }
                skipped.extend(ranges);
            }
            Ok(())
        };
        let outcome = self.read_regions(backup, &pieces, in_order, note).await;
        // The next backup heals them. The repository may be read-only.
        let _ = self.record_objects(Event::Damaged, &Vec::from_iter(damaged)).await;
        outcome.map(|()| merged(skipped))
    }

    async fn read_regions(
        &self,
        backup: &Backup,
        pieces: &Sender<Piece>,
        in_order: bool,
        mut note: impl FnMut(Vec<Loss>) -> Result<()>,
    ) -> Result<()> {
        let (mut crew, mut last) = (Crew::downloads(), oneshot::channel().1);
        for (number, hash) in &backup.maps {
            let first = number * MAP_REGIONS;
            let map = match self.map(*hash).await {
                Err(error) if Damaged::caused(&error) => {
                    let range = first * REGION..backup.disk.size.min((first + MAP_REGIONS) * REGION);
                    note(vec![Loss { object: *hash, ranges: vec![range], error }])?;
                    continue;
                }
                map => map?,
            };
            for (region, runs) in map.regions().take_while(|_| !pieces.is_closed()).collect::<Vec<_>>() {
                let (done, next) = oneshot::channel();
                let previous = std::mem::replace(&mut last, next);
                let turn = in_order.then_some(Turn { previous, _done: done, disk_size: backup.disk.size });
                let read = self.clone().read_region(first + u64::from(region), runs.to_vec(), pieces.clone(), turn);
                note(crew.start(read).await?.unwrap_or_default())?;
            }
        }
        while let Some(losses) = crew.next().await? {
            note(losses)?;
        }
        Ok(())
    }

    async fn read_region(
        self,
        region: u64,
        runs: Vec<Run>,
        pieces: Sender<Piece>,
        turn: Option<Turn>,
    ) -> Result<Vec<Loss>> {
        let start = region * REGION;
        let mut whole = turn.as_ref().map(|turn| vec![0; turn.disk_size.saturating_sub(start).min(REGION) as usize]);
        let (mut by_object, mut losses) = (BTreeMap::<Hash, Vec<Run>>::new(), vec![]);
        runs.into_iter().for_each(|run| by_object.entry(run.object).or_default().push(run));
        for (object, runs) in by_object {
            if pieces.is_closed() {
                break;
            }
            let Decoded { content, lost } = match self.salvage_data(object).await {
                Err(error) if Damaged::caused(&error) => {
                    losses.push(Loss { object, ranges: runs.iter().map(|run| run.on_disk(region)).collect(), error });
                    continue;
                }
                decoded => decoded?,
            };
            let mut ranges = vec![];
            for (run, is_lost) in runs.iter().flat_map(|run| split(run, &lost)).collect::<Vec<_>>() {
                if is_lost {
                    ranges.push(run.on_disk(region));
                    continue;
                }
                let bytes = content.get(run.in_object());
                let bytes = bytes.with_context(|| format!("object {object} is shorter than a map says"))?;
                let offset = run.on_disk(region).start;
                if let Some(whole) = &mut whole {
                    let at = (offset - start) as usize;
                    let place = whole.get_mut(at..at + bytes.len());
                    place.context("a map has data beyond the end of its disk")?.copy_from_slice(bytes);
                } else {
                    // The receiver knows why it has stopped.
                    let _ = pieces.send(Piece { offset, bytes: bytes.to_vec() }).await;
                }
            }
            losses.extend((!lost.is_empty()).then(|| Loss { object, ranges, error: self.damaged_data(object) }));
        }
        if let (Some(mut turn), Some(bytes)) = (turn, whole) {
            let _ = (&mut turn.previous).await;
            let _ = pieces.send(Piece { offset: start, bytes }).await;
        }
        Ok(losses)
    }
}

/// The parts of a run, and whether each lies in a lost part of its object.
pub(crate) fn split(run: &Run, lost: &[Range<usize>]) -> Vec<(Run, bool)> {
    let is_lost = |block: u16| {
        let at = usize::from(run.at + (block - run.block)) * BLOCK;
        lost.iter().any(|range| range.contains(&at))
    };
    let blocks: Vec<u16> = (run.block..run.end()).collect();
    let part = |same: &[u16]| Some((run.part(same[0], same[0] + same.len() as u16)?, is_lost(same[0])));
    blocks.chunk_by(|a, b| is_lost(*a) == is_lost(*b)).filter_map(part).collect()
}

/// In order, with those that touch or overlap as one.
pub(crate) fn merged(mut ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    ranges.sort_unstable_by_key(|range| range.start);
    let mut all: Vec<Range<u64>> = vec![];
    for range in ranges.into_iter().filter(|range| !range.is_empty()) {
        match all.last_mut().filter(|last| last.end >= range.start) {
            Some(last) => last.end = last.end.max(range.end),
            None => all.push(range),
        }
    }
    all
}
