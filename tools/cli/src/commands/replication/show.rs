//! Replication groups for people.

use crate::cli::Listing;
use crate::commands::usage::{self, IfDetached};
use crate::output::{Output, local};
use crate::table::Columns;
use levee_api_client::{ClientError, MetaClient};
use levee_proto::api::{GroupVerification, ProblemKind, ReplicationGroup};
use levee_proto::units::{show_size, show_time};
use serde::Serialize;
use std::collections::BTreeMap;

/// Groups that `levee status` names.
const MAX_SHOWN: usize = 10;
const COLUMNS: Columns<'_> =
    Columns { always: &["GROUP", "ROLE", "VOLUMES", "LAG", "INTERVAL", "STATE"], wide: &["TERM", "PEERS", "SENT"] };

/// All groups; none if the token may not see them.
pub async fn all(meta: &MetaClient) -> Result<Vec<ReplicationGroup>, ClientError> {
    match meta.replication_groups().await {
        Err(error) if error.is(ProblemKind::Forbidden) => Ok(Vec::new()),
        groups => groups,
    }
}

fn lag(group: &ReplicationGroup) -> String {
    group.lag_ms.map_or("-".into(), |ms| show_time(ms / 1000))
}

pub fn list(groups: &[ReplicationGroup], how: &Listing, out: &Output) -> anyhow::Result<()> {
    let row = |group: &ReplicationGroup| {
        vec![
            group.name.clone(),
            group.role.name().into(),
            group.volumes.len().to_string(),
            lag(group),
            show_time(group.settings.interval_seconds),
            group.status.clone(),
            group.term.to_string(),
            group.peers.join(" "),
            show_size(group.sent_bytes),
        ]
    };
    out.list(how, groups, &COLUMNS, row, "No replication groups. `levee replication create` creates one.")
}

#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    group: ReplicationGroup,
    #[serde(flatten)]
    points: Option<Points>,
}

#[derive(Default, Serialize)]
struct Points {
    /// What only the recovery points take in each copy, of the volumes that could be counted.
    recovery_point_bytes: u64,
    /// Why the others could not, by name.
    usage_unknown: BTreeMap<String, String>,
}

impl Points {
    async fn count(meta: &MetaClient, group: &ReplicationGroup, out: &Output) -> anyhow::Result<Points> {
        let (mut points, otherwise) = (Points::default(), IfDetached::Suggest("levee volume show"));
        for name in &group.volumes {
            match usage::measure(meta, &meta.volume(name).await?, otherwise, out).await {
                Ok(used) => {
                    let bytes = used.recovery_points.unwrap_or(0);
                    points.recovery_point_bytes = points.recovery_point_bytes.saturating_add(bytes);
                }
                Err(why) => drop(points.usage_unknown.insert(name.clone(), why)),
            }
        }
        Ok(points)
    }

    fn lines(&self) -> String {
        let unknown = self.usage_unknown.iter().map(|(name, why)| format!("Not counted {name}: {why}\n"));
        format!(
            "Points      take {} in each copy\n{}",
            show_size(self.recovery_point_bytes),
            String::from_iter(unknown)
        )
    }
}

pub async fn one(meta: &MetaClient, name: &str, with_usage: bool, out: &Output) -> anyhow::Result<()> {
    let group = meta.replication_group(name).await?;
    let points = if with_usage { Some(Points::count(meta, &group, out).await?) } else { None };
    let shown = Shown { group, points };
    out.result(&shown, || describe(&shown.group) + &shown.points.as_ref().map(Points::lines).unwrap_or_default())
}

pub fn describe(group: &ReplicationGroup) -> String {
    let peer = group.peer_role.map_or("no contact yet".into(), |role| format!("last seen as {}", role.name()));
    let rate = group.settings.rate.map(|rate| format!(", at most {}/s", show_size(rate))).unwrap_or_default();
    let lines = [
        ("Group", Some(format!("{} ({})", group.name, group.id))),
        ("Role", Some(format!("{}, term {}", group.role.name(), group.term))),
        ("State", Some(group.status.clone())),
        ("Volumes", Some(group.volumes.join(", "))),
        ("Other site", Some(format!("{}; {peer}", group.peers.join(", ")))),
        ("Interval", Some(format!("{}{rate}", show_time(group.settings.interval_seconds)))),
        ("Lag", group.current_ms.map(|at| format!("{}: the standby has the writes until {}", lag(group), local(at)))),
        ("Replicator", group.replicator.as_ref().map(|node| format!("on {node}"))),
        ("Unshipped", group.unshipped.as_ref().map(|name| format!("the snapshots @{name}, unless deleted since"))),
        ("Suspended", group.suspended.as_ref().map(|why| format!("{why}: see `levee doctor`"))),
        ("Verified", group.verification.as_ref().map(verification)),
        ("Problem", group.problem.clone()),
    ];
    let missing = group.missing.iter().map(|it| ("Missing", Some(format!("{}: {}", it.name, it.reason))));
    lines.into_iter().chain(missing).filter_map(|(title, text)| Some(format!("{title:<12}{}\n", text?))).collect()
}

fn verification(last: &GroupVerification) -> String {
    let differing = last.differing_bytes.iter().map(|(name, bytes)| format!("{name} differs in {}", show_size(*bytes)));
    let found: Vec<String> = differing.chain(last.problem.clone()).collect();
    let found = if found.is_empty() { "no difference".into() } else { found.join("; ") };
    format!("{} % since {}: {found}", last.percent, local(last.started_ms))
}

/// The groups with the longest lag.
pub fn status_lines(groups: &[ReplicationGroup]) -> String {
    let mut groups: Vec<&ReplicationGroup> = groups.iter().collect();
    groups.sort_by_key(|group| std::cmp::Reverse(group.lag_ms.unwrap_or(u64::MAX)));
    let line = |group: &&ReplicationGroup| {
        let lag = group.lag_ms.map(|_| format!(", lag {}", lag(group))).unwrap_or_default();
        format!("Replication   {}: {}, {}{lag}\n", group.name, group.role.name(), group.status)
    };
    let mut text: String = groups.iter().take(MAX_SHOWN).map(line).collect();
    if groups.len() > MAX_SHOWN {
        text.push_str(&format!("Replication   {} more: see `levee replication list`\n", groups.len() - MAX_SHOWN));
    }
    text
}
