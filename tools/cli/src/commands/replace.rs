//! `levee node replace`.
//!
//! The old disks are not touched before the new host is in service, and nothing is removed by force: a disk that has
//! the last copy of some data stays in the cluster, where it can return.

use super::join::{Joining, address_of, is_up};
use super::loss;
use super::node::wait_until_empty;
use crate::cli::ReplaceNode;
use crate::errors::Usage;
use crate::output::Output;
use anyhow::{Context, ensure};
use levee_api_client::{MetaClient, wait_for};
use levee_host::{attachment, nodes};
use levee_proto::api::{DiskInfo, DiskState, NodeInfo, NodeState, ProblemKind, SetDiskState, SetNodeState};
use levee_proto::ids::DiskId;
use levee_proto::units::counted;
use std::time::Duration;

/// How long a new meta leader may take to learn whether a node is up.
const STATE_WITHIN: Duration = Duration::from_secs(30);
/// Marks the disks that this command has declared dead.
const REASON: &str = "its host was replaced";
/// Most volumes that a message names.
const MAX_NAMED: usize = 8;

pub async fn replace(meta: &MetaClient, args: &ReplaceNode, out: &Output) -> anyhow::Result<()> {
    let all = wait_for(STATE_WITHIN, async || {
        let all = meta.nodes().await?;
        anyhow::Ok(nodes::named(&all, &args.old).is_none_or(|old| old.state != NodeState::Unknown).then_some(all))
    });
    let all = all.await?.with_context(|| format!("whether '{}' is up is not known yet: try again", args.old))?;
    let (old, new) = (nodes::named(&all, &args.old), &args.join.node);
    let joining = Joining::new(meta, &args.join, old, out).await?;
    let Some(old) = old else {
        ensure!(
            joining.check_name(&all, None)?,
            "there is no node named '{}': `levee node list` shows them, and `levee node add --help` how to add one",
            args.old
        );
        let gone = format!("The cluster has no node {} any more.\n", args.old);
        return joining.finish(&joining.settle().await?, &[], &gone).await;
    };
    let replacement = Replacement { meta, args, old, joining, out };
    ensure!(
        !new.disks.is_empty() || replacement.old_disks().await?.is_empty(),
        Usage(format!("node '{}' has disks: name those of its replacement, as in NAME=HOST:DISK", old.name))
    );
    if old.name == new.name { replacement.reinstall(&all).await } else { replacement.succeed(&all).await }
}

struct Replacement<'a> {
    meta: &'a MetaClient,
    args: &'a ReplaceNode,
    /// As it was when the command began.
    old: &'a NodeInfo,
    joining: Joining<'a>,
    out: &'a Output,
}

