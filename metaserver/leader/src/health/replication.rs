//! Replication groups that lag, are suspended, or have two primaries.

use super::condition::{Doing, condition};
use super::view::View;
use levee_proto::api::*;
use levee_proto::units::show_time;

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    let mut found: Vec<Condition> = view.state.replication_groups(view.now_ms).iter().filter_map(worst).collect();
    found.sort_by_key(|condition| std::cmp::Reverse(condition.severity));
    all.extend(found.into_iter().take(MAX_CONDITIONS));
}

/// A volume with initiators cannot rejoin, even while it is detached.
const END_USE: &str = "stop the guests, detach the volumes, remove any iSCSI initiators";

fn worst(group: &ReplicationGroup) -> Option<Condition> {
    let name = &group.name;
    let is = |word, severity, what: &str| {
        let text = format!("replication group {name} {what}");
        condition(EventKind::Cluster, format!("{REPLICATION_SUBJECT}{name}"), word, severity, text)
    };
    let rejoin = format!("`levee replication rejoin {name}`");
    let force = format!("`levee replication promote {name} --force`");
    if group.role == SiteRole::Superseded {
        let doubled = is(ConditionWord::Doubled, Severity::Error, "has two primaries: the other site was promoted");
        let doubled = doubled.doing(format!("at this site, {END_USE}, and run {rejoin}"));
        return Some(doubled.doing(format!("or keep this site with {force}, and rejoin the other one")));
    }
    if let Some(why) = &group.suspended {
        let held = is(ConditionWord::Held, Severity::Error, &format!("is suspended: {why}"));
        let follow = format!("here, {END_USE}, and run {rejoin}");
        let held = held.doing(format!("if the other site has the good data, make it the primary; {follow}"));
        let force = match group.role {
            SiteRole::Standby => format!("`levee replication promote {name} --force --content point`"),
            _ => force,
        };
        return Some(held.doing(format!("if this site has it, run {force}; both ways copy everything again")));
    }
    if group.has_two_primaries {
        let doubled = is(ConditionWord::Doubled, Severity::Error, "has two primaries: the other site is superseded");
        return Some(doubled.doing(format!("at the other site, {END_USE}, and rejoin the group")));
    }
    if group.has_final_point {
        let demoted = is(ConditionWord::Awaited, Severity::Info, "has no primary");
        return Some(demoted.doing(match group.role {
            SiteRole::Standby => format!("run `levee replication promote {name}`"),
            _ => "promote it at the other site".into(),
        }));
    }
    let lag = group.lag_ms.map(|ms| format!("lags by {}", show_time(ms / 1000)));
    if !group.is_behind {
        return lag.is_none().then(|| is(ConditionWord::Opening, Severity::Info, "has no standby copy yet"));
    }
    let behind = is(ConditionWord::Behind, Severity::Warning, lag.as_deref().unwrap_or("has no standby copy"));
    Some(behind.doing(match (&group.problem, &group.replicator) {
        (Some(problem), _) => format!("the last attempt failed: {problem}"),
        (None, None) => "no replicator serves it: check `systemctl status levee-replicator` at both sites".into(),
        (None, Some(node)) => {
            format!("the replicator on {node} is at work: check the link, the rate and both clusters")
        }
    }))
}
