//! The trash: deleted volumes that can still be brought back.
//!
//! A volume in the trash is an ordinary record under a name that users cannot give. So its own name is free at once,
//! it keeps its parent, and it is repaired, drained and scrubbed like any detached volume. Nobody can write to it, so
//! it does not count as provisioned. The leader decides when it is purged.

use crate::limits::{DEFAULT_RETENTION_S, VOLUME_WEIGHT};
use crate::machine::{
    Answer, Change, State, TENANTS, Thing, Trashed, Volume, invalid, not_found, trash_name, validate_full_name,
};
use levee_proto::api::*;
use levee_proto::units::show_time;
use levee_proto::{CHUNK_SIZE, VolumeId};
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// Deletes a volume, and keeps it in the trash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashVolume {
    pub name: String,
}

impl Change for TrashVolume {
    type Answer = ();
    const LEVEL: u32 = TENANTS;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        state.trash_one(&self.name)?;
        state.tell(EventKind::Volume, &self.name, "was deleted");
        Ok(())
    }
}

/// The same for many volumes, each by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashVolumes(pub DeleteVolumes);

impl Change for TrashVolumes {
    type Answer = DeletedVolumes;
    const LEVEL: u32 = TENANTS;

    fn validate(&self) -> Result<(), Problem> {
        self.0.validate()
    }

    fn weight(&self) -> usize {
        self.0.weight()
    }

    fn apply(&self, state: &mut State) -> Result<DeletedVolumes, Problem> {
        Ok(state.delete_each(&self.0, State::trash_one))
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        self.0.things(answer, state)
    }
}

/// A request about volumes in the trash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InTrash<R> {
    /// The only project whose volumes the caller sees; none: all.
    pub project: Option<String>,
    pub request: R,
}

impl Change for InTrash<UndeleteVolume> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = TENANTS;

    fn validate(&self) -> Result<(), Problem> {
        self.request.name.as_deref().map_or(Ok(()), |name| validate_full_name("volume", name))
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let id = self.request.id;
        let (volume, trashed) = state.trashed(id, self.project.as_deref())?;
        let name = state.free_name(volume, self.request.name.as_ref().unwrap_or(&trashed.name))?;
        let refusal = || format!("volume '{}' cannot be undeleted", trashed.name);
        let restored = Volume { trashed: None, ..volume.clone() };
        state.check_quota(&restored, Some(id))?;
        state.check_provision(refusal, restored.promised())?;
        state.update_volume(id, |volume| volume.trashed = None);
        state.tell(EventKind::Volume, &name, "was undeleted");
        state.set_name(id, name);
        state.volume_info(id)
    }

    fn things(&self, answer: &Answer, _: &State) -> Vec<Thing> {
        let Answer::Volume(volume) = answer else { return Vec::new() };
        vec![(ThingKind::Volume, volume.name.clone(), ChangeKind::Created)]
    }
}

impl Change for InTrash<PurgeVolumes> {
    type Answer = ();
    const LEVEL: u32 = TENANTS;

    fn validate(&self) -> Result<(), Problem> {
        validate_ids(&self.request.ids)
    }

    fn weight(&self) -> usize {
        VOLUME_WEIGHT * self.request.ids.len()
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let ids = &self.request.ids;
        ids.iter().try_for_each(|id| state.trashed(*id, self.project.as_deref()).map(drop))?;
        state.purge(ids, Severity::Info, "was purged from the trash");
        Ok(())
    }
}

/// The leader purges volumes. Those for which its reason no longer holds are left alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvictTrash {
    pub ids: Vec<VolumeId>,
    pub why: Eviction,
    /// The state's clock when they were chosen. A volume may have been undeleted and deleted again since.
    pub chosen_ms: u64,
}

/// Why the leader purges volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Eviction {
    Expired,
    NoSpace,
    TooMany,
}

impl Change for EvictTrash {
    type Answer = ();
    const LEVEL: u32 = TENANTS;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        validate_ids(&self.ids)
    }

    fn weight(&self) -> usize {
        VOLUME_WEIGHT * self.ids.len()
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let is_due = |since_ms: u64| {
            since_ms <= self.chosen_ms && (self.why != Eviction::Expired || state.expiry(since_ms) <= state.clock_ms())
        };
        let mut ids = self.ids.clone();
        ids.retain(|id| state.trashed(*id, None).is_ok_and(|(_, trashed)| is_due(trashed.since_ms)));
        let (severity, text) = match self.why {
            Eviction::Expired => (Severity::Info, "has expired, and was purged from the trash"),
            Eviction::NoSpace => (Severity::Warning, "was purged early, because disks are full"),
            Eviction::TooMany => (Severity::Warning, "was purged early, because the trash has too many volumes"),
        };
        state.purge(&ids, severity, text);
        Ok(())
    }
}

impl Change for TrashPolicy {
    type Answer = ();
    const LEVEL: u32 = TENANTS;
    const OF_CLUSTER: bool = true;

