//! Comparing all copies of a volume, by digest and by content.

use super::compare::merge;
use crate::gateway::chunk::{Chunk, Held, Mode, Slot, Slots, Swap};
use crate::gateway::cluster::Cluster;
use crate::gateway::io::Reader;
use crate::gateway::packs::Packs;
use crate::gateway::peers::{PeerError, Peers, Scanned, Waits};
use crate::gateway::volume::{Stopped, Volume};
use crate::ports::Runtime;
use crate::sync::{join_all, timeout};
use levee_proto::BLOCKS_PER_CHUNK;
use levee_proto::api::{MAX_MISMATCHES, VerifyEvent, VerifyMismatch, VerifyReport};
use std::rc::Rc;
use std::time::Duration;

/// Guests may wait so long behind a comparison that waits for writes.
const MAX_LOCK_WAIT: Duration = Duration::from_secs(1);
/// Blocks of one copy that a report names.
const MAX_NAMED: usize = 16;
/// How often copies that are still behind are looked at.
const POLL: Duration = Duration::from_millis(100);

pub struct Verify<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
    pub reader: Rc<Reader<R, C>>,
    pub packs: Rc<Packs<R, C>>,
}

impl<R: Runtime, C: Cluster> Verify<R, C> {
    /// Compares the copies chunk by chunk: equal digests say that they hold the same versions of the
    /// same blocks with the same checksums, and each copy reads every block back against its checksum.
    /// Waits at most `patience` for copies that are behind. Writes to a chunk wait while it is compared.
    pub async fn verify(&self, patience: Duration, mut tell: impl FnMut(VerifyEvent)) -> Result<VerifyReport, Stopped> {
        let end = self.volume.rt.now() + patience;
        self.until_healthy(end, &mut tell).await?;
        let chunks = self.volume.chunks.all();
        let mut report = VerifyReport {
            volume: self.volume.name().to_string(),
            copies: self.volume.copies(),
            chunks: chunks.len() as u32,
            blocks: 0,
            mismatches: vec![],
            more_mismatches: 0,
        };
        for (done, chunk) in chunks.iter().enumerate() {
            tell(VerifyEvent::Progress { done: done as u32, total: chunks.len() as u32 });
            self.verify_chunk(chunk, end, &mut report).await?;
            self.verify_pack(chunk.index, &mut report).await;
        }
        Ok(report)
    }

    async fn until_healthy(&self, end: Duration, tell: &mut impl FnMut(VerifyEvent)) -> Result<(), Stopped> {
        loop {
            let changed = self.volume.changed.listen();
            self.volume.check_stopped()?;
            let health = self.volume.health();
            let behind = health.degraded + health.waiting;
            if behind == 0 || self.volume.rt.now() >= end {
                return Ok(());
            }
            tell(VerifyEvent::Waiting { degraded_chunks: behind });
            timeout(&self.volume.rt, POLL, changed).await;
        }
    }

    /// Keeps writes off a chunk when all copies agree on what was written, or when `end` is over; `None` if writes are
    /// still under way then.
    async fn quiesce(&self, chunk: &Rc<Chunk>, end: Duration) -> Result<Option<Held>, Stopped> {
        loop {
            let lock = chunk.locks.acquire(0..BLOCKS_PER_CHUNK, Mode::Exclusive).held();
            let Some(held) = timeout(&self.volume.rt, MAX_LOCK_WAIT, lock).await else {
                // A write waits for copies. Reads that come later need not wait with it.
                self.volume.check_stopped()?;
                if self.volume.rt.now() >= end {
                    return Ok(None);
                }
                self.volume.rt.sleep(MAX_LOCK_WAIT).await;
                continue;
            };
            // Writes that are answered may still be on their way to the last copy.
            while chunk.is_healthy() && !chunk.is_settled() {
                self.volume.check_stopped()?;
                timeout(&self.volume.rt, POLL / 10, chunk.changed.listen()).await;
            }
            self.volume.check_stopped()?;
            if chunk.is_healthy() || self.volume.rt.now() >= end {
                return Ok(Some(held));
            }
            // A copy was lost meanwhile: guests go on while it is caught up.
            drop(held);
            timeout(&self.volume.rt, POLL, chunk.changed.listen()).await;
        }
    }

