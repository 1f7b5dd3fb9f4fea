//! Cold policies, and passes that pack a whole volume at once.
//!
//! The gateway of a volume in use decides which chunks are cold. A detached volume is opened for a pass, as for other
//! chores.

use crate::machine::{Change, OnVolume, PACKS, State, Volume, conflict, invalid, not_enabled_yet, validate_name};
use levee_proto::VolumeId;
use levee_proto::api::{
    ColdPolicy, DiskClass, EventKind, FEATURE_DISK_2, FEATURE_PACK_1, MAX_COLD_AFTER_S, Problem, SetColdPolicy,
    StorageSettings, VolumeInfo, VolumeType,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

impl Change for OnVolume<SetColdPolicy> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = PACKS;

    fn validate(&self) -> Result<(), Problem> {
        self.request.policy.as_ref().map_or(Ok(()), validate_cold)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let (id, policy) = (state.user_volume_id(&self.name)?, self.request.policy);
        let volume = &state.tables.volumes[&id];
        if let Some(policy) = &policy {
            if let Some(name) = volume.volume_type() {
                check_cold_against_type(&self.name, Some(*policy), &state.volume_type(name)?)?;
            }
            state.check_cold(policy, volume.copies, volume.class)?;
        }
        if volume.own_cold_policy() == policy {
            return state.volume_info(id);
        }
        state.update_volume(id, |volume| volume.cold.get_or_insert_default().policy = policy);
        state.cold_policy_changed(id);
        let text = policy.map_or("has no cold policy of its own".into(), |p| format!("is packed with {}", p.code));
        state.tell(EventKind::Volume, &self.name, text + " from now on");
        state.volume_info(id)
    }
}

/// Sets or removes the cold policy of a type, for all of its volumes that have none of their own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTypeCold {
    pub name: String,
    pub policy: Option<ColdPolicy>,
}

impl Change for SetTypeCold {
    type Answer = ();
    const LEVEL: u32 = PACKS;

    fn validate(&self) -> Result<(), Problem> {
        validate_name("volume type", &self.name)?;
        self.policy.iter().try_for_each(validate_cold)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let (name, known) = (&self.name, state.volume_type(&self.name)?);
        if known.cold == self.policy {
            return Ok(());
        }
        let typed = || state.tables.volumes.iter().filter(|(_, volume)| volume.volume_type() == Some(name));
        let new = (known.storage.class_or(None), known.storage.copies.unwrap_or_else(|| state.default_copies()));
        let kinds: BTreeSet<_> = typed().map(|(_, volume)| (volume.class, volume.copies)).chain([new]).collect();
        for (class, copies) in kinds {
            self.policy.iter().try_for_each(|policy| state.check_cold(policy, copies, class))?;
        }
        let typed: Vec<VolumeId> = typed().map(|(id, _)| *id).collect();
        state.tables.qos.cold.remove(name);
        state.tables.qos.cold.extend(self.policy.map(|policy| (name.clone(), policy)));
        typed.into_iter().for_each(|id| state.cold_policy_changed(id));
        let text = self.policy.map_or("no cold policy".into(), |policy| format!("a cold policy with {}", policy.code));
        state.tell(EventKind::Cluster, "cluster", format!("volume type '{name}' has {text} now"));
        Ok(())
    }
}

/// Has all chunks of a volume packed, however recently they were written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackVolume {
    pub name: String,
}

impl Change for PackVolume {
    type Answer = VolumeInfo;
    const LEVEL: u32 = PACKS;

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let id = state.user_volume_id(&self.name)?;
        if state.cold_info(&state.tables.volumes[&id]).is_none() {
            return Err(conflict(format!(
                "volume '{0}' has no cold policy: set one with `levee volume cold {0} --code 4+2`",
                self.name
            )));
        }
        if state.level() >= crate::machine::AGED_PACKS {
            state.update_volume(id, |volume| volume.cold.get_or_insert_default().frees_all = true);
        }
        state.begin_pack_pass(id);
        state.volume_info(id)
    }
}

/// The leader's request for a pass over a volume that nobody has used for its policy's time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackUnused {
    pub volume: VolumeId,
}

impl Change for PackUnused {
    type Answer = ();
    const LEVEL: u32 = PACKS;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        if state.volume(self.volume).is_some_and(|volume| state.awaits_pack_pass(volume)) {
            state.begin_pack_pass(self.volume);
        }
        Ok(())
    }
}

pub(crate) fn validate_cold(policy: &ColdPolicy) -> Result<(), Problem> {
    let code = policy.code;
    let why = if !code.is_valid() {
        format!("{code} is not a valid code: 2 to 8 data and 1 to 3 parity fragments are allowed")
    } else if code.parity == 1 && !policy.single_parity {
        format!(
            "{code} survives the loss of only one disk or node: use 2 or 3 parity fragments, or accept that with \
             `--single-parity`"
        )
    } else if !(1..=MAX_COLD_AFTER_S).contains(&policy.after_s) {
        "chunks can become cold after a second to a year".into()
    } else if policy.hot_bytes > 0 && policy.class != Some(DiskClass::Hdd) {
        "often-read packs can move to SSDs only if the cold class is hdd".into()
    } else {
        return Ok(());
    };
    Err(invalid(why))
}

