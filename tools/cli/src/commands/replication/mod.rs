//! `levee replication`.

mod certificates;
mod show;
mod wait;

pub use show::{all, status_lines};
pub use wait::{demote, sync};

use super::lists::shown;
use crate::cli::{Global, GroupSettings, Replication};
use crate::cluster;
use crate::errors::Usage;
use crate::output::Output;
use anyhow::Result;
use levee_api_client::{MetaClient, wait_for};
use levee_proto::api::*;
use levee_proto::units::show_time;
use serde_json::json;
use std::time::Duration;

/// How long an adoption waits for the primary to offer its volumes.
const OFFER_WAIT: Duration = Duration::from_secs(15);

pub async fn run(command: &Replication, global: &Global, out: &Output) -> Result<()> {
    if let Replication::Certificates { directory, site, addresses } = command {
        return certificates::create(directory, site, addresses, out);
    }
    // Groups belong to the whole cluster, so their requests have full names.
    let meta = &cluster::connect(global)?.in_project(None);
    let full = |names: &[String]| names.iter().map(|name| Scope(global.project.as_deref()).full_name(name)).collect();
    let (name, request) = match command {
        Replication::Create { group, volumes, peer, settings } => {
            return create(meta, &group.name, full(volumes), peer, settings, out).await;
        }
        Replication::Add(args) => {
            (&args.group.name, UpdateReplicationGroup { add: full(&args.volumes), ..Default::default() })
        }
        Replication::Remove(args) => {
            (&args.group.name, UpdateReplicationGroup { remove: full(&args.volumes), ..Default::default() })
        }
        Replication::Resync(args) => {
            let group = meta.act_on_members(&args.group.name, "resync", full(&args.volumes)).await?;
            let wait = format!("`levee replication sync {}` waits for it", group.name);
            return out
                .result(&group, || format!("The next transfer compares {} in full; {wait}.", args.volumes.join(", ")));
        }
        Replication::Adopt(args) => return adopt(meta, &args.group.name, full(&args.volumes), out).await,
        Replication::Set { group, peer, settings } => (&group.name, changes(peer, settings)?),
        _ => return run_on_group(command, meta, out).await,
    };
    if request == UpdateReplicationGroup::default() {
        return Err(Usage("give --peer, --interval, --rate or --standby-copies".into()).into());
    }
    let group = meta.update_replication_group(name, &request).await?;
    out.result(&group, || show::describe(&group))
}

async fn run_on_group(command: &Replication, meta: &MetaClient, out: &Output) -> Result<()> {
    match command {
        Replication::List(how) => shown(how, async || show::list(&meta.replication_groups().await?, how, out)).await,
        Replication::Show { group, usage } => show::one(meta, &group.name, *usage, out).await,
        Replication::Delete { group, delete_volumes } => delete(meta, &group.name, *delete_volumes, out).await,
        Replication::Sync(args) => {
            let group = sync(meta, &args.group.name, args.timeout, out).await?;
            out.result(&group, || format!("The standby of group {} has all earlier writes.", group.name))
        }
        Replication::Verify(args) => wait::verify(meta, &args.group.name, args.timeout, out).await,
        Replication::Demote(args) => {
            let group = demote(meta, &args.group.name, args.timeout, out).await?;
            let name = &group.name;
            // Without backquotes, since the advice would get this cluster's options.
            out.result(&group, || {
                format!("Group {name} is demoted, and the other site has everything: promote it there.")
            })
        }
        Replication::Promote { group, force, content } => {
            promote(meta, &group.name, &PromoteGroup { force: *force, content: content.map(Into::into) }, out).await
        }
        Replication::Rejoin { group, timeout } => rejoin(meta, &group.name, *timeout, out).await,
        Replication::Test { group, suffix } => {
            let clones = meta.test_group(&group.name, &TestGroup { suffix: suffix.clone() }).await?;
            let names = clones.volumes.join(" ");
            out.result(&clones, || format!("The drill has the volumes {names}; `levee volume delete {names}` ends it."))
        }
        _ => unreachable!("`run` handles the other commands"),
    }
}

