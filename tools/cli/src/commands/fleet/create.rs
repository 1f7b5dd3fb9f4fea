//! `levee fleet create`.

use super::ask::{all, found};
use super::file::Cluster;
use crate::cli::Create;
use crate::commands::{clones, volume};
use crate::errors::Usage;
use crate::output::Output;
use anyhow::{Context, Result, bail};
use levee_api_client::MetaClient;
use levee_proto::api::{CapacityInfo, CapacityLevel, DEFAULT_COPIES, DiskClass, Health, Scope, Severity};

pub async fn create(
    mut clusters: Vec<Cluster>,
    args: &Create,
    labels: &[(String, String)],
    scope: Scope<'_>,
    out: &Output,
) -> Result<()> {
    if args.count.is_some() || args.repository.is_some() {
        return Err(Usage("--count and --repository need one cluster: use `levee volume create`".into()).into());
    }
    volume::family(&args.name, None, args.first)?;
    let name = scope.full_name(&args.name);
    let parent = args.from.as_ref().map(|from| format!("{}@{}", scope.full_name(&from.volume), from.snapshot));
    let request = async |meta: &MetaClient| {
        let has_parent = match &parent {
            Some(parent) => found(meta.volume(parent).await)?.is_some(),
            None => true,
        };
        Ok((found(meta.volume(&name).await)?.is_some(), has_parent, meta.health().await?, meta.capacity().await?))
    };
    // A cluster that is left out might have the volume from an earlier attempt.
    let states = all(&clusters, request).await?;
    if let Some((cluster, _)) = states.iter().find(|(_, (exists, ..))| *exists) {
        bail!("cluster '{}' has a volume named '{name}' already", cluster.name);
    }
    let needed = args.size.unwrap_or(0).saturating_mul(args.copies.unwrap_or(DEFAULT_COPIES).into());
    let ranked = states.iter().enumerate().filter_map(|(at, (cluster, (_, has_parent, health, capacity)))| {
        let is_wanted = *has_parent && labels.iter().all(|(key, value)| cluster.labels.get(key) == Some(value));
        Some((rank(health, capacity, args.class.map(Into::into), needed).filter(|_| is_wanted)?, at))
    });
    let wanted = if parent.is_some() { "the parent, the labels" } else { "the labels, the class" };
    let (_, at) =
        ranked.min().with_context(|| format!("no cluster has {wanted} and room: see `levee fleet status`"))?;
    let Cluster { name: chosen, meta, urls, .. } = clusters.swap_remove(at);
    if !out.json {
        out.note(&format!("levee: the volume goes to cluster {chosen} (--cluster {})", urls.join(",")));
    }
    let meta = meta.in_project(scope.0.map(String::from));
    let out = &out.amended(Box::new(move |document| document["cluster"] = chosen.clone().into()));
    match &args.from {
        Some(from) => clones::create(&meta, args, from, out).await,
        None => volume::create(&meta, args, out).await,
    }
}

/// Lower is better: the worst problem, then the provisioned share in millionths. `None`: the volume does not fit.
fn rank(health: &Health, info: &CapacityInfo, class: Option<DiskClass>, needed: u64) -> Option<(Severity, u128)> {
    let has_room = |class| {
        info.classes.iter().any(|one| one.class == class && one.capacity > 0 && one.level != CapacityLevel::Full)
    };
    let provisioned = info.provisioned.saturating_add(needed);
    let fits = info.level != CapacityLevel::Full && info.provisionable.is_none_or(|most| provisioned <= most);
    let worst = health.conditions.iter().map(|condition| condition.severity).max().unwrap_or(Severity::Info);
    let share = (u128::from(provisioned) * 1_000_000).checked_div(info.capacity.into())?;
    (fits && class.is_none_or(has_room)).then_some((worst, share))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(capacity: u64) -> CapacityInfo {
        let document = serde_json::json!({
            "limits": {}, "capacity": capacity, "provisioned": 0, "used": 0, "reported": capacity, "level": "fine"
        });
        serde_json::from_value(document).unwrap()
    }

    #[test]
    fn equal_volumes_fill_unequal_clusters_evenly() {
        let (mut clusters, health) = ([1000, 2000, 5000].map(cluster), Health::default());
        for _ in 0..300 {
            clusters.iter_mut().min_by_key(|info| rank(&health, info, None, 20).unwrap()).unwrap().provisioned += 20;
        }
        assert!(clusters.iter().all(|info| (73..=77).contains(&(info.provisioned * 100 / info.capacity))));
    }

    #[test]
    fn a_cluster_without_room_or_without_the_class_is_left_out() {
        let health = Health::default();
        assert_eq!(rank(&health, &CapacityInfo { provisionable: Some(9), ..cluster(100) }, None, 10), None);
        assert_eq!(rank(&health, &CapacityInfo { level: CapacityLevel::Full, ..cluster(100) }, None, 10), None);
        assert_eq!(rank(&health, &cluster(100), Some(DiskClass::Hdd), 10), None);
        assert_eq!(rank(&health, &cluster(0), None, 10), None);
    }
}