/// A type that keeps its volumes on hard disks allows their own policies no more SSDs than its policy takes.
pub(crate) fn check_cold_against_type(name: &str, own: Option<ColdPolicy>, of: &VolumeType) -> Result<(), Problem> {
    let ssd_bytes = |policy: Option<ColdPolicy>| match policy {
        Some(ColdPolicy { class: Some(DiskClass::Ssd), .. }) => u64::MAX,
        other => other.map_or(0, |policy| policy.hot_bytes),
    };
    if of.storage.class_or(None) != Some(DiskClass::Hdd) || ssd_bytes(own) <= ssd_bytes(of.cold) {
        return Ok(());
    }
    Err(conflict(format!(
        "the cold policy of volume '{name}' would use SSDs, but the type '{}' keeps it on hdd: change the policy with \
         `levee volume cold`, or give it to the type",
        of.name
    )))
}

impl State {
    /// Refuses a policy that the cluster cannot satisfy, for a volume with these copies and this class.
    pub fn check_cold(&self, policy: &ColdPolicy, copies: u8, class: Option<DiskClass>) -> Result<(), Problem> {
        // A recovery finds packs by the positions that disks of format 2 record.
        if let Some(feature) = [FEATURE_PACK_1, FEATURE_DISK_2].into_iter().find(|f| !self.features().contains(*f)) {
            let has_it = |software: &levee_proto::api::Software| software.features.contains(feature);
            let older = self.tables.nodes.values().find(|node| !node.software.as_ref().is_some_and(has_it));
            return Err(match older {
                Some(node) => conflict(format!(
                    "packs need Levee 0.3.0 on every node, and node '{}' runs an earlier release: upgrade it first",
                    node.name
                )),
                None if self.all_nodes_have(feature) => not_enabled_yet(feature),
                None => conflict("packs need storage nodes, and the cluster has none: add some first"),
            });
        }
        let hot = (policy.hot_bytes > 0).then_some(Some(DiskClass::Ssd));
        let mut classes = [policy.class.or(class)].into_iter().chain(hot);
        let limit = self.pack_limit(policy.code, copies, class);
        classes.try_for_each(|class| self.check_pack_fits(&limit, class)).map_err(|why| conflict(why.to_string()))
    }

    /// Refuses a new class of the volume that its packs, or those of its policy, could not follow.
    pub(crate) fn check_cold_class(&self, volume: &Volume, wanted: StorageSettings) -> Result<(), Problem> {
        let (class, copies) = (wanted.class_or(volume.class), wanted.copies.unwrap_or(volume.copies));
        let policy = self.cold_policy(volume);
        if class == volume.class || policy.is_some_and(|policy| policy.class.is_some()) {
            return Ok(());
        }
        if let Some(policy) = policy {
            return self.check_cold(&policy, copies, class);
        }
        let codes = volume.chunks.values().filter_map(|chunk| Some(chunk.pack.as_ref()?.code));
        let widest = codes.max_by_key(|code| code.width()).filter(|_| class.is_some());
        let check = |code| self.check_pack_fits(&self.pack_limit(code, copies, class), class);
        widest.map_or(Ok(()), check).map_err(|why| conflict(why.to_string()))
    }

    /// Refuses a new volume whose class the policy of its type has not been checked with, if the packs would not fit.
    pub(crate) fn check_cold_of_new(&self, volume: &Volume) -> Result<(), Problem> {
        let is_checked = self.tables.qos.storage_of(volume.volume_type()).class_or(None) == volume.class;
        let policy = self.cold_policy(volume).filter(|policy| policy.class.is_none() && !is_checked);
        policy.map_or(Ok(()), |policy| self.check_cold(&policy, volume.copies, volume.class))
    }

    /// The gateway follows the new policy. A detached volume needs another pass.
    pub(crate) fn cold_policy_changed(&mut self, id: VolumeId) {
        let class = self.volume(id).and_then(|volume| self.cold_class(volume));
        self.update_volume(id, |volume| {
            if let Some(cold) = &mut volume.cold {
                (cold.passed, cold.problem) = Default::default();
                cold.class = class;
            }
        });
        self.versions_moved(id);
    }

    fn begin_pack_pass(&mut self, id: VolumeId) {
        self.update_volume(id, |volume| {
            let history = volume.history_mut();
            history.pack = Some(history.number + 1);
        });
        self.versions_moved(id);
    }

    /// Whether the volume has no user, and may have chunks to pack or merge.
    pub fn awaits_pack_pass(&self, volume: &Volume) -> bool {
        let has_passed = volume.cold.as_ref().is_some_and(|cold| cold.passed == volume.epoch);
        let is_idle = volume.user().is_none() && volume.trashed.is_none() && volume.history().pack.is_none();
        is_idle && !has_passed && !volume.chunks.is_empty() && self.cold_info(volume).is_some()
    }
}
