//! `levee fleet move`: a temporary replication group, and a planned switch.
//!
//! The two records of the group say how far a move has come, so a command that is run again continues. The source is
//! demoted before the target is promoted, and is deleted in one command with its group: only one can be attached.

use super::ask::{all, found};
use super::carry;
use super::file::Cluster;
use crate::cli::Move;
use crate::commands::replication;
use crate::errors::Usage;
use crate::limits::MOVE_CAUGHT_UP;
use crate::output::{Output, shown_on};
use anyhow::{Context, Result, bail, ensure};
use levee_api_client::{MetaClient, wait_for};
use levee_host::attachment::user;
use levee_host::nodes;
use levee_host::served::{Unserved, wait_served};
use levee_proto::api::*;
use serde_json::json;
use std::time::{Duration, Instant};

/// Cycles after which a move goes on although its guest writes too fast for the copy to catch up.
const MAX_CATCH_UP_CYCLES: usize = 10;

struct Side<'a> {
    cluster: &'a Cluster,
    volume: Option<VolumeInfo>,
    group: Option<ReplicationGroup>,
}

struct Mover<'a> {
    name: &'a str,
    group: String,
    args: &'a Move,
    out: &'a Output,
}

pub async fn run(clusters: &[Cluster], name: &str, args: &Move, out: &Output) -> Result<()> {
    let target = clusters.iter().find(|cluster| cluster.name == args.to);
    let target = target.ok_or_else(|| Usage(format!("the fleet has no cluster '{}'", args.to)))?;
    let id = target.meta.cluster().await.with_context(|| format!("cluster '{}'", target.name))?.cluster;
    let plain: String = name.replace(':', ".").chars().take(MAX_NAME / 2).collect();
    let group = format!("move-{plain}-{:08x}", crc32c::crc32c(&[name.as_bytes(), id.as_bytes()].concat()));
    let request =
        async |meta: &MetaClient| Ok((found(meta.volume(name).await)?, found(meta.replication_group(&group).await)?));
    let sides =
        all(clusters, request).await?.into_iter().map(|(cluster, (volume, group))| Side { cluster, volume, group });
    let (mut targets, mut sources): (Vec<_>, Vec<_>) = sides.partition(|side| side.cluster.name == target.name);
    sources.retain(|side| side.volume.is_some());
    if let [one, other, ..] = &sources[..] {
        bail!("clusters '{}' and '{}' both have a volume named '{name}'", one.cluster.name, other.cluster.name);
    }
    let (source, target) = (sources.pop(), targets.pop().expect("the target is one of the clusters"));
    let mover = Mover { name, group, args, out };
    mover.check_related(source.as_ref(), &target)?;
    if args.abort {
        return mover.abort(source, &target).await;
    }
    if let Some(node) = &args.attach {
        let state = nodes::find(&target.cluster.meta, node).await?.state;
        ensure!(state != NodeState::Down, "node '{node}' of cluster '{}' is down", target.cluster.name);
    }
    mover.run(source, &target).await
}

