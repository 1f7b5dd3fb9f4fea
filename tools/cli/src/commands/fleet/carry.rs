//! What `levee fleet move` checks before it copies a volume, and the settings that replication does not carry.

use super::file::Cluster;
use crate::commands::backup::facilities::{Disks, if_visible};
use crate::commands::backup::settings::{Settings, create_type, is_missing_project};
use crate::output::Output;
use anyhow::{Context, Result, ensure};
use levee_proto::api::*;

/// Refuses a move that could not be completed, and gives the target the volume's type.
pub async fn prepare(source: &Cluster, target: &Cluster, volume: &VolumeInfo) -> Result<()> {
    let (name, to, project) = (&volume.name, &target.name, owner_of(&volume.name));
    let has_initiators = volume.iscsi.as_ref().is_some_and(|iscsi| !iscsi.initiators.is_empty());
    ensure!(!has_initiators, "volume '{name}' has iSCSI initiators, which are not moved: disallow them first");
    ensure!(!is_missing_project(&target.meta, project).await?, "cluster '{to}' lacks the project '{project}'");
    if volume.encryption.is_some() {
        let has_key = if_visible(target.meta.key(project).await)?.is_some();
        ensure!(has_key, "volume '{name}' is encrypted, but project '{project}' has no key in cluster '{to}'");
    }
    let (nodes, copies) = (Disks::of(&target.meta).await?.nodes_with(None), volume.copies);
    ensure!(nodes >= copies, "volume '{name}' has {copies} copies, but cluster '{to}' has disks in {nodes} nodes");
    // The transfer has the last word: it knows the standby's class, and what a clone inherits.
    let bytes = source.meta.measured_volume(name).await?.space.map_or(0, |space| space.stored.min(volume.size));
    let write = BulkWrite { bytes, copies, ..BulkWrite::default() };
    target.meta.check_bulk_write(&write).await.with_context(|| format!("cluster '{to}' has no room for '{name}'"))?;
    let settings = Settings::of_volume(&source.meta, volume).await?;
    let Some(own) = &settings.volume_type else { return Ok(()) };
    create_type(&target.meta, Some(own))
        .await
        .with_context(|| format!("cluster '{to}' cannot get the volume's type"))?;
    let is_same = target.meta.volume_types().await?.iter().any(|it| (&it.name, &it.policy) == (&own.name, &own.policy));
    ensure!(is_same, "type '{}' has other limits in cluster '{to}': change it, or retype '{name}'", own.name);
    Ok(())
}

/// Gives the moved volume the source's present limits and schedules. It can be repeated.
pub async fn settings(source: &Cluster, target: &Cluster, name: &str, out: &Output) -> Result<()> {
    let limits = Settings::of_volume(&source.meta, &source.meta.volume(name).await?).await?.own_limits;
    target.meta.set_volume_qos(name, &limits).await?;
    let existing = schedules(target).await?;
    for schedule in schedules(source).await? {
        if !schedule.covers(name) || is_carried(&schedule, name, &existing) {
            continue;
        }
        let mut own = Schedule { volumes: vec![name.into()], ..schedule.clone() };
        if existing.iter().any(|other| other.name == own.name) {
            own.name = format!("{}-{:04x}", own.name, crc32c::crc32c(name.as_bytes()) as u16);
        }
        match target.meta.create_schedule(&own).await {
            Ok(_) if own.backup => {
                out.note(&format!("levee: schedule {} needs a backup timer in the new cluster", own.name))
            }
            Ok(_) => {}
            Err(error) => out.note(&format!("levee: {name} has lost the schedule {}: {error}", schedule.name)),
        }
    }
    Ok(())
}

/// Deletes the source's schedules that name only the moved volume, if the target has their like.
pub async fn drop_schedules(source: &Cluster, target: &Cluster, name: &str) -> Result<()> {
    let existing = schedules(target).await?;
    for schedule in schedules(source).await? {
        if schedule.volumes == [name] && is_carried(&schedule, name, &existing) {
            source.meta.delete_schedule(&schedule.name).await?;
        }
    }
    Ok(())
}

async fn schedules(cluster: &Cluster) -> Result<Vec<Schedule>> {
    Ok(cluster.meta.schedules().await?.into_iter().map(|info| info.schedule).collect())
}

fn is_carried(schedule: &Schedule, volume: &str, existing: &[Schedule]) -> bool {
    let rules = (&schedule.at, schedule.keep, schedule.backup);
    existing.iter().any(|other| (&other.at, other.keep, other.backup) == rules && other.covers(volume))
}
