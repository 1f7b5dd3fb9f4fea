//! The durable record of what gateways have found out about copies.
//!
//! Opening a volume puts it in doubt, in the commit of the new epoch, so no write waits for the record. The doubt ends
//! when that epoch's gateway has stopped and reports no flaws. After a crash, the leader opens the volume again.
//!
//! A gateway also reports the volume's *baseline* while all copies are complete. It outlives the doubt: later gateways
//! recognize by it a disk that has gone back in time.
//!
//! Invariant: only a gateway that was told of some damage can remove it from the record.

use crate::machine::{Change, Doubt, FINDINGS, RecordedBaseline, State, invalid};
use levee_probe::mutant;
use levee_proto::api::{ChunkRange, Findings, Flaws, MAX_FINDINGS, Problem, is_pair};
use levee_proto::{NodeId, VolumeId};
use serde::{Deserialize, Serialize};

/// The position of a running scrub is recorded at most so often.
const SCRUB_RECORD_MS: u64 = 60_000;
/// The same for the baseline of one epoch. Each volume in use has a new one all the time.
const BASELINE_RECORD_MS: u64 = 600_000;
/// The same with two copies, of which a single one can be opened.
const PAIR_BASELINE_RECORD_MS: u64 = 2_000;
/// That grows with the cluster's volumes, which bounds these records to 50 a second.
const PAIR_BASELINE_MS_PER_VOLUME: u64 = 20;

/// Findings, each with the node that has sent them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordFindings {
    pub findings: Vec<(NodeId, Findings)>,
    /// Their gateways have stopped.
    pub is_final: bool,
}

impl Change for RecordFindings {
    type Answer = ();
    const LEVEL: u32 = FINDINGS;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        let fits = self.findings.len() <= MAX_FINDINGS && self.findings.iter().all(|(_, it)| it.is_within_limits());
        if fits { Ok(()) } else { Err(invalid("the findings name too many volumes, disks or ranges")) }
    }

    fn weight(&self) -> usize {
        let writes = |it: &Findings| it.baseline.as_ref().map_or(0, |baseline| baseline.writes.len() + 1);
        let ranges = |it: &Findings| it.flaws.damaged.len() + it.flaws.lost.len() + it.ancestors.len() + writes(it);
        self.findings.iter().map(|(_, it)| 192 + 6 * it.flaws.behind.len() + 48 * ranges(it)).sum()
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        if !state.records_findings() {
            return Ok(());
        }
        for (node, findings) in &self.findings {
            if state.is_of_newest_gateway(*node, findings) {
                state.record_scrub(findings);
                state.record_baseline(findings);
                state.record_flaws(findings, self.is_final);
            } else if self.is_final {
                state.add_damage(findings.volume, &findings.flaws.damaged);
            }
            findings.ancestors.iter().for_each(|it| state.add_damage(it.volume, &[ChunkRange::of(it.index)]));
        }
        Ok(())
    }
}

impl Doubt {
    /// Whether these findings of the newest gateway may lack replacements that are still empty.
    pub fn is_newer_than(&self, findings: &Findings) -> bool {
        findings.serial < self.replaced && !mutant!("an old report covers the replacements of a removed disk")
    }

    /// The flaws, given these findings of the newest gateway.
    pub fn with(&self, findings: &Findings) -> Flaws {
        let mut flaws = findings.flaws.clone();
        let unseen = if findings.serial == self.serial { &[][..] } else { &self.flaws.damaged };
        flaws.damaged = ChunkRange::cover(flaws.damaged.iter().chain(unseen).copied());
        flaws.is_unfinished |= !unseen.is_empty();
        // A gateway knows of a loss only after it has read the block from all members.
        if flaws.lost_version.is_none() && !flaws.damaged.is_empty() {
            (flaws.lost_version, flaws.lost) = (self.flaws.lost_version, self.flaws.lost.clone());
        }
        flaws
    }
}

