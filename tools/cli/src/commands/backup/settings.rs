//! The settings of a volume and its project, as a manifest holds them.
//!
//! They are part of the format `backup-manifest`.

use super::facilities::{if_visible, type_obstacle};
use crate::output::Output;
use anyhow::Context;
use levee_api_client::MetaClient;
use levee_backup::Backup;
use levee_proto::api::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The label of a volume that `restore --all` has not finished. Its value says what is missing.
pub const UNFINISHED_LABEL: &str = "restore.unfinished";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    pub copies: Option<u8>,
    pub min_copies: Option<u8>,
    pub class: Option<DiskClass>,
    pub labels: BTreeMap<String, String>,
    pub protected: bool,
    pub failover: Option<String>,
    pub volume_type: Option<VolumeType>,
    /// The volume's limits beyond those of its type.
    pub own_limits: IoPolicy,
    pub project: ProjectSettings,
    /// Absent in the backups of releases up to 0.3.0.
    pub identity: Option<Box<DiskIdentity>>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProjectSettings {
    quotas: BTreeMap<Resource, u64>,
    qos: ProjectQos,
    default_type: Option<VolumeType>,
    encrypt_by_default: bool,
}

impl Settings {
    /// Those of a backup of 0.2.0 are all defaults.
    pub fn of_backup(backup: &Backup) -> anyhow::Result<Settings> {
        let settings = Option::<Settings>::deserialize(&backup.settings);
        Ok(settings
            .with_context(|| format!("the settings of backup {} are not valid", backup.name))?
            .unwrap_or_default())
    }

    pub async fn of_volume(meta: &MetaClient, volume: &VolumeInfo) -> anyhow::Result<Settings> {
        let full_name = meta.full_name(&volume.name).await?;
        let (project, types) = (owner_of(&full_name), if_visible(meta.volume_types().await)?.unwrap_or_default());
        let type_named = |name: &Option<String>| types.iter().find(|it| Some(&it.name) == name.as_ref()).cloned();
        let qos = if_visible(meta.project_qos(project).await)?.unwrap_or_default();
        let project = ProjectSettings {
            quotas: if_visible(meta.project_named(project).await)?.map(|it| it.quotas).unwrap_or_default(),
            encrypt_by_default: if_visible(meta.key(project).await)?.is_some_and(|key| key.encrypt_by_default),
            default_type: type_named(&qos.default_type),
            qos,
        };
        let effective = volume.qos.as_deref().cloned().unwrap_or_default();
        let volume_type = type_named(&effective.volume_type);
        Ok(Settings {
            copies: Some(volume.copies),
            min_copies: Some(volume.min_copies),
            class: volume.class,
            labels: volume.labels.clone().into_iter().filter(|(key, _)| key != UNFINISHED_LABEL).collect(),
            protected: volume.protected,
            failover: volume.failover.clone(),
            own_limits: beyond(&effective, &volume_type.as_ref().map(|it| it.policy).unwrap_or_default(), volume.size),
            volume_type,
            project,
            identity: volume.identity.clone(),
        })
    }

    /// Creates the project if the cluster lacks it, and the volume type if the cluster can have it.
    pub async fn create_prerequisites(&self, meta: &MetaClient, project: &str) -> anyhow::Result<()> {
        // The plan of the restore reports a type that is missing.
        let _ = create_type(meta, self.volume_type.as_ref()).await;
        if is_missing_project(meta, project).await? {
            // Its quotas come last: they may be below what it uses.
            meta.create_project(&CreateProject { name: project.into(), quotas: BTreeMap::new() }).await?;
        }
        Ok(())
    }
}

impl ProjectSettings {
    /// Changes only what is still at its default.
    pub async fn apply(&self, meta: &MetaClient, project: &str, out: &Output) -> anyhow::Result<()> {
        if self.qos != ProjectQos::default() && meta.project_qos(project).await? == ProjectQos::default() {
            let mut qos = self.qos.clone();
            // A failure shows as an obstacle. Such a default would make every new volume of the project fail.
            let _ = create_type(meta, self.default_type.as_ref()).await;
            if let Some(name) = &self.qos.default_type
                && let Some(why) = type_obstacle(meta, name).await?
            {
                out.note(&format!("levee: project {project} lacks its default type '{name}': {why}"));
                qos.default_type = None;
            }
            meta.set_project_qos(project, &qos).await?;
        }
        if !self.quotas.is_empty() && meta.project_named(project).await?.quotas.is_empty() {
            let quotas = self.quotas.iter().map(|(resource, quota)| (*resource, Some(*quota))).collect();
            meta.update_project(project, &UpdateProject { quotas }).await?;
        }
        if self.encrypt_by_default {
            let key = match if_visible(meta.key(project).await)? {
                Some(key) => key,
                None => meta.create_key(project, None).await?,
            };
            if !key.encrypt_by_default {
                meta.update_key(project, true).await?;
            }
        }
        Ok(())
    }
}

pub async fn is_missing_project(meta: &MetaClient, project: &str) -> anyhow::Result<bool> {
    Ok(project != DEFAULT_PROJECT && if_visible(meta.project_named(project).await)?.is_none())
}

async fn has_type(meta: &MetaClient, name: &str) -> anyhow::Result<bool> {
    Ok(if_visible(meta.volume_types().await)?.into_iter().flatten().any(|it| it.name == name))
}

/// Creates the missing types of these backups. Of several definitions of a type, the last one counts.
pub async fn create_types(meta: &MetaClient, backups: impl Iterator<Item = &Backup>) {
    let settings = backups.filter_map(|backup| Settings::of_backup(backup).ok());
    let types = settings.flat_map(|it| [it.volume_type, it.project.default_type]).flatten();
    for wanted in types.map(|it| (it.name.clone(), it)).collect::<BTreeMap<_, _>>().values() {
        // Each volume and project that needs the type reports a failure.
        let _ = create_type(meta, Some(wanted)).await;
    }
}

pub async fn create_type(meta: &MetaClient, wanted: Option<&VolumeType>) -> anyhow::Result<()> {
    if let Some(wanted) = wanted
        && !has_type(meta, &wanted.name).await?
    {
        meta.create_volume_type(wanted).await.with_context(|| format!("volume type '{}' is missing", wanted.name))?;
    }
    Ok(())
}

/// The API reports only a volume's effective limits. Its own are those that its type does not explain.
fn beyond(effective: &VolumeQos, of_type: &IoPolicy, size: u64) -> IoPolicy {
    let scaled = |per_gib: Option<u64>| Some(per_gib?.saturating_mul(size.div_ceil(1 << 30)));
    let by_size = IoRates {
        iops: scaled(of_type.iops_per_gib),
        bandwidth: scaled(of_type.bandwidth_per_gib),
        ..IoRates::default()
    };
    let (rates, of_type_rates) = (effective.limits.each(), of_type.limits.lower(&by_size).each());
    IoPolicy {
        limits: IoRates::from_fn(|at| rates[at].filter(|rate| of_type_rates[at].is_none_or(|most| *rate < most))),
        burst: effective.burst.filter(|burst| Some(*burst) != of_type.burst),
        weight: effective.weight.filter(|weight| Some(*weight) != of_type.weight),
        ..IoPolicy::default()
    }
}
