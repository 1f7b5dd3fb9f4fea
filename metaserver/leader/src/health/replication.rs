//! Replication groups that lag, are suspended, or have two primaries.

use super::condition::{Doing, condition};
use super::view::View;
use levee_proto::api::*;
use levee_proto::units::{show_size, show_time};

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    let mut found: Vec<Condition> = view.state.replication_groups(view.now_ms).iter().filter_map(worst).collect();
    found.sort_by_key(|condition| std::cmp::Reverse(condition.severity));
    all.extend(found.into_iter().take(MAX_CONDITIONS));
}

/// A volume with initiators cannot rejoin, even while it is detached.
const END_USE: &str = "stop the guests, detach the volumes, remove any iSCSI initiators";
/// The cost of each advice that abandons a site's writes.
const ONLY_KEPT: &str = "the writes that this discards remain only in the snapshots unshipped-N";

/// Volumes that the standby lacks, or whose data differs there.
fn unprotected(group: &ReplicationGroup, is: impl Fn(&str) -> Condition) -> Option<Condition> {
    let name = &group.name;
    if let Some(MissingVolume { name: volume, reason, .. }) = group.missing.first() {
        let missing = is(&format!("does not replicate volume {volume}: {reason}"));
        let adopt = format!("if this site has an earlier copy, run `levee replication adopt {name} {volume}`");
        let missing = if group.role == SiteRole::Standby { missing.doing(adopt) } else { missing };
        return Some(
            missing.doing("remove the cause at the standby, or take the volume out of the group at the primary"),
        );
    }
    let (volume, bytes) = group.verification.as_ref()?.differing_bytes.first_key_value()?;
    let differs = is(&format!("has a standby of volume {volume} that differs in {}", show_size(*bytes)));
    Some(differs.doing(format!("overwrite the standby's blocks with `levee replication resync {name} {volume}`")))
}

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
        let doubled = doubled.doing(format!("at this site, {END_USE}, and run {rejoin}; {ONLY_KEPT}"));
        return Some(doubled.doing(format!("or keep this site with {force}, and rejoin the other one")));
    }
    if let Some(why) = &group.suspended {
        let held = is(ConditionWord::Held, Severity::Error, &format!("is suspended: {why}"));
        let follow = format!("here, {END_USE}, and run {rejoin}; {ONLY_KEPT}");
        let held = held.doing(format!("if the other site has the good data, make it the primary; {follow}"));
        if group.role != SiteRole::Standby {
            return Some(held.doing(format!("if this site has it, run {force}")));
        }
        let force = |content| format!("`levee replication promote {name} --force --content {content}`");
        let held = held.doing(format!("if guests have run here, keep their writes with {}", force("current")));
        let point = force("point");
        return Some(held.doing(format!("otherwise return to the newest recovery point with {point}; {ONLY_KEPT}")));
    }
    if group.is_contested {
        let doubled = is(ConditionWord::Doubled, Severity::Error, "has two primaries: both sites were promoted");
        let doubled = doubled.doing("find out which site has the data to keep, usually the one that runs the guests");
        return Some(doubled.doing(format!("at the other one, {END_USE}, and rejoin the group; {ONLY_KEPT}")));
    }
    if group.has_two_primaries {
        let doubled = is(ConditionWord::Doubled, Severity::Error, "has two primaries: the other site is superseded");
        return Some(doubled.doing(format!("at the other site, {END_USE}, and rejoin the group; {ONLY_KEPT}")));
    }
    if let Some(lacking) = unprotected(group, |what| is(ConditionWord::Behind, Severity::Error, what)) {
        return Some(lacking);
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
