//! Key providers that fail.

use super::condition::{Doing, condition};
use super::view::View;
use crate::observed::reports::one_line;
use levee_proto::api::{Condition, ConditionWord, EventKind, Severity};
use levee_proto::units::counted;

/// One condition for all projects, because they usually share the cause. Other members get one of their own if they
/// fail where the leader does not.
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
    for (id, report) in &view.member_key_problems {
        if report.failing.iter().all(|project| view.key_problems.contains_key(project)) {
            continue;
        }
        let projects = counted(report.failing.len() as u64, "project", "projects");
        let why = one_line(report.reason.as_deref().unwrap_or_default());
        let what = format!("meta server {id} cannot unwrap the keys of {projects}: {why}");
        all.push(
            condition(EventKind::Member, id, ConditionWord::Failed, Severity::Warning, what)
                .doing("give it the same key providers and master keys as the other meta servers")
                .doing("until then it may fail to open encrypted volumes as leader, and a learner gets no vote"),
        );
    }
}