    async fn verify_chunk(&self, chunk: &Rc<Chunk>, end: Duration, report: &mut VerifyReport) -> Result<(), Stopped> {
        let (members, scans, held) = loop {
            let held = self.quiesce(chunk, end).await?;
            let members = chunk.members();
            if held.is_none() {
                let busy = || Err("it could not be compared: writes wait for copies".to_string());
                break (members.clone(), members.iter().map(|_| busy()).collect(), None);
            }
            let scans = join_all(members.iter().map(|(slot, _)| self.scan(chunk, *slot))).await;
            if scans.iter().all(Result::is_ok) || self.volume.rt.now() >= end {
                break (members, scans, held);
            }
            // A copy was lost meanwhile, or had been and nobody had noticed yet: guests go on.
            drop(held);
            self.volume.rt.sleep(POLL).await;
        };
        let scanned = || members.iter().zip(&scans).filter_map(|((slot, _), scan)| Some((*slot, scan.as_ref().ok()?)));
        // Digests also differ in entries that only some have pruned.
        let (slots, digests): (Vec<Slot>, Vec<_>) = scanned().map(|(slot, scan)| (slot, scan.digest)).unzip();
        let lacking = match digests.iter().all(|digest| *digest == digests[0]) {
            true => Some(Slots::NONE),
            false => merge(&self.volume, &self.peers, chunk, &slots, chunk.held_up_to(self.volume.epoch())).await,
        };
        for ((slot, place), scan) in members.iter().zip(&scans) {
            let problem = match (scan, lacking) {
                (Err(why), _) => why.clone(),
                (Ok(s), _) if !s.bad.is_empty() => {
                    format!("{} blocks do not match their checksums: {}", s.bad.len(), named(&s.bad))
                }
                (Ok(_), None) => "it could not be compared with the other copies".to_string(),
                (Ok(_), Some(lacking)) if lacking.contains(*slot) => "it differs from the other copies".to_string(),
                (Ok(_), Some(_)) => continue,
            };
            let (chunk_index, node, disk) = (chunk.index, place.node, place.disk);
            note(report, VerifyMismatch { chunk_index, node, disk, problem });
        }
        drop(held);
        for ((slot, _), scan) in members.iter().zip(&scans) {
            self.reader.note_bad_blocks(chunk, *slot, scan.as_ref().map_or(&[], |s| &s.bad)).await;
        }
        report.blocks += scans.iter().flatten().map(|s| u64::from(s.blocks)).max().unwrap_or(0);
        Ok(())
    }

    /// Starts over if the pack is merged, or a fragment moved, meanwhile.
    async fn verify_pack(&self, chunk_index: u32, report: &mut VerifyReport) {
        while let Some(chunk) = self.volume.chunks.get(chunk_index)
            && let Some(pack) = &chunk.pack
        {
            let before = pack.info().clone();
            let scrubbed = self.packs.scrub(pack).await;
            let has_changed = chunk.swap() != Swap::None || pack.is_moving.get() || *pack.info() != before;
            if has_changed && !scrubbed.flaws.is_empty() && !self.volume.is_stopped() {
                self.volume.pause(POLL).await;
                continue;
            }
            report.blocks += u64::from(before.data_blocks);
            for (number, (fragment, flaw)) in scrubbed.flaws {
                let problem = format!("fragment {number} of its pack {flaw}");
                note(report, VerifyMismatch { chunk_index, node: fragment.node, disk: fragment.disk, problem });
            }
            return;
        }
    }

    /// Has a copy read back; else why that was not possible.
    async fn scan(&self, chunk: &Chunk, slot: Slot) -> Result<Scanned, String> {
        if !chunk.look(slot, |m| m.is_live()) {
            return Err("it cannot be reached".into());
        }
        if !chunk.look(slot, |m| m.is_good()) {
            return Err("it is not up to date yet".into());
        }
        self.peers.scan(chunk, slot, 0..BLOCKS_PER_CHUNK, Waits::Nobody).await.map_err(|e| match e {
            PeerError::Lost => "it could not be reached".into(),
            PeerError::Refused(_, detail) => format!("it could not be read: {detail}"),
        })
    }
}

/// A report has an end, however much is wrong.
fn note(report: &mut VerifyReport, mismatch: VerifyMismatch) {
    match report.mismatches.len() < MAX_MISMATCHES {
        true => report.mismatches.push(mismatch),
        false => report.more_mismatches += 1,
    }
}

/// The first of these blocks.
fn named(blocks: &[u32]) -> String {
    let shown = &blocks[..blocks.len().min(MAX_NAMED)];
    let more = if shown.len() < blocks.len() { " and others" } else { "" };
    format!("{shown:?}{more}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_proto::{DiskId, NodeId};

    #[test]
    fn a_report_has_an_end() {
        let mut report = VerifyReport {
            volume: "v".into(),
            copies: 3,
            chunks: 9,
            blocks: 0,
            mismatches: vec![],
            more_mismatches: 0,
        };
        for chunk_index in 0..MAX_MISMATCHES as u32 + 7 {
            let problem = format!("{} are bad", named(&(0..BLOCKS_PER_CHUNK).collect::<Vec<_>>()));
            note(&mut report, VerifyMismatch { chunk_index, node: NodeId(1), disk: DiskId(1), problem });
        }
        assert_eq!((report.mismatches.len(), report.more_mismatches), (MAX_MISMATCHES, 7));
        assert!(report.mismatches.iter().all(|m| m.problem.len() < 200), "{:?}", report.mismatches[0]);
        assert_eq!(named(&[3, 4]), "[3, 4]");
    }
}
