//! Storage daemons that are too old to join.
//!
//! Their registrations and heartbeats are refused, so their nodes count as down, and get no new copies or volumes. One
//! that is still running keeps following its intent, and serves its guests. While it retries, its volumes do not fail
//! over, and its disks are not declared dead.

use super::reports::{Observed, Outdated};
use crate::Moment;
use levee_proto::NodeId;
use levee_proto::api::{Problem, ProblemKind, Software};
use std::time::Duration;

pub(crate) const REMEDY: &str = "upgrade the node and restart its daemon; leave its disks alone";

/// Why the daemon of the named node cannot join.
pub(crate) fn cause(name: &str, software: Option<&Software>) -> String {
    let release = software.map_or("a release before 0.3.0".into(), |software| format!("Levee {}", software.version));
    format!("node {name} runs {release}, which is too old for meta servers of {}", Software::current().version)
}

impl Observed {
    /// Records that a daemon is too old, and returns the refusal. `node` is `None` if it has never registered.
    pub fn refuse_outdated(
        &mut self,
        node: Option<NodeId>,
        name: &str,
        software: Option<Software>,
        now: Moment,
    ) -> Problem {
        let detail = format!("version mismatch: {}: {REMEDY}", cause(name, software.as_ref()));
        self.outdated.extend(node.map(|node| (node, Outdated { at: now, software })));
        // After `Fenced`, a running daemon would exit, and its guests would lose their volumes.
        Problem::new(ProblemKind::Conflict, detail)
    }

    /// The time since the node's daemon was last refused, unless one was accepted afterwards.
    pub(crate) fn since_refusal(&self, node: NodeId, now: Moment) -> Option<Duration> {
        self.outdated.get(&node).map(|outdated| now.saturating_duration_since(outdated.at))
    }
}
