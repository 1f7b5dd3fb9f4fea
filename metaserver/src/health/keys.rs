//! Key providers that fail.

use super::condition::{Doing, condition};
use super::view::View;
use levee_proto::api::{Condition, ConditionWord, EventKind, Severity};

/// One condition for all projects, because they usually share the cause.
pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    all.extend(view.key_problems.values().next().map(|why| {
        condition(
            EventKind::Cluster,
            "keys",
            ConditionWord::Failed,
            Severity::Warning,
            format!("cluster keys cannot be unwrapped: {why}"),
        )
        .doing("restore the provider before you restart a meta server: running ones keep the keys that they have")
        .doing("`levee key list` shows all projects that are affected")
    }));
}
