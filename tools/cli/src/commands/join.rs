//! `levee node add`, and the steps that `levee node replace` shares with it.
//!
//! All progress is read from the cluster and from the directory of the host's files, so both commands can be repeated.

use crate::cli::Join;
use crate::errors::Usage;
use crate::init::NodePlan;
use crate::init::join::{JoinFiles, TOKEN_LIFE};
use crate::output::Output;
use anyhow::{Context, ensure};
use levee_api_client::{MetaClient, wait_for};
use levee_proto::api::{
    DiskInfo, DiskState, NodeInfo, NodeState, Principal, RebalanceRequest, RebalanceState, RebalanceStatus, Secret,
};
use levee_proto::ids::DiskId;
use levee_proto::units::{counted, show_size, show_time};
use serde::Serialize;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

/// Between two looks for a host that a person installs.
const JOIN_PAUSE: Duration = Duration::from_millis(400);
/// How long a node that is up may take to open its disks and report on them.
const DISKS_WITHIN: Duration = Duration::from_secs(120);

#[derive(Default, Serialize)]
struct Report<'a> {
    name: &'a str,
    joined: bool,
    /// The host's files, and the commands that install them, until it has joined.
    directory: Option<&'a Path>,
    commands: Vec<String>,
    node: Option<&'a NodeInfo>,
    removed_disks: &'a [DiskId],
    rebalance: Option<RebalanceStatus>,
}

/// A host on its way into the cluster.
pub struct Joining<'a> {
    meta: &'a MetaClient,
    args: &'a Join,
    pub files: JoinFiles<'a>,
    out: &'a Output,
}

pub async fn add(meta: &MetaClient, args: &Join, out: &Output) -> anyhow::Result<()> {
    let nodes = meta.nodes().await?;
    let joining = Joining::new(meta, args, None, out).await?;
    let has_joined = joining.check_name(&nodes, None)?;
    if !has_joined {
        joining.invite(false).await?;
    }
    if args.no_wait {
        return joining.report_progress(has_joined);
    }
    if !has_joined {
        joining.wait_until_up().await?;
    }
    let node = joining.settle().await?;
    joining.finish(&node, &[], "").await
}

pub fn is_up(node: &NodeInfo) -> bool {
    node.state == NodeState::Up && !node.removed
}

/// The IP address and port of a daemon's URL.
pub fn address_of(url: &str) -> Option<SocketAddr> {
    url.split_once("://")?.1.trim_end_matches('/').parse().ok()
}

