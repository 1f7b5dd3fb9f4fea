//! What projects have used, for billing.
//!
//! Byte-hours follow from the state and its clock, so they need no commits while nothing changes. Stored bytes and I/O
//! are measured by the leader. Its readings are absolute, so one that is repeated or lost with a leader does no harm.

use crate::limits::MAX_READINGS;
use crate::machine::{Change, Project, State, TENANTS, invalid};
use levee_proto::NodeId;
use levee_proto::api::*;
use serde::{Deserialize, Serialize};
use std::ops::Bound;
use uuid::Uuid;

const HOUR_MS: f64 = 3_600_000.0;
/// About how many bytes a reading takes in the log.
const READING_WEIGHT: usize = 256;

/// One measurement of a project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reading {
    /// Bytes on disks.
    Stored(u64),
    /// What a node's process has served since it started.
    Io { node: NodeId, incarnation: Uuid, totals: IoTotals },
}

/// Books readings, each with the name of its project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordUsage(pub Vec<(String, Reading)>);

impl Change for RecordUsage {
    type Answer = ();
    const LEVEL: u32 = TENANTS;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        if self.0.len() > MAX_READINGS {
            return Err(invalid(format!("a command has at most {MAX_READINGS} readings")));
        }
        Ok(())
    }

    fn weight(&self) -> usize {
        READING_WEIGHT * self.0.len()
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        for (name, reading) in &self.0 {
            if !state.is_new_reading(name, reading) {
                continue;
            }
            state.accrue(name);
            let Some(project) = state.tables.projects.get_mut(name) else { continue };
            match *reading {
                Reading::Stored(bytes) => project.stored = bytes,
                Reading::Io { node, incarnation, totals } => {
                    let before = counted(project, node, incarnation);
                    project.io += totals.combine(before, u64::saturating_sub);
                    project.counted.insert(node, (incarnation, totals.combine(before, u64::max)));
                }
            }
        }
        Ok(())
    }
}

/// The counters of a process that are booked already.
fn counted(project: &Project, node: NodeId, incarnation: Uuid) -> IoTotals {
    project.counted.get(&node).filter(|(of, _)| *of == incarnation).map(|(_, totals)| *totals).unwrap_or_default()
}

impl State {
    /// Whether usage is recorded: from the first project or quota on.
    pub fn is_metered(&self) -> bool {
        !self.tables.projects.is_empty()
    }

    /// Whether a reading changes anything. One of a replaced process does not, because it may be booked already.
    pub fn is_new_reading(&self, project: &str, reading: &Reading) -> bool {
        self.tables.projects.get(&project.into()).is_some_and(|project| match *reading {
            Reading::Stored(bytes) => !project.deleted && bytes != project.stored,
            Reading::Io { node, incarnation, totals } => {
                let more = totals.combine(counted(project, node, incarnation), u64::saturating_sub);
                more != IoTotals::default() && self.node(node).is_some_and(|node| node.incarnation == incarnation)
            }
        })
    }

    /// The projects in a scope whose names come after `after`, including deleted ones, in order of name.
    pub fn projects_in(&self, scope: Scope<'_>, after: &str, now_ms: u64) -> impl Iterator<Item = ProjectInfo> {
        let recorded = self.tables.projects.range((Bound::Excluded(after.to_string()), Bound::Unbounded));
        let unrecorded = Some(DEFAULT_PROJECT).filter(|name| !self.is_metered() && *name > after);
        let names = recorded.map(|(name, _)| name.as_str()).chain(unrecorded);
        let own = names.filter(move |name| scope.0.is_none_or(|own| own == *name));
        own.map(move |name| self.project_info(name, now_ms))
    }

    pub fn project_named(&self, name: &str, now_ms: u64) -> Result<ProjectInfo, Problem> {
        self.check_project(name).map(|()| self.project_info(name, now_ms))
    }

    fn project_info(&self, name: &str, now_ms: u64) -> ProjectInfo {
        let unrecorded = Project::new(now_ms);
        let project = self.tables.projects.get(&name.into()).unwrap_or(&unrecorded);
        let accrued = project.accrued_at(now_ms, self.used_by(name, Resource::ProvisionedBytes));
        let used = |resource| (resource, u64::try_from(self.used_by(name, resource)).unwrap_or(u64::MAX));
        ProjectInfo {
            name: name.into(),
            deleted: project.deleted,
            quotas: project.quotas.clone(),
            used: Resource::ALL.map(used).into(),
            usage: ProjectUsage {
                at_ms: accrued.until_ms,
                provisioned_byte_hours: (accrued.provisioned as f64 / HOUR_MS).floor(),
                stored_byte_hours: (accrued.stored as f64 / HOUR_MS).floor(),
                io: project.io,
            },
        }
    }
}
