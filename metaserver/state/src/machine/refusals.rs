//! Why commands are refused.

use levee_proto::api::{Problem, ProblemKind};
use levee_proto::{DiskId, NodeId, VolumeId};

/// One short name for each kind of problem.
macro_rules! kinds {
    ($($name:ident => $kind:ident),* $(,)?) => {
        $(pub(crate) fn $name(detail: impl Into<String>) -> Problem {
            Problem::new(ProblemKind::$kind, detail)
        })*
    };
}

kinds! {
    invalid => Invalid,
    unauthenticated => Unauthenticated,
    not_found => NotFound,
    exists => Exists,
    conflict => Conflict,
    fenced => Fenced,
    no_space => NoSpace,
    over_quota => OverQuota,
    unavailable => Unavailable,
}

pub(crate) fn no_volume(id: VolumeId) -> Problem {
    not_found(format!("there is no volume {id}"))
}

pub(crate) fn no_disk(id: DiskId) -> Problem {
    not_found(format!("there is no disk {id}: `levee disk list` shows them"))
}

pub(crate) fn no_node(id: NodeId) -> Problem {
    not_found(format!("there is no node {id}: `levee node list` shows them"))
}

/// All nodes have the feature, so the leader is about to enable it. Clients retry by themselves.
pub(crate) fn not_enabled_yet(feature: &str) -> Problem {
    unavailable(format!("the feature {feature} is not enabled yet: try again"))
}
