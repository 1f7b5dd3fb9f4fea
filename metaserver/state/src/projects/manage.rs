//! Creating and deleting projects, and setting their quotas.

use crate::limits::{MAX_PROJECTS, MAX_PROJECTS_BEFORE_13};
use crate::machine::{Change, HISTORIES, Project, State, TENANTS, conflict, exists, invalid};
use levee_proto::api::*;
use serde::{Deserialize, Serialize};

impl Change for CreateProject {
    type Answer = ();
    const LEVEL: u32 = TENANTS;
    const OF_CLUSTER: bool = true;

    fn validate(&self) -> Result<(), Problem> {
        if is_valid_project(&self.name) {
            return Ok(());
        }
        Err(invalid(format!(
            "'{}' cannot name a project: use at most {MAX_PROJECT_NAME} lowercase letters, digits and '-', the first a \
             letter",
            shown_name(&self.name)
        )))
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let CreateProject { name, quotas } = self;
        if state.check_project(name).is_ok() {
            return Err(exists(format!("there is a project named '{name}' already")));
        }
        if state.tables.projects.get(name).is_some() {
            return Err(exists(format!("project '{name}' was deleted, and names are not reused: choose another one")));
        }
        let limit = if state.level() >= HISTORIES { MAX_PROJECTS } else { MAX_PROJECTS_BEFORE_13 };
        if state.tables.projects.len() >= limit {
            return Err(conflict(format!("the cluster has reached its limit of {limit} projects")));
        }
        state.begin_metering();
        state
            .tables
            .projects
            .insert(name.clone(), Project { quotas: quotas.clone(), ..Project::new(state.latest_ms()) });
        state.tell(EventKind::Cluster, "cluster", format!("has the new project '{name}'"));
        Ok(())
    }
}

/// Changes quotas. What exceeds them stays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetQuotas {
    pub name: String,
    pub request: UpdateProject,
}

impl Change for SetQuotas {
    type Answer = ();
    const LEVEL: u32 = TENANTS;
    const OF_CLUSTER: bool = true;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let SetQuotas { name, request } = self;
        state.check_project(name)?;
        let unlimited = state.index.tallies.project(name).unlimited;
        if unlimited > 0 && request.quotas.get(&Resource::Iops).is_some_and(Option::is_some) {
            return Err(conflict(format!(
                "project '{name}' cannot have a quota on IOPS while {unlimited} of its volumes have no limit on IOPS: \
                 give them one first"
            )));
        }
        state.begin_metering();
        if let Some(Project { quotas, .. }) = state.tables.projects.get_mut(name) {
            quotas.retain(|resource, _| !request.quotas.contains_key(resource));
            quotas.extend(request.quotas.iter().filter_map(|(resource, quota)| Some((*resource, (*quota)?))));
        }
        state.tell(EventKind::Cluster, "cluster", format!("has new quotas for project '{name}'"));
        Ok(())
    }
}

/// Deletes a project without volumes, with its tokens, schedules and settings. Its name and usage are kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteProject {
    pub name: String,
}

impl Change for DeleteProject {
    type Answer = ();
    const LEVEL: u32 = TENANTS;
    const OF_CLUSTER: bool = true;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let name = &self.name;
        state.check_project(name)?;
        if name == DEFAULT_PROJECT {
            return Err(conflict("the default project cannot be deleted"));
        }
        if state.tables.volumes.values().any(|volume| volume.owner() == name) {
            return Err(conflict(format!(
                "project '{name}' is not empty: delete its volumes and images first, and purge them from the trash"
            )));
        }
        state.accrue(name);
        if let Some(project) = state.tables.projects.get_mut(name) {
            (project.deleted, project.stored) = (true, 0);
            project.quotas.clear();
        }
        state.tables.project_keys.remove(name);
        state.tables.qos.projects.remove(name);
        state.tables.schedules.retain(|schedule, _| owner_of(schedule) != name);
        let own = state.tokens().filter(|(_, token)| token.project.as_ref() == Some(name));
        for hash in own.map(|(hash, _)| hash.clone()).collect::<Vec<_>>() {
            state.security_mut()?.tokens.remove(&hash);
        }
        state.tell(EventKind::Cluster, "cluster", format!("has deleted project '{name}'"));
        Ok(())
    }
}

impl State {
    fn begin_metering(&mut self) {
        if !self.is_metered() {
            self.tables.projects.insert(DEFAULT_PROJECT.into(), Project::new(self.latest_ms()));
        }
    }
}
