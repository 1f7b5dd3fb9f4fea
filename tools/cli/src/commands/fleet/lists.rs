//! `levee fleet status` and `find`.

use super::ask::{each, found};
use super::file::Cluster;
use crate::cli::Listing;
use crate::errors::{Found, Usage};
use crate::output::Output;
use crate::table::Columns;
use crate::values;
use anyhow::Result;
use levee_api_client::MetaClient;
use levee_proto::api::{CapacityInfo, Health, Severity, VolumeInfo};
use levee_proto::units::{counted, show_size};
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Serialize)]
struct ClusterStatus<'a> {
    name: &'a str,
    labels: &'a BTreeMap<String, String>,
    health: Option<Health>,
    capacity: Option<CapacityInfo>,
    /// Why the cluster has not responded.
    error: Option<String>,
}

pub async fn status(clusters: &[Cluster], how: &Listing, out: &Output) -> Result<()> {
    const COLUMNS: Columns<'_> =
        Columns { always: &["CLUSTER", "STATE", "USED", "PROVISIONED", "CAPACITY", "SUMMARY"], wide: &["LABELS"] };
    let request = async |meta: &MetaClient| Ok((meta.health().await?, meta.capacity().await?));
    let all = clusters.iter().zip(each(clusters, &request).await).map(|(cluster, response)| {
        let error = response.as_ref().err().map(|error| format!("{error:#}"));
        let (health, capacity) = response.ok().unzip();
        ClusterStatus { name: &cluster.name, labels: &cluster.labels, health, capacity, error }
    });
    let all: Vec<ClusterStatus<'_>> = all.collect();
    out.list(how, &all, &COLUMNS, status_row, "")?;
    check_complete(all.into_iter().filter_map(|cluster| cluster.error).collect(), how, out)
}

fn status_row(cluster: &ClusterStatus<'_>) -> Vec<String> {
    let state = match &cluster.health {
        None => "unreachable".into(),
        Some(health) if health.healthy => "healthy".into(),
        Some(health) => {
            let problems = health.conditions.iter().filter(|condition| condition.severity > Severity::Info);
            counted(problems.count() as u64, "problem", "problems")
        }
    };
    let size = |of: fn(&CapacityInfo) -> u64| cluster.capacity.as_ref().map_or("-".into(), |info| show_size(of(info)));
    let summary = cluster.health.as_ref().map_or("-".into(), |health| health.summary.clone());
    let labels: Vec<String> = cluster.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let (used, provisioned, capacity) = (size(|it| it.used), size(|it| it.provisioned), size(|it| it.capacity));
    vec![cluster.name.into(), state, used, provisioned, capacity, summary, labels.join(",")]
}

#[derive(Serialize)]
struct Match<'a> {
    cluster: &'a str,
    #[serde(flatten)]
    volume: VolumeInfo,
}

pub async fn find(clusters: &[Cluster], pattern: &str, how: &Listing, out: &Output) -> Result<()> {
    const COLUMNS: Columns<'_> = Columns { always: &["VOLUME", "CLUSTER", "SIZE", "NODE", "STATE"], wide: &[] };
    let prefix = pattern.strip_suffix('*');
    values::volume(&prefix.map_or(pattern.into(), |prefix| format!("{prefix}x"))).map_err(Usage)?;
    let request = async |meta: &MetaClient| match prefix {
        Some(prefix) => {
            Ok(meta.volumes().await?.into_iter().filter(|volume| volume.name.starts_with(prefix)).collect())
        }
        None => Ok(Vec::from_iter(found(meta.volume(pattern).await)?)),
    };
    let (mut matches, mut errors) = (Vec::new(), Vec::new());
    for (cluster, response) in clusters.iter().zip(each(clusters, &request).await) {
        match response {
            Ok(volumes) => matches.extend(volumes.into_iter().map(|volume| Match { cluster: &cluster.name, volume })),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    let row = |Match { cluster, volume }: &Match<'_>| {
        let node = volume.attachment.as_ref().filter(|it| !it.repair).map_or("-".into(), |it| it.node_name.clone());
        vec![volume.name.clone(), cluster.to_string(), show_size(volume.size), node, volume.status.clone()]
    };
    out.list(how, &matches, &COLUMNS, row, "No volume was found.")?;
    check_complete(errors, how, out)
}

fn check_complete(errors: Vec<String>, how: &Listing, out: &Output) -> Result<()> {
    if how.watch {
        errors.iter().for_each(|error| out.note(error));
    }
    if errors.is_empty() || how.watch { Ok(()) } else { Err(Found(errors.join("; ")).into()) }
}
