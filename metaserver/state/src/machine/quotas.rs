//! Holds commands against the quotas of projects.
//!
//! The check is part of the command, so neither concurrent requests nor a change of leader can get past it. Only growth
//! is refused: a project that is above a quota can still shrink. Nothing that a gateway asks for is checked, so a quota
//! never fails or delays a guest's write.

use crate::machine::records::projects::Project;
use crate::machine::records::volumes::Volume;
use crate::machine::refusals::{not_found, over_quota};
use crate::machine::state::State;
use crate::machine::tallies::Claim;
use levee_proto::VolumeId;
use levee_proto::api::{DEFAULT_PROJECT, Problem, Resource, shown_name};
use std::collections::BTreeMap;

/// What the earlier parts of one command will add, by project.
pub(crate) type Growth = BTreeMap<String, Claim>;

impl State {
    /// The record of a project that is not deleted.
    pub(crate) fn project(&self, name: &str) -> Option<&Project> {
        self.tables.projects.get(&name.into()).filter(|project| !project.deleted)
    }

    /// Refuses a project that does not exist.
    pub fn check_project(&self, name: &str) -> Result<(), Problem> {
        if name == DEFAULT_PROJECT || self.project(name).is_some() {
            return Ok(());
        }
        Err(not_found(format!("there is no project named '{}': `levee project list` shows them", shown_name(name))))
    }

    /// How much of a resource counts against the project's quota.
    pub(crate) fn used_by(&self, project: &str, resource: Resource) -> u128 {
        match resource {
            Resource::StoredBytes => self.project(project).map_or(0, |project| project.stored.into()),
            _ => self.index.tallies.project(project).get(resource),
        }
    }

    /// What the volume would claim beyond what volume `id` does now.
    pub(crate) fn growth_of(&self, volume: &Volume, id: Option<VolumeId>) -> Claim {
        Claim::of(volume, &self.tables).minus(id.map(|id| self.index.tallies.volume(id)).unwrap_or_default())
    }

    /// Refuses a volume as it is about to be. `id`: the one that it is now, unless it is new.
    pub(crate) fn check_quota(&self, volume: &Volume, id: Option<VolumeId>) -> Result<(), Problem> {
        self.check_growth(volume.owner(), self.growth_of(volume, id))
    }

    /// Refuses one part of a command that does all of its parts or none.
    pub(crate) fn check_part(&self, earlier: &mut Growth, project: &str, more: Claim) -> Result<(), Problem> {
        let sum = earlier.entry(project.into()).or_default();
        *sum = sum.plus(more);
        self.check_growth(project, *sum)
    }

    pub(crate) fn check_growth(&self, name: &str, more: Claim) -> Result<(), Problem> {
        let Some(project) = self.project(name) else { return self.check_project(name) };
        if more.unlimited > 0 && project.quotas.contains_key(&Resource::Iops) {
            return Err(over_quota(format!(
                "project '{name}' has a quota on IOPS, so each of its volumes needs a limit on IOPS: choose a volume \
                 type that has one (`levee type list`)"
            )));
        }
        for (&resource, &quota) in &project.quotas {
            let wanted = self.used_by(name, resource) + more.get(resource);
            if more.get(resource) > 0 && wanted > quota.into() {
                return Err(exceeded(name, resource, quota, "this needs", wanted));
            }
        }
        if more.provisioned > 0 || more.snapshots > 0 { self.check_stored(name) } else { Ok(()) }
    }

    /// Refuses what leads to more data on disks, once the project has reached its quota on that.
    pub(crate) fn check_stored(&self, name: &str) -> Result<(), Problem> {
        let Some(Project { quotas, stored, .. }) = self.project(name) else { return Ok(()) };
        match quotas.get(&Resource::StoredBytes).filter(|quota| stored >= *quota) {
            Some(quota) => Err(exceeded(name, Resource::StoredBytes, *quota, "it has", (*stored).into())),
            None => Ok(()),
        }
    }

    /// Brings the tallies up to date after the volume or its type has changed.
    pub(crate) fn recount(&mut self, id: VolumeId) {
        let Some(volume) = self.tables.volumes.get(&id) else { return };
        let (project, claim) = (volume.owner().to_string(), Claim::of(volume, &self.tables));
        self.set_claim(&project, id, claim);
    }

    pub(super) fn set_claim(&mut self, project: &str, id: VolumeId, claim: Claim) {
        if claim != self.index.tallies.volume(id) {
            self.accrue(project);
            self.index.tallies.set(project, id, claim);
        }
    }

    /// Books the time since the project's bytes last changed, because they are about to change again.
    pub(crate) fn accrue(&mut self, name: &str) {
        let (now_ms, provisioned) = (self.clock_ms(), self.index.tallies.project(name).provisioned);
        if let Some(project) = self.tables.projects.get_mut(&name.into()) {
            project.accrued = project.accrued_at(now_ms, provisioned);
        }
    }
}

fn exceeded(project: &str, resource: Resource, quota: u64, verb: &str, amount: u128) -> Problem {
    over_quota(format!(
        "the quota of project '{project}' on {} is {}, and {verb} {}: free some, or ask an admin to raise the quota",
        resource.name().replace('_', " "),
        resource.show(quota),
        resource.show(u64::try_from(amount).unwrap_or(u64::MAX)),
    ))
}
