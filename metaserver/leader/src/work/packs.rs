//! Sweeps over all volumes with a cold policy or packs, a bounded part each second.
//!
//! A sweep requests a pass for each detached volume that has awaited one for its policy's time, and produces the
//! [`PackSurvey`] that conditions and metrics use. Waits are measured on the monotonic clock, and restart with a new
//! leader.

use crate::Moment;
use crate::health::View;
use crate::limits::{PACK_PASS_RETRY, REPAIR_SCAN};
use crate::observed::packs::PackSurvey;
use levee_meta_state::{Command, PackUnused, Volume};
use levee_proto::VolumeId;
use levee_proto::api::{ColdInfo, ColdPolicy, DEFAULT_COLD_AFTER_S, DiskClass};
use std::collections::BTreeMap;
use std::time::Duration;

/// What decides whether a policy fits: data and parity fragments, their class, and whether SSDs are needed too.
type Placement = (u8, u8, Option<DiskClass>, bool, u8, Option<DiskClass>);

#[derive(Default)]
pub struct Sweep {
    /// The last volume that this sweep has visited.
    cursor: VolumeId,
    /// Since when the volumes that this sweep has visited await a pass.
    waiting: BTreeMap<VolumeId, Moment>,
    /// The same from the previous sweep. Entries that this one does not carry over are dropped at its end.
    waiting_before: BTreeMap<VolumeId, Moment>,
    /// For volumes whose last pass has failed: the census's count of disk changes at that time.
    failed: BTreeMap<VolumeId, u64>,
    failed_before: BTreeMap<VolumeId, u64>,
    /// Why a placement is impossible, if it is.
    refusals: BTreeMap<Placement, Option<String>>,
    /// What the data in the packs would take as copies.
    replicated_bytes: u64,
    survey: PackSurvey,
}

impl Sweep {
    /// Requests at most `slots` passes. Returns the survey when a sweep ends.
    pub fn tend(&mut self, view: &View<'_>, slots: usize, commands: &mut Vec<Command>) -> Option<PackSurvey> {
        let mut slots = if view.state.is_maintained(view.now_ms) { 0 } else { slots };

        let mut visited = 0;
        for (id, volume) in view.state.volumes_above(self.cursor) {
            if visited >= REPAIR_SCAN {
                return None;
            }
            (self.cursor, visited) = (id, visited + 1);
            let Some(cold) = view.state.cold_info(volume) else { continue };
            visited += volume.chunks.len();
            self.count(volume, &cold);
            let fits = cold.policy.is_none_or(|policy| self.check_policy(view, volume, &policy));
            if self.is_due(view, id, volume, &cold) && fits && slots > 0 {
                slots -= 1;
                self.waiting.remove(&id);
                self.failed.remove(&id);
                commands.push(PackUnused { volume: id }.into());
            }
        }
        let ended = std::mem::take(self);
        (self.waiting_before, self.failed_before) = (ended.waiting, ended.failed);
        Some(ended.survey)
    }

    fn is_due(&mut self, view: &View<'_>, id: VolumeId, volume: &Volume, cold: &ColdInfo) -> bool {
        let changes = view.observed.census.changes;
        let failed_at = cold.problem.as_ref().map(|_| self.failed_before.get(&id).copied().unwrap_or(changes));
        self.failed.extend(failed_at.map(|at| (id, at)));
        if !view.state.awaits_pack_pass(volume) {
            return false;
        }
        // The cause may have ended with a disk's return, and only a pass ends the warning.
        if failed_at.is_some_and(|at| at != changes) && view.redundancy(id).is_complete() {
            return true;
        }
        let since = self.waiting_before.get(&id).copied().unwrap_or(view.now);
        self.waiting.insert(id, since);
        let after = Duration::from_secs(cold.policy.map_or(DEFAULT_COLD_AFTER_S, |policy| policy.after_s));
        let retry = if cold.problem.is_some() { PACK_PASS_RETRY } else { Duration::ZERO };
        view.now.saturating_duration_since(since) >= after.max(retry)
    }

    /// Returns whether the cluster can satisfy the policy, and counts the volume if it cannot.
    fn check_policy(&mut self, view: &View<'_>, volume: &Volume, policy: &ColdPolicy) -> bool {
        let placement =
            (policy.code.data, policy.code.parity, policy.class, policy.hot_bytes > 0, volume.copies, volume.class);
        let check = || view.state.check_cold(policy, volume.copies, volume.class).err().map(|problem| problem.detail);
        let Some(reason) = self.refusals.entry(placement).or_insert_with(check) else { return true };
        if !volume.is_hidden() {
            self.survey.unsatisfied.add(&volume.name, reason);
        }
        false
    }

    fn count(&mut self, volume: &Volume, cold: &ColdInfo) {
        let survey = &mut self.survey;
        survey.packs += u64::from(cold.packs);
        survey.data_bytes += cold.data_bytes;
        survey.disk_bytes += cold.disk_bytes;
        self.replicated_bytes += cold.replicated_bytes(volume.copies);
        survey.saved_bytes = self.replicated_bytes.saturating_sub(survey.disk_bytes);
        if let Some(reason) = cold.problem.as_ref().filter(|_| !volume.is_hidden()) {
            survey.failed.add(&volume.name, reason);
        }
    }
}