    fn validate(&self) -> Result<(), Problem> {
        match self.retention_seconds {
            0..=MAX_RETENTION_S => Ok(()),
            seconds => Err(invalid(format!("retention_seconds must be at most {MAX_RETENTION_S}, not {seconds}"))),
        }
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        state.tables.trash_retention_s = Some(self.retention_seconds);
        let text = format!("keeps deleted volumes for {}", show_time(self.retention_seconds));
        state.tell(EventKind::Cluster, "cluster", text);
        Ok(())
    }
}

fn validate_ids(ids: &[VolumeId]) -> Result<(), Problem> {
    match ids.len() {
        1..=MAX_PURGED => Ok(()),
        count => Err(invalid(format!("{count} ids in one request: 1 to {MAX_PURGED} are allowed"))),
    }
}

impl State {
    /// There is no trash until all meta servers know of it.
    pub fn trash_policy(&self) -> TrashPolicy {
        let default = if self.level() >= TENANTS { DEFAULT_RETENTION_S } else { 0 };
        TrashPolicy { retention_seconds: self.tables.trash_retention_s.unwrap_or(default) }
    }

    /// The volumes in the trash, oldest first, behind the one with this time of deletion and id.
    pub fn trash_after(&self, after: (u64, VolumeId), project: Option<&str>) -> impl Iterator<Item = TrashedVolume> {
        self.index.trash.range((Bound::Excluded(after), Bound::Unbounded)).filter_map(move |&(deleted_ms, id)| {
            let (volume, trashed) = self.trashed(id, project).ok()?;
            Some(TrashedVolume {
                space: None,
                id,
                name: trashed.name.clone(),
                size: volume.size,
                copies: volume.copies,
                used: (volume.chunks.len() as u64 * CHUNK_SIZE).min(volume.size),
                deleted_ms,
                expires_ms: self.expiry(deleted_ms),
                labels: volume.labels.clone(),
            })
        })
    }

    /// The volumes whose retention has ended, as many as one command can purge.
    pub fn expired_trash(&self, now_ms: u64) -> Vec<VolumeId> {
        let expired = self.index.trash.iter().take_while(|(since_ms, _)| self.expiry(*since_ms) <= now_ms);
        // A volume with chunks from the lost part of the log was in use again, and waits for an operator.
        expired.map(|(_, id)| *id).filter(|id| !self.tables.recovery.lost.contains_key(id)).take(MAX_PURGED).collect()
    }

    /// The time starts again with a generation: the volume may have been undeleted in the part of the log that is lost.
    fn expiry(&self, since_ms: u64) -> u64 {
        since_ms
            .max(self.tables.recovery.generation)
            .saturating_add(self.trash_policy().retention_seconds.saturating_mul(1000))
    }

    /// A volume of another project gets the same refusal as one that does not exist.
    fn trashed(&self, id: VolumeId, project: Option<&str>) -> Result<(&Volume, &Trashed), Problem> {
        let is_seen = |v: &&Volume| project.is_none_or(|own| own == v.owner());
        let found = self.tables.volumes.get(&id).filter(is_seen).and_then(|v| Some((v, v.trashed.as_deref()?)));
        found.ok_or_else(|| not_found(format!("the trash has no volume with id {id}: see `levee trash list`")))
    }

    pub(crate) fn trash_one(&mut self, name: &str) -> Result<(), Problem> {
        let id = self.deletable(name)?;
        // Nobody wants an incomplete import or a temporary clone back.
        let may_be_complete = self.has_doubtful_import(id);
        let is_worthless =
            self.tables.jobs.remove(&id).is_some_and(|job| job.kind != JobKind::Export && !may_be_complete);
        if is_worthless || self.trash_policy().retention_seconds == 0 {
            self.destroy(id);
            return Ok(());
        }
        let trashed = Trashed { name: name.into(), since_ms: self.latest_ms() };
        self.update_volume(id, |volume| volume.trashed = Some(Box::new(trashed)));
        self.set_name(id, trash_name(id));
        // Flattening would take more space.
        if self.tables.volumes[&id].history().flatten {
            self.update_volume(id, |volume| volume.history_mut().flatten = false);
            self.versions_moved(id);
        }
        Ok(())
    }

    /// Each project gets one event, so that thousands of volumes do not displace all other events.
    fn purge(&mut self, ids: &[VolumeId], severity: Severity, text: &str) {
        let mut names = Vec::new();
        for id in ids {
            if let Some(trashed) = self.update_volume(*id, |volume| volume.trashed.take()).flatten() {
                self.destroy(*id);
                names.push(trashed.name);
            }
        }
        names.sort_by(|a, b| project_of(a).cmp(&project_of(b)));
        for names in names.chunk_by(|a, b| project_of(a) == project_of(b)) {
            let others = if names.len() > 1 { format!(", with {} more", names.len() - 1) } else { String::new() };
            self.note(EventKind::Volume, severity, &names[0], format!("{text}{others}"));
        }
    }
}