impl Mover<'_> {
    /// Refuses volumes that have only the name in common.
    fn check_related(&self, source: Option<&Side<'_>>, target: &Side<'_>) -> Result<()> {
        let (name, to) = (self.name, &self.args.to);
        let is_member =
            |side: &Side<'_>| side.volume.is_none() || side.group.as_ref().is_some_and(|it| it.volumes == [name]);
        let Some(source) = source else {
            ensure!(target.volume.is_some() || target.group.is_some(), "no cluster has a volume named '{name}'");
            let is_orphan = target.group.as_ref().is_some_and(|group| group.role != SiteRole::Primary);
            ensure!(!is_orphan, "the source of '{name}' is not in the fleet, and cluster '{to}' has only its standby");
            return Ok(());
        };
        ensure!(is_member(target), "cluster '{to}' has another volume named '{name}'");
        ensure!(source.group.is_none() || is_member(source), "group '{}' has other volumes too", self.group);
        let is_same = |group: &ReplicationGroup| source.group.as_ref().is_some_and(|own| own.id == group.id);
        let is_aborting = |group: &ReplicationGroup| self.args.abort && group.role == SiteRole::Standby;
        let is_ours = target.group.as_ref().is_none_or(|group| is_same(group) || is_aborting(group));
        ensure!(is_ours, "cluster '{to}' has the remains of another move of '{name}': end it with --abort");
        Ok(())
    }

    async fn run(&self, source: Option<Side<'_>>, target: &Side<'_>) -> Result<()> {
        let (name, to) = (self.name, &target.cluster.meta);
        let is_promoted = target.group.as_ref().is_some_and(|group| group.role == SiteRole::Primary);
        if let Some(source) = source.as_ref().filter(|_| !is_promoted) {
            let group = self.begin(source, target.cluster).await?;
            self.demote(&source.cluster.meta, group).await?;
            to.promote_group(&self.group, &PromoteGroup::default()).await?;
        }
        if let Some(source) = &source {
            let carried = carry::settings(source.cluster, target.cluster, name, self.out).await;
            carried.with_context(|| format!("'{name}' was moved, but not its settings: run the command again"))?;
        }
        let mut served = None;
        if let Some(node) = &self.args.attach {
            let attach = async {
                let volume =
                    to.attach(name, &AttachVolume { node: Some(node.clone()), ..AttachVolume::default() }).await?;
                let bar = self.out.spinner(format!("attaching {name}"));
                wait_served(to, &volume, self.args.timeout, &shown_on(&bar), Unserved::StaysAttached).await
            };
            served = Some(
                attach
                    .await
                    .with_context(|| format!("'{name}' was moved, but is not attached: run the command again"))?,
            );
        }
        if let Some(source) = &source {
            let removed = self.remove_source(source.cluster, target.cluster).await;
            removed.with_context(|| format!("'{name}' was moved, but its source remains: run the command again"))?;
        }
        found(to.delete_replication_group(&self.group, false).await)?;
        let document = json!({ "volume": name, "cluster": target.cluster.name, "served": served });
        self.out.result(&document, || format!("Volume {name} is in cluster {}.", target.cluster.name))
    }

    async fn begin(&self, source: &Side<'_>, target: &Cluster) -> Result<ReplicationGroup> {
        let (name, meta) = (self.name, &source.cluster.meta);
        if self.args.detach {
            let loss = format!("Volume {name} will be detached when its copy has caught up, even from a running guest");
            self.out.confirm(std::future::ready(Ok(loss))).await?;
        }
        if source.group.is_some() {
            let is_corrected =
                |peers: &Vec<String>| !peers.is_empty() && source.group.as_ref().is_some_and(|it| it.peers != *peers);
            let peers = Some(target.replicators.clone()).filter(is_corrected);
            let change = UpdateReplicationGroup { rate: self.args.rate, peers, ..UpdateReplicationGroup::default() };
            return Ok(meta.update_replication_group(&self.group, &change).await?);
        }
        ensure!(!target.replicators.is_empty(), "the fleet's file lists no replicators of cluster '{}'", target.name);
        self.check_no_snapshots(meta).await?;
        carry::prepare(source.cluster, target, &meta.volume(name).await?).await?;
        let rate = self.args.rate.filter(|rate| *rate > 0);
        let settings = ReplicationSettings { interval_seconds: MIN_INTERVAL_S, rate, copies: None };
        let (volumes, peers) = (vec![name.into()], target.replicators.clone());
        let request = CreateReplicationGroup { name: self.group.clone(), volumes, peers, settings };
        Ok(meta.create_replication_group(&request).await?)
    }

    async fn check_no_snapshots(&self, meta: &MetaClient) -> Result<()> {
        let snapshots = meta.snapshots(Some(self.name)).await?;
        match snapshots.iter().find(|snapshot| snapshot.state != SnapshotState::Deleting) {
            Some(snapshot) => bail!("snapshots are not moved: delete {}@{} first", self.name, snapshot.name),
            None => Ok(()),
        }
    }

    /// Copies the volume while it is in use, and returns when the target has its final point.
    async fn demote(&self, meta: &MetaClient, group: ReplicationGroup) -> Result<()> {
        let (name, timeout, out) = (self.name, self.args.timeout, self.out);
        if group.role == SiteRole::Primary {
            for _ in 0..MAX_CATCH_UP_CYCLES {
                let begun = Instant::now();
                replication::sync(meta, &self.group, timeout, out).await?;
                if begun.elapsed() <= MOVE_CAUGHT_UP {
                    break;
                }
            }
            self.check_no_snapshots(meta).await?;
            match self.args.detach {
                true => drop(meta.detach(name, true).await?),
                false => self.until_detached(meta, timeout).await?,
            }
        }
        replication::demote(meta, &self.group, timeout, out).await.map(drop)
    }

    async fn until_detached(&self, meta: &MetaClient, timeout: Duration) -> Result<()> {
        let name = self.name;
        let is_free = async || anyhow::Ok(user(&meta.volume(name).await?).is_none().then_some(()));
        if is_free().await?.is_none() {
            self.out.note(&format!("levee: the copy has caught up: stop the guest of {name}, and detach the volume"));
        }
        wait_for(timeout, is_free)
            .await?
            .with_context(|| format!("volume '{name}' is still attached; the copy continues"))
    }

    async fn remove_source(&self, source: &Cluster, target: &Cluster) -> Result<()> {
        let meta = &source.meta;
        let group = meta.replication_group(&self.group).await?;
        // A superseded source may have writes that the target lacks.
        let has_arrived = group.has_final_point || group.role == SiteRole::Standby;
        ensure!(has_arrived, "the target was promoted by force: see group '{}' there", self.group);
        carry::drop_schedules(source, target, self.name).await?;
        self.delete_copy(meta).await
    }

    /// The protection has moved with the volume.
    async fn delete_copy(&self, meta: &MetaClient) -> Result<()> {
        let Some(group) = found(meta.replication_group(&self.group).await)? else { return Ok(()) };
        if !group.volumes.is_empty() && group.role != SiteRole::Primary && meta.volume(self.name).await?.protected {
            meta.update_volume(self.name, &UpdateVolume { protected: Some(false), ..UpdateVolume::default() }).await?;
        }
        Ok(meta.delete_replication_group(&self.group, true).await?)
    }

    async fn abort(&self, source: Option<Side<'_>>, target: &Side<'_>) -> Result<()> {
        let name = self.name;
        let is_promoted = target.group.as_ref().is_some_and(|group| group.role != SiteRole::Standby);
        let Some(source) = source.filter(|_| !is_promoted) else {
            bail!("'{name}' is in cluster '{}' already: run the command without --abort", target.cluster.name);
        };
        // The copy goes first: the cluster refuses that once it is promoted, and the source then stays demoted.
        self.delete_copy(&target.cluster.meta).await?;
        found(source.cluster.meta.delete_replication_group(&self.group, false).await)?;
        // A replicator that had no contact yet may have created it just now.
        self.delete_copy(&target.cluster.meta).await?;
        let document = json!({ "volume": name, "cluster": source.cluster.name });
        self.out.result(&document, || format!("Volume {name} stays in cluster {}.", source.cluster.name))
    }
}