impl State {
    /// Whether the findings of a running gateway are worth a commit. Counts change all the time, and are not.
    pub fn are_findings_news(&self, node: NodeId, findings: &Findings, now_ms: u64) -> bool {
        if findings.ancestors.iter().any(|it| self.is_new_damage(it.volume, ChunkRange::of(it.index))) {
            return self.records_findings();
        }
        let doubt = self.doubt_of(findings.volume).filter(|_| self.is_of_newest_gateway(node, findings));
        let Some((doubt, scrub)) = doubt.zip(self.volume(findings.volume).and_then(|it| it.scrub.as_ref())) else {
            return false;
        };
        let gist = |it: Flaws| Flaws {
            degraded_chunks: it.degraded_chunks.min(1),
            undecided_chunks: it.undecided_chunks.min(1),
            is_unfinished: false,
            ..it
        };
        gist(doubt.with(findings)) != gist(doubt.flaws.clone())
            || self.has_new_baseline(findings, now_ms)
            || has_new_pass(findings, scrub.last_pass)
            || (findings.scrub_next != scrub.next && now_ms.abs_diff(scrub.advanced_ms) >= SCRUB_RECORD_MS)
    }

    fn has_new_baseline(&self, findings: &Findings, now_ms: u64) -> bool {
        let Some(new) = findings.baseline.as_deref().filter(|_| self.records_quorums()) else { return false };
        let Some(volume) = self.volume(findings.volume) else { return false };
        let shared_ms = self.tables.volumes.len() as u64 * PAIR_BASELINE_MS_PER_VOLUME;
        let shortest_ms = if is_pair(volume.copies) { PAIR_BASELINE_RECORD_MS } else { BASELINE_RECORD_MS };
        let interval_ms = shared_ms.clamp(shortest_ms, BASELINE_RECORD_MS);
        volume.baseline.as_deref().is_none_or(|old| {
            let is_due = old.baseline.epoch != new.epoch || now_ms.abs_diff(old.recorded_ms) >= interval_ms;
            is_due && old.baseline != *new
        })
    }

    fn record_baseline(&mut self, findings: &Findings) {
        let Some(baseline) = findings.baseline.as_deref().filter(|_| self.records_quorums()) else { return };
        let recorded = RecordedBaseline { baseline: baseline.clone(), recorded_ms: self.clock_ms() };
        self.update_volume(findings.volume, |volume| volume.baseline = Some(Box::new(recorded)));
    }

    fn is_of_newest_gateway(&self, node: NodeId, findings: &Findings) -> bool {
        self.doubt_of(findings.volume).is_some_and(|doubt| doubt.gateway == Some(node))
            && self.volume(findings.volume).is_some_and(|volume| volume.epoch == findings.epoch)
    }

    fn record_flaws(&mut self, findings: &Findings, is_final: bool) {
        let Some(mut doubt) = self.tables.doubts.remove(&findings.volume) else { return };
        doubt.flaws = doubt.with(findings);
        if is_final {
            (doubt.gateway, doubt.is_final) = (None, true);
        }
        if !is_final || !(doubt.flaws.is_empty() || mutant!("a detach ends the doubt")) {
            self.tables.doubts.insert(findings.volume, doubt);
        }
    }

    fn record_scrub(&mut self, findings: &Findings) {
        let now_ms = self.clock_ms();
        self.update_volume(findings.volume, |volume| {
            let Some(scrub) = &mut volume.scrub else { return };
            if has_new_pass(findings, scrub.last_pass) {
                (scrub.last_pass, scrub.passed_ms) = ((findings.epoch, findings.scrub_passes), now_ms);
            } else if scrub.next == findings.scrub_next {
                return;
            }
            (scrub.next, scrub.advanced_ms) = (findings.scrub_next, now_ms);
        });
    }

    fn is_new_damage(&self, id: VolumeId, range: ChunkRange) -> bool {
        self.volume(id).is_some_and(|volume| !volume.chunks.is_empty())
            && self.doubt_of(id).is_none_or(|doubt| !doubt.flaws.damaged.iter().any(|known| known.contains(range)))
    }

    /// Records what a clone or an earlier gateway has found, and passes it on to the volume's gateway.
    fn add_damage(&mut self, id: VolumeId, ranges: &[ChunkRange]) {
        if !ranges.iter().any(|range| self.is_new_damage(id, *range)) {
            return;
        }
        let mut doubt = self.tables.doubts.remove(&id).unwrap_or(Doubt { is_final: true, ..Doubt::default() });
        doubt.flaws.damaged = ChunkRange::cover(doubt.flaws.damaged.iter().chain(ranges).copied());
        (doubt.flaws.is_unfinished, doubt.serial) = (true, doubt.serial + 1);
        self.tables.doubts.insert(id, doubt);
        self.versions_moved(id);
    }
}

fn has_new_pass(findings: &Findings, last: (levee_proto::Epoch, u64)) -> bool {
    findings.scrub_passes > 0 && (findings.epoch, findings.scrub_passes) > last
}