impl Replacement<'_> {
    /// The node keeps its name and its volumes, and loses the disks that its new host does not have.
    async fn reinstall(&self, all: &[NodeInfo]) -> anyhow::Result<()> {
        let (meta, old, name) = (self.meta, self.old, &self.old.name);
        if is_up(old) && self.absent_disks(old).await?.is_empty() && !self.joining.files.exist() {
            let hint = "It has all its disks, so nothing was replaced. To reinstall its host, shut that down first.\n";
            return self.joining.finish(old, &[], hint).await;
        }
        let has_joined = self.joining.check_name(all, Some(old))?;
        let revocation = if has_joined { "" } else { "locks out the old host, " };
        let question = format!(
            "This {revocation}declares dead the disks that the new host of node {name} lacks, and removes them once \
             their copies are re-replicated"
        );
        self.out.confirm(async { Ok(loss::with_risk(meta, question).await) }).await?;
        if !has_joined {
            self.joining.invite(true).await?;
        }
        if self.args.join.no_wait {
            return self.joining.report_progress(has_joined);
        }
        let node = if has_joined { old.clone() } else { self.joining.wait_until_up().await? };
        // New disks inherit a drain that has prepared the reinstallation.
        if node.draining {
            meta.set_node(node.id, &SetNodeState { drain: false, reason: None }).await?;
        }
        let node = self.joining.settle().await?;
        let absent = self.absent_disks(&node).await?;
        self.declare_dead(&absent).await?;
        let ids = self.wait_until_replaced(&absent).await?;
        for id in &ids {
            match meta.remove_disk(*id, false).await {
                // An earlier `levee node remove --force` has removed it by now.
                Err(error) if error.is(ProblemKind::NotFound) => {}
                removed => drop(removed?),
            }
        }
        let removed = match ids.len() {
            0 => String::new(),
            count => format!("{} removed.\n", counted(count as u64, "old disk was", "old disks were")),
        };
        self.joining.finish(&node, &ids, &(removed + &self.meta_server_note().await?)).await
    }

    /// A node of another name takes the place of the old one, which is removed.
    async fn succeed(&self, all: &[NodeInfo]) -> anyhow::Result<()> {
        let (meta, old, name, new) = (self.meta, self.old, &self.old.name, &self.args.join.node.name);
        let has_joined = self.joining.check_name(all, Some(old))?;
        let is_lost = old.state == NodeState::Down;
        let fate = if is_lost { "declares the disks of" } else { "drains" };
        let dead = if is_lost { " dead" } else { "" };
        let question = format!("Once {new} has joined, this {fate} node {name}{dead}, and removes it when it is empty");
        self.out.confirm(async { Ok(loss::with_risk(meta, question).await) }).await?;
        if !has_joined {
            self.joining.invite(false).await?;
        }
        if self.args.join.no_wait {
            return self.joining.report_progress(has_joined);
        }
        if !has_joined {
            self.joining.wait_until_up().await?;
        }
        let node = self.joining.settle().await?;
        let too_few = || format!("node '{name}' stays, because its copies would have no place");
        loss::check_places(meta, |disk| disk.node == old.id).await.with_context(too_few)?;
        let disks = self.old_disks().await?;
        if !old.removed {
            meta.set_node(old.id, &SetNodeState { drain: true, reason: Some(format!("replaced by {new}")) }).await?;
        }
        match self.current().await?.map(|old| old.state) {
            Some(NodeState::Down) if is_lost => self.declare_dead(&disks).await?,
            Some(NodeState::Up) => self.drain_instead(&disks).await?,
            _ => {}
        }
        self.check_serves_nothing().await?;
        let ids = self.wait_until_replaced(&disks).await?;
        if self.current().await?.is_some() {
            meta.remove_node(old.id, false).await?;
        }
        let removed = format!("Node {name} was removed. Stop its daemon, if it is running.\n");
        self.joining.finish(&node, &ids, &(removed + &self.meta_server_note().await?)).await
    }

    async fn current(&self) -> anyhow::Result<Option<NodeInfo>> {
        Ok(self.meta.nodes().await?.into_iter().find(|node| node.id == self.old.id))
    }

    async fn old_disks(&self) -> anyhow::Result<Vec<DiskInfo>> {
        Ok(self.meta.disks().await?.into_iter().filter(|disk| disk.node == self.old.id).collect())
    }

    /// Those that the node's daemon has not registered.
    async fn absent_disks(&self, node: &NodeInfo) -> anyhow::Result<Vec<DiskInfo>> {
        Ok(self.old_disks().await?.into_iter().filter(|disk| !node.disks.contains(&disk.id)).collect())
    }

    /// Starts the repair at once. `levee disk undrain` takes it back.
    async fn declare_dead(&self, disks: &[DiskInfo]) -> anyhow::Result<()> {
        let request = SetDiskState { state: DiskState::Dead, reason: Some(REASON.into()) };
        for disk in disks.iter().filter(|disk| !disk.removed) {
            self.meta.set_disk(disk.id, &request).await?;
        }
        Ok(())
    }

    /// The lost host has returned, perhaps with the last copies of some data.
    async fn drain_instead(&self, disks: &[DiskInfo]) -> anyhow::Result<()> {
        let request = SetDiskState { state: DiskState::Draining, reason: Some(REASON.into()) };
        let is_ours = |disk: &&DiskInfo| disk.state == DiskState::Dead && disk.reason.as_deref() == Some(REASON);
        for disk in disks.iter().filter(is_ours) {
            self.meta.set_disk(disk.id, &request).await?;
        }
        Ok(())
    }

    async fn wait_until_replaced(&self, disks: &[DiskInfo]) -> anyhow::Result<Vec<DiskId>> {
        let ids: Vec<_> = disks.iter().map(|disk| disk.id).collect();
        let what = format!("the old host of {}", self.old.name);
        wait_until_empty(self.meta, &what, |disk| ids.contains(&disk.id), self.args.join.timeout, self.out).await?;
        Ok(ids)
    }

    /// Only the operator knows where their guests are to run.
    async fn check_serves_nothing(&self) -> anyhow::Result<()> {
        let mut served = self.meta.volumes().await?;
        served.retain(|volume| attachment::user(volume).is_some_and(|user| user.node == self.old.id));
        let Some(first) = served.first() else { return Ok(()) };
        let names: Vec<_> = served.iter().take(MAX_NAMED).map(|volume| volume.name.as_str()).collect();
        let (name, new) = (&self.old.name, &self.args.join.node.name);
        let advice = match self.old.state {
            NodeState::Down => {
                format!("attach each elsewhere, as with `levee volume attach {} --node {new}`", first.name)
            }
            _ => "migrate their guests, or detach them".into(),
        };
        anyhow::bail!(
            "{new} has joined, but {name} still serves {} ({}{}): {advice}, and repeat this command",
            counted(served.len() as u64, "volume", "volumes"),
            names.join(", "),
            if served.len() > MAX_NAMED { ", ..." } else { "" }
        )
    }

    async fn meta_server_note(&self) -> anyhow::Result<String> {
        let host = |url: &str| address_of(url).map(|at| at.ip()).filter(|ip| !ip.is_loopback());
        let Some(own) = host(&self.old.admin_url) else { return Ok(String::new()) };
        let members = self.meta.members().await?.members;
        let shared = members.iter().find(|member| host(&member.url) == Some(own));
        let left = shared.filter(|member| !member.alive || self.old.name != self.args.join.node.name);
        Ok(left.map_or_else(String::new, |member| {
            format!("The old host also had meta server {}: see `levee meta replace --help`.\n", member.id)
        }))
    }
}
