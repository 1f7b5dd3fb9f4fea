//! The replicator's own cluster, through its API and its sockets.

use super::disk::SocketDisk;
use anyhow::{Context, anyhow};
use levee_api_client::{MetaClient, without_request_id};
use levee_host::progress::Progress;
use levee_host::served::{Served, Unserved, wait_served};
use levee_host::{data_map, diff, gateway};
use levee_proto::Version;
use levee_proto::api::{
    BulkWrite, ByteRange, DataMap, DiffEvent, DiffVolume, GroupProgress, NodeState, ProblemKind, ReplicatorRequest,
};
use levee_replication::{Error, ErrorKind, Result, Site};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

pub struct ClusterSite {
    pub meta: Rc<MetaClient>,
    node: String,
    /// For a volume to be served.
    timeout: Duration,
    started: Instant,
    stopping: watch::Receiver<bool>,
}

fn failed(error: impl Into<anyhow::Error>) -> Error {
    Error::failed(without_request_id(&format!("{:#}", error.into())))
}

impl ClusterSite {
    pub fn new(meta: MetaClient, node: String, timeout: Duration, stopping: watch::Receiver<bool>) -> ClusterSite {
        ClusterSite { meta: Rc::new(meta), node, timeout, started: Instant::now(), stopping }
    }

    async fn wait_served(&self, name: &str) -> anyhow::Result<Served> {
        let volume = self.meta.volume(name).await?;
        wait_served(&self.meta, &volume, self.timeout, &Progress::default(), Unserved::IsRetried).await
    }

    async fn first_change(&self, volume: &str, from: Version) -> anyhow::Result<bool> {
        let gateway = gateway::find(&self.meta, volume).await?;
        let mut events = gateway.client.diff(volume, &DiffVolume { from, to: None }).await?;
        match events.next().await?.context("the gateway has stopped")? {
            DiffEvent::Changed { .. } => Ok(true),
            DiffEvent::Done => Ok(false),
            DiffEvent::Failed { detail } => Err(anyhow!("volume '{volume}' could not be compared: {detail}")),
        }
    }
}

impl Site for ClusterSite {
    type Disk = SocketDisk;

    fn node(&self) -> &str {
        &self.node
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    async fn stopping(&self) {
        _ = self.stopping.clone().wait_for(|is_stopping| *is_stopping).await;
    }

    async fn step(&self, request: &ReplicatorRequest) -> Result<GroupProgress> {
        use ProblemKind::*;
        self.meta.replicator_step(request).await.map_err(|error| {
            let is_refusal =
                [Exists, Conflict, NotFound, NoSpace, OverQuota, Invalid].into_iter().any(|it| error.is(it));
            Error { kind: if is_refusal { ErrorKind::Refused } else { ErrorKind::Failed }, ..failed(error) }
        })
    }

    async fn served(&self, volume: &str) -> Result<()> {
        let node = self.wait_served(volume).await.map_err(failed)?.node;
        // A volume counts as served until it is moved, even if its node has died.
        let nodes = self.meta.nodes().await.map_err(failed)?;
        match nodes.iter().any(|other| other.name == node && other.state == NodeState::Up) {
            true => Ok(()),
            false => Err(Error::failed(format!("volume '{volume}' is attached to {node}, which is down"))),
        }
    }

    async fn has_changed(&self, volume: &str, since: Version) -> Result<bool> {
        self.first_change(volume, since).await.map_err(failed)
    }

    async fn changes(&self, volume: &str, from: Version, to: Version) -> Result<Vec<ByteRange>> {
        let gateway = gateway::find(&self.meta, volume).await.map_err(failed)?;
        diff::ranges(&gateway, volume, &DiffVolume { from, to: Some(to) }).await.map_err(failed)
    }

    async fn mapped(&self, snapshot: &str, size: u64) -> Result<Vec<ByteRange>> {
        let volume = self.meta.volume(snapshot).await.map_err(failed)?;
        let gateway = gateway::find(&self.meta, snapshot).await.map_err(failed)?;
        let mapped = data_map::mapped(&gateway, snapshot, &volume, &Progress::default()).await;
        Ok(mapped.unwrap_or_else(|| vec![(0..size).into()]))
    }

    async fn map_page(&self, name: &str, offset: u64) -> Result<DataMap> {
        gateway::find(&self.meta, name).await.map_err(failed)?.client.data_map(name, offset).await.map_err(failed)
    }

    async fn check_room(&self, write: &BulkWrite) -> Result<()> {
        self.meta.check_bulk_write(write).await.map_err(|error| {
            let kind = if error.is(ProblemKind::NoSpace) { ErrorKind::Full } else { ErrorKind::Failed };
            Error { kind, ..failed(error) }
        })
    }

    async fn open(&self, name: &str) -> Result<SocketDisk> {
        let served = self.wait_served(name).await.map_err(failed)?;
        if served.node != self.node {
            return Err(Error::failed(format!("'{name}' was moved to {}", served.node)));
        }
        let disk = SocketDisk::connect(served.socket.into(), self.meta.clone(), name).await;
        disk.with_context(|| format!("'{name}' is served by {}, which must run on this host", self.node))
            .map_err(failed)
    }
}
