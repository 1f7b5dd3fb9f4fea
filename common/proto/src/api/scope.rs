//! Names within projects.
//!
//! The *full name* of a volume or schedule is `PROJECT:NAME`, or just `NAME` in the default project. The cluster works
//! with full names only. Callers within a project use plain names, which are translated at the edge of the API.

use super::events::EventKind;
use super::options::{DEFAULT_PROJECT, project_of};
use super::{MAX_NAME, is_valid_name};

/// Longest name of a project, bytes.
pub const MAX_PROJECT_NAME: usize = 32;

/// Whether `name` may name a project: lowercase letters, digits and `-`, the first a letter.
pub fn is_valid_project(name: &str) -> bool {
    name.len() <= MAX_PROJECT_NAME
        && name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
}

/// Whether it has the form `NAME` or `PROJECT:NAME`.
pub fn is_valid_full_name(name: &str) -> bool {
    name.len() <= MAX_NAME && project_of(name).is_none_or(is_valid_project) && is_valid_name(plain_name(name))
}

/// The name without its project.
pub fn plain_name(name: &str) -> &str {
    name.split_once(':').map_or(name, |(_, plain)| plain)
}

/// The project that a full name belongs to.
pub fn owner_of(name: &str) -> &str {
    project_of(name).unwrap_or(DEFAULT_PROJECT)
}

/// What a request is about: one project, or the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scope<'a>(pub Option<&'a str>);

impl Scope<'_> {
    pub const CLUSTER: Scope<'static> = Scope(None);

    /// Whether it includes this full name. Internal volumes, whose names begin with `.`, are in no project's scope.
    pub fn covers(self, name: &str) -> bool {
        self.0.is_none_or(|project| owner_of(name) == project && !name.starts_with('.'))
    }

    /// Whether it includes what an event or a condition is about.
    pub fn covers_subject(self, kind: EventKind, subject: &str) -> bool {
        self.0.is_none() || matches!(kind, EventKind::Volume | EventKind::Snapshot) && self.covers(subject)
    }

    /// The full name for what a caller wrote. A name that says its project keeps it, whether that is covered or not.
    pub fn full_name(self, name: &str) -> String {
        match project_of(name).or(self.0) {
            None | Some(DEFAULT_PROJECT) => plain_name(name).into(),
            Some(project) => format!("{project}:{}", plain_name(name)),
        }
    }

    /// What all full names that it covers begin with.
    pub fn prefix(self) -> String {
        self.full_name("")
    }
}
