//! `levee type`, `levee qos` and `levee volume retype`.

use super::lists::shown;
use super::{cold, storage};
use crate::cli::{Qos, Type};
use crate::errors::Usage;
use crate::output::Output;
use crate::table::Columns;
use levee_api_client::MetaClient;
use levee_proto::api::*;
use levee_proto::units::{counted, show_time};
use serde_json::json;

const COLUMNS: Columns<'_> = Columns { always: &["TYPE", "LIMITS", "STORAGE", "COLD"], wide: &[] };
const NONE: &str = "No volume types. `levee type create` creates one.";

pub async fn types(command: &Type, meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    let changed = match command {
        Type::Create { name, policy, storage, cold } => {
            let cold = cold::policy(cold, None)?;
            let request =
                VolumeType { name: name.clone(), policy: policy.request(), storage: storage.settings(), cold };
            meta.create_volume_type(&request).await?
        }
        Type::Cold(args) => return cold::volume_type(meta, args, out).await,
        Type::Set(args) => storage::set_type(meta, args).await?,
        Type::Update { name, policy } => meta.update_volume_type(name, &policy.request()).await?,
        Type::List(how) => {
            let row = |one: &VolumeType| {
                let storage = if one.storage.is_empty() { "-".into() } else { one.storage.to_string() };
                vec![
                    one.name.clone(),
                    one.policy.describe(),
                    storage,
                    one.cold.as_ref().map_or("-".into(), cold::describe),
                ]
            };
            return shown(how, async || out.list(how, &meta.volume_types().await?, &COLUMNS, row, NONE)).await;
        }
        Type::Delete { name } => {
            meta.delete_volume_type(name).await?;
            return out.result(&json!({ "deleted": name }), || format!("Volume type {name} is deleted."));
        }
    };
    let storage = if changed.storage.is_empty() { String::new() } else { format!("; {}", changed.storage) };
    let cold = changed.cold.map_or(String::new(), |policy| format!("; packs of {}", cold::describe(&policy)));
    let limits = changed.policy.describe();
    out.result(&changed, || format!("Volumes of type {} have {limits}{storage}{cold}.", changed.name))
}

pub async fn run(command: &Qos, meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    match command {
        Qos::Set { name, policy } => volume(&meta.set_volume_qos(name, &given(policy.request(), "clear")?).await?, out),
        Qos::Clear { name } => volume(&meta.set_volume_qos(name, &IoPolicy::default()).await?, out),
        Qos::SetProject { name, rates, default_type } => {
            let qos = ProjectQos { limits: rates.limits(), burst: rates.burst(), default_type: default_type.clone() };
            project(name, &meta.set_project_qos(name, &given(qos, "clear-project")?).await?, out)
        }
        Qos::ShowProject { name } => project(name, &meta.project_qos(name).await?, out),
        Qos::ClearProject { name } => project(name, &meta.set_project_qos(name, &ProjectQos::default()).await?, out),
    }
}

pub async fn retype(meta: &MetaClient, name: &str, volume_type: &str, out: &Output) -> anyhow::Result<()> {
    let request = RetypeVolume { volume_type: volume_type.into(), storage: StorageSettings::default() };
    volume(&meta.retype(name, &request).await?, out)
}

/// A command without options must not remove limits by accident.
fn given<T: Default + PartialEq>(settings: T, clear: &str) -> Result<T, Usage> {
    if settings == T::default() {
        return Err(Usage(format!("no limit is given: add one, such as --iops 1000, or use `levee qos {clear}`")));
    }
    Ok(settings)
}

fn volume(volume: &VolumeInfo, out: &Output) -> anyhow::Result<()> {
    let qos = volume.qos.clone().unwrap_or_default();
    let change = volume.storage_change.as_ref().map(|_| format!("\n{}", storage::describe(volume)));
    out.result(volume, || format!("Volume {} has {}.{}", volume.name, effective(&qos), change.unwrap_or_default()))
}

fn project(name: &str, qos: &ProjectQos, out: &Output) -> anyhow::Result<()> {
    let limits = IoPolicy { limits: qos.limits, burst: qos.burst, ..IoPolicy::default() }.describe();
    let default = qos.default_type.as_ref().map_or(String::new(), |name| format!("; its default type is {name}"));
    out.result(qos, || format!("Project {name} has {limits}{default}."))
}

/// The lines of `levee volume show`.
pub fn lines(volume: &VolumeInfo) -> Vec<String> {
    let Some(qos) = &volume.qos else { return Vec::new() };
    let mut lines: Vec<String> = qos.volume_type.iter().map(|name| format!("Type        {name}")).collect();
    lines.push(format!("Limits      {}", effective(qos)));
    let throttled = volume.attachment.as_ref().and_then(|a| a.report.as_ref()?.load.throttled.as_deref());
    lines.extend(throttled.map(|Throttled { requests, total_ms, percent }| {
        let (requests, time) = (counted(*requests, "request", "requests"), show_time(total_ms.div_ceil(1000)));
        format!("Throttled   {percent} % of the last second; {requests} and {time} since the volume was opened")
    }));
    lines
}

fn effective(&VolumeQos { limits, burst, weight, project_limits, .. }: &VolumeQos) -> String {
    let own = IoPolicy { limits, burst, weight, ..IoPolicy::default() }.describe();
    let shared = project_limits.described().join(", ");
    if shared.is_empty() { own } else { format!("{own}; its project has {shared}") }
}
