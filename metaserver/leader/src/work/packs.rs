//! Sweeps over all volumes with a cold policy or packs, a bounded part each second.
//!
//! A sweep requests a pass for each detached volume that has awaited one for its policy's time, and produces the
//! [`PackSurvey`] that conditions and metrics use. Waits are measured on the monotonic clock, and restart with a new
//! leader.

use crate::Moment;
use crate::health::{View, words};
use crate::limits::{PACK_PASS_RETRY, REPAIR_SCAN};
use crate::observed::packs::PackSurvey;
use levee_meta_state::{Command, PackUnused, Volume};
use levee_proto::api::{ColdInfo, ColdPolicy, DEFAULT_COLD_AFTER_S, DiskClass, DiskState, PackInfo};
use levee_proto::{DiskId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What decides whether a policy fits: data and parity fragments, their class, and whether SSDs are needed too.
type Placement = (u8, u8, Option<DiskClass>, bool);

#[derive(Default)]
pub struct Sweep {
    /// The last volume that this sweep has visited.
    cursor: VolumeId,
    /// Since when the volumes that this sweep has visited await a pass.
    waiting: BTreeMap<VolumeId, Moment>,
    /// The same from the previous sweep. Entries that this one does not carry over are dropped at its end.
    waiting_before: BTreeMap<VolumeId, Moment>,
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
        let disks = Disks::of(view);
        let mut visited = 0;
        for (id, volume) in view.state.volumes_above(self.cursor) {
            if visited >= REPAIR_SCAN {
                return None;
            }
            (self.cursor, visited) = (id, visited + 1);
            let Some(cold) = view.state.cold_info(volume) else { continue };
            visited += volume.chunks.len();
            self.count(view, &disks, id, volume, &cold);
            let fits = cold.policy.is_none_or(|policy| self.check_policy(view, volume, &policy));
            if self.is_due(view, id, volume, &cold) && fits && slots > 0 {
                slots -= 1;
                self.waiting.remove(&id);
                commands.push(PackUnused { volume: id }.into());
            }
        }
        let ended = std::mem::take(self);
        self.waiting_before = ended.waiting;
        Some(ended.survey)
    }

    fn is_due(&mut self, view: &View<'_>, id: VolumeId, volume: &Volume, cold: &ColdInfo) -> bool {
        if !view.state.awaits_pack_pass(volume) {
            return false;
        }
        let since = self.waiting_before.get(&id).copied().unwrap_or(view.now);
        self.waiting.insert(id, since);
        let after = Duration::from_secs(cold.policy.map_or(DEFAULT_COLD_AFTER_S, |policy| policy.after_s));
        let retry = if cold.problem.is_some() { PACK_PASS_RETRY } else { Duration::ZERO };
        view.now.saturating_duration_since(since) >= after.max(retry)
    }

    /// Returns whether the cluster can satisfy the policy, and counts the volume if it cannot.
    fn check_policy(&mut self, view: &View<'_>, volume: &Volume, policy: &ColdPolicy) -> bool {
        let placement = (policy.code.data, policy.code.parity, policy.class.or(volume.class), policy.hot_bytes > 0);
        let check = || view.state.check_cold(policy, volume.class).err().map(|problem| problem.detail);
        let Some(reason) = self.refusals.entry(placement).or_insert_with(check) else { return true };
        if !volume.is_hidden() {
            self.survey.unsatisfied.add(&volume.name, reason);
        }
        false
    }

    fn count(&mut self, view: &View<'_>, disks: &Disks, id: VolumeId, volume: &Volume, cold: &ColdInfo) {
        let survey = &mut self.survey;
        survey.packs += u64::from(cold.packs);
        survey.data_bytes += cold.data_bytes;
        survey.disk_bytes += cold.disk_bytes;
        self.replicated_bytes += cold.replicated_bytes(volume.copies);
        survey.saved_bytes = self.replicated_bytes.saturating_sub(survey.disk_bytes);
        if let Some(reason) = cold.problem.as_ref().filter(|_| !volume.is_hidden()) {
            survey.failed.add(&volume.name, reason);
        }
        for pack in volume.chunks.values().filter_map(|chunk| chunk.pack.as_deref()) {
            if count_on(pack, &disks.leaving) > 0 {
                survey.widest_leaving = survey.widest_leaving.max(pack.code.width());
            }
            let reachable = pack.fragments.len() - count_on(pack, &disks.unreachable);
            let absent = usize::from(pack.code.width()).saturating_sub(reachable);
            if absent > 0 {
                let degraded = survey.degraded.entry(id).or_default();
                degraded.packs += 1;
                degraded.unreadable += u32::from(reachable < usize::from(pack.code.data));
                degraded.lost += u32::from(view.state.is_pack_lost(pack));
                degraded.is_unexpected |= absent > count_on(pack, &disks.in_maintenance);
            }
        }
    }
}

#[derive(Default)]
struct Disks {
    /// Dead or draining.
    leaving: BTreeSet<DiskId>,
    /// Dead, failed, missing, or on a node that is down.
    unreachable: BTreeSet<DiskId>,
    /// Of these: the ones that are not dead, and whose node is in maintenance.
    in_maintenance: BTreeSet<DiskId>,
}

impl Disks {
    fn of(view: &View<'_>) -> Disks {
        let mut disks = Disks::default();
        for (id, disk) in view.state.disks() {
            disks.leaving.extend((disk.state() != DiskState::InService).then_some(id));
            if !words::is_readable(view, id, disk) {
                disks.unreachable.insert(id);
                disks.in_maintenance.extend((disk.death.is_none() && view.is_maintained(disk.node)).then_some(id));
            }
        }
        disks
    }
}

fn count_on(pack: &PackInfo, disks: &BTreeSet<DiskId>) -> usize {
    pack.fragments.iter().filter(|fragment| disks.contains(&fragment.disk)).count()
}