impl<'a> Joining<'a> {
    /// `old`: the node that it replaces, whose settings are the defaults.
    pub async fn new(
        meta: &'a MetaClient,
        args: &'a Join,
        old: Option<&'a NodeInfo>,
        out: &'a Output,
    ) -> anyhow::Result<Joining<'a>> {
        // The host's check would fail on a member that was lost. The daemon learns of the others by itself.
        let members = meta.members().await?.members.into_iter().filter(|member| member.alive);
        let plan = NodePlan {
            spec: &args.node,
            meta_urls: members.map(|member| meta.addressed(&member.url)).collect(),
            is_secured: meta.is_secured().await?,
            port: args.node_port,
            cores: args.cores.or_else(|| u16::try_from(old?.cores.len()).ok().filter(|cores| *cores > 0)),
            disk_size: args.disk_size,
            zone: args.zone.as_deref().or_else(|| old?.zone.as_deref()),
            rack: args.rack.as_deref().or_else(|| old?.rack.as_deref()),
        };
        plan.check()?;
        check_network(args.node.address, &plan.meta_urls)?;
        let replaces = old.map(|old| format!(", in place of {}", old.name)).unwrap_or_default();
        let purpose = format!("For the cluster {}{replaces}.", meta.cluster().await?.cluster);
        let dir = args.out.clone().unwrap_or_else(|| format!("join-{}", args.node.name).into());
        Ok(Joining { meta, args, files: JoinFiles { plan, dir, purpose }, out })
    }

    /// Refuses the name or the address of another node, and returns whether this one has joined already. It may take
    /// the address of `old` if that is down.
    pub fn check_name(&self, nodes: &[NodeInfo], old: Option<&NodeInfo>) -> anyhow::Result<bool> {
        let (name, admin) = (&self.args.node.name, self.files.plan.admin());
        let is_replaced = |node: &NodeInfo| old.is_some_and(|old| old.id == node.id && old.state == NodeState::Down);
        let present = || nodes.iter().filter(|node| !node.removed && !is_replaced(node));
        let is_there = |node: &NodeInfo| address_of(&node.admin_url) == Some(admin);
        if let Some(other) = present().find(|node| node.name != *name && is_there(node)) {
            anyhow::bail!("node '{}' has the address {admin}: a host has one storage daemon", other.name);
        }
        let Some(known) = present().find(|node| node.name == *name) else { return Ok(false) };
        ensure!(is_there(known), "node '{name}' exists, at {}: choose another name", known.admin_url);
        ensure!(
            is_up(known) || self.files.exist(),
            "node '{name}' exists, and is not up: start its daemon, or see `levee node replace --help` if its host was \
             reinstalled"
        );
        Ok(is_up(known))
    }

    /// Writes the host's files. Current ones stay, because a new token would invalidate the one that was copied.
    /// `revokes`: locks out an earlier host of the same name.
    pub async fn invite(&self, revokes: bool) -> anyhow::Result<()> {
        if self.files.are_current() {
            return Ok(());
        }
        let existed = self.files.exist();
        self.files.prepare()?;
        let token = self.token(revokes).await.inspect_err(|_| drop(std::fs::remove_dir(&self.files.dir)))?;
        self.files.write(token.as_ref())?;
        if existed {
            self.out.note("levee: note: the files were written again; copies of the earlier ones no longer work");
        }
        Ok(())
    }

    async fn token(&self, revokes: bool) -> anyhow::Result<Option<Secret>> {
        if !self.files.plan.is_secured {
            return Ok(None);
        }
        let principal = Principal::Node(self.args.node.name.clone());
        if revokes {
            self.meta.revoke_certificates(principal.clone()).await?;
        }
        Ok(Some(self.meta.join_token(principal, Some(TOKEN_LIFE.as_secs())).await?.token))
    }

    fn instructions(&self) -> String {
        let (name, dir, [copy, run]) = (&self.args.node.name, self.files.dir.display(), self.files.commands());
        format!(
            "The files for {name} are in {dir}. Install the package levee on that host, then run:\n\n  {copy}\n  \
             {run}\n\nThe script formats those of its disks that are blank, and starts its daemon."
        )
    }

    /// The result with --no-wait.
    pub fn report_progress(&self, joined: bool) -> anyhow::Result<()> {
        let mut report = Report { name: &self.args.node.name, joined, ..Report::default() };
        if !joined {
            (report.directory, report.commands) = (Some(self.files.dir.as_path()), self.files.commands().into());
        }
        let state = if joined { format!("Node {} has joined.", report.name) } else { self.instructions() };
        self.out.result(&report, || state + "\nTo finish, repeat this command without --no-wait.")
    }

    pub async fn wait_until_up(&self) -> anyhow::Result<NodeInfo> {
        let name = &self.args.node.name;
        self.out.note(&format!("{}\nWaiting for it; you can interrupt and repeat this command.", self.instructions()));
        let bar = self.out.spinner(format!("waiting for {name}"));
        let up = wait_for(self.args.timeout, async || {
            tokio::time::sleep(JOIN_PAUSE).await;
            anyhow::Ok(self.meta.nodes().await?.into_iter().find(|node| node.name == *name && is_up(node)))
        })
        .await;
        bar.finish_and_clear();
        up?.with_context(|| {
            format!(
                "{name} has not joined after {}: see `journalctl -u levee-stored` on its host, and repeat this command",
                show_time(self.args.timeout.as_secs())
            )
        })
    }

    /// Waits until a disk of the node is in service, if it should have any, and deletes the files.
    pub async fn settle(&self) -> anyhow::Result<NodeInfo> {
        let name = &self.args.node.name;
        let bar = self.out.spinner(format!("{name} opens its disks"));
        let ready = wait_for(self.args.timeout.min(DISKS_WITHIN), async || {
            let node = levee_host::nodes::find(self.meta, name).await?;
            let is_ready = self.args.node.disks.is_empty() || !self.working_disks(&node).await?.is_empty();
            anyhow::Ok(is_ready.then_some(node))
        })
        .await;
        bar.finish_and_clear();
        let advice = || format!("{name} has joined, but has no disk in service: see `levee node show {name}`");
        let node = ready?.with_context(advice)?;
        self.files.delete()?;
        Ok(node)
    }

    async fn working_disks(&self, node: &NodeInfo) -> anyhow::Result<Vec<DiskInfo>> {
        let mut disks = self.meta.disks().await?;
        disks.retain(|disk| node.disks.contains(&disk.id) && disk.state == DiskState::InService && disk.used.is_some());
        Ok(disks)
    }

    /// Starts the rebalance if one is wanted, and prints the result. `more`: sentences about the old node.
    pub async fn finish(&self, node: &NodeInfo, removed_disks: &[DiskId], more: &str) -> anyhow::Result<()> {
        let disks = self.working_disks(node).await?;
        let rebalance = match self.args.rebalance {
            true => Some(start_rebalance(self.meta).await?),
            false => None,
        };
        let then = match &rebalance {
            Some(status) if status.state == RebalanceState::Running => {
                let copies = counted(status.moves, "copy", "copies");
                format!("A rebalance is moving {copies}; `levee rebalance status` shows its progress.")
            }
            Some(_) => "The disks are balanced.".into(),
            None if disks.is_empty() => String::new(),
            None => "`levee rebalance run` evens out the use of the disks.".into(),
        };
        let report =
            Report { name: &node.name, joined: true, node: Some(node), removed_disks, rebalance, ..Report::default() };
        self.out.result(&report, || {
            let capacity = show_size(disks.iter().map(|disk| disk.capacity).sum());
            let disks = counted(disks.len() as u64, "disk", "disks");
            format!("Node {} is up, with {disks} and {capacity} in service.\n{more}{then}", node.name)
        })
    }
}

async fn start_rebalance(meta: &MetaClient) -> anyhow::Result<RebalanceStatus> {
    Ok(match meta.rebalance_status().await? {
        status if status.state == RebalanceState::Running => status,
        _ => meta.rebalance(&RebalanceRequest::default()).await?,
    })
}

/// A loopback address works only if the whole cluster is on one host.
fn check_network(address: IpAddr, meta_urls: &[String]) -> Result<(), Usage> {
    let is_local = meta_urls.iter().all(|url| address_of(url).is_some_and(|at| at.ip().is_loopback()));
    match (is_local, address.is_loopback()) {
        (true, false) => Err(Usage(format!(
            "the meta servers have loopback addresses, which {address} cannot reach; a cluster of `levee up` grows \
             with its option --nodes"
        ))),
        (false, true) => Err(Usage(format!("other hosts cannot reach {address}: give the host's own address"))),
        _ => Ok(()),
    }
}