fn changes(peers: &[String], settings: &GroupSettings) -> Result<UpdateReplicationGroup, Usage> {
    Ok(UpdateReplicationGroup {
        peers: (!peers.is_empty()).then(|| peers.to_vec()),
        interval_seconds: settings.interval_seconds().map_err(Usage)?,
        rate: settings.rate,
        copies: settings.standby_copies,
        ..UpdateReplicationGroup::default()
    })
}

async fn create(
    meta: &MetaClient,
    name: &str,
    volumes: Vec<String>,
    peers: &[String],
    settings: &GroupSettings,
    out: &Output,
) -> Result<()> {
    let settings = ReplicationSettings {
        interval_seconds: settings.interval_seconds().map_err(Usage)?.unwrap_or(DEFAULT_INTERVAL_S),
        rate: settings.rate.filter(|rate| *rate > 0),
        copies: settings.standby_copies,
    };
    let request = CreateReplicationGroup { name: name.into(), volumes, peers: peers.to_vec(), settings };
    let group = meta.create_replication_group(&request).await?;
    out.result(&group, || format!("Group {name} is created; `levee replication sync {name}` waits for its first copy."))
}

async fn delete(meta: &MetaClient, name: &str, delete_volumes: bool, out: &Output) -> Result<()> {
    let loss = async {
        let group = meta.replication_group(name).await?;
        let fate = if delete_volumes { "go to the trash" } else { "become ordinary ones" };
        Ok(format!("Replication of group {name} ends, and its volumes here {fate}: {}", group.volumes.join(", ")))
    };
    out.confirm(loss).await?;
    meta.delete_replication_group(name, delete_volumes).await?;
    out.result(&json!({ "deleted": name }), || {
        format!("Group {name} is deleted here; delete it at the other site too.")
    })
}

async fn promote(meta: &MetaClient, name: &str, request: &PromoteGroup, out: &Output) -> Result<()> {
    if request.force {
        let loss = async {
            let group = meta.replication_group(name).await?;
            let lag = group.lag_ms.filter(|_| group.role == SiteRole::Standby);
            let writes = lag
                .map_or("that have not arrived here".into(), |ms| format!("of the last {}", show_time(ms / 1000 + 1)));
            let mut loss = format!("Group {name} will lack the other site's writes {writes}");
            loss.extend(group.missing.iter().map(|missing| format!(", and volume {}", missing.name)));
            if request.content == Some(PromotedContent::Point) {
                loss += "; whatever was written here since its newest recovery point will remain only in snapshots";
            }
            Ok(loss)
        };
        out.confirm(loss).await?;
    }
    let group = meta.promote_group(name, request).await?;
    out.result(&group, || format!("This site is the primary of group {name}, with {}.", group.volumes.join(", ")))
}

async fn adopt(meta: &MetaClient, name: &str, volumes: Vec<String>, out: &Output) -> Result<()> {
    let is_offered = async || {
        let Ok(group) = meta.replication_group(name).await else { return anyhow::Ok(None) };
        let is_known = |volume| group.volumes.contains(volume) || group.missing.iter().any(|it| it.name == *volume);
        Ok((group.role != SiteRole::Standby || volumes.iter().all(is_known)).then_some(()))
    };
    // After the timeout, the refusal says what is missing.
    wait_for(OFFER_WAIT, is_offered).await?;
    let loss =
        format!("The primary's data will replace that of {}, which will remain only in snapshots", volumes.join(", "));
    out.confirm(std::future::ready(Ok(loss))).await?;
    let group = meta.act_on_members(name, "adopt", volumes).await?;
    out.result(&group, || show::describe(&group))
}

async fn rejoin(meta: &MetaClient, name: &str, timeout: Duration, out: &Output) -> Result<()> {
    let has_heard = async || {
        let group = meta.replication_group(name).await?;
        anyhow::Ok((!group.role.sends() || group.is_contested).then_some(()))
    };
    // After the timeout, the refusal says what is missing.
    wait_for(timeout, has_heard).await?;
    let group = meta.act_on_group(name, "rejoin").await?;
    let kept = group.unshipped.as_ref().map(|snapshot| format!("; its former data is in the snapshots @{snapshot}"));
    out.result(&group, || format!("This site is the standby of group {name}{}.", kept.unwrap_or_default()))
}
