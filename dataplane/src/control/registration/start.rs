//! The daemon's start: opening its disks and joining the cluster.
//!
//! A short recovery comes first. If it is long, the node joins before its end, and gateways use other nodes' copies
//! meanwhile. Each disk is then served as soon as it is open.

use super::Registration;
use super::disks::Described;
use crate::control::complaint::{Complaint, RETRY};
use crate::control::meta::MetaError;
use crate::control::node::{Joined, JoinedDisk};
use crate::core::Command;
use anyhow::{Context, Result, bail};
use levee_core::store::Superblock;
use levee_core::sync::join_all;
use levee_proto::api::{OpenedVolume, Registered};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};
use tracing::{debug, info};

/// A recovery is long once it has spent its allowance, or taken so long.
const SHORT_TIME: Duration = Duration::from_millis(300);
/// A long recovery pauses until so long after the start, while volumes are taken over and front ends reconnect.
const HEAD_START: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(20);

/// The positions of the disks that all cores have recovered. The sender is dropped after the last one.
type Recovered = watch::Receiver<BTreeSet<usize>>;

impl Registration {
    /// Opens the disks and joins the cluster. `joined` gets the credentials when volumes can be served.
    pub async fn start<T>(
        &self,
        credentials: impl Future<Output = Result<T>>,
        joined: oneshot::Sender<T>,
    ) -> Result<()> {
        let (sender, mut recovered) = watch::channel(BTreeSet::new());
        let join = async {
            let credentials = credentials.await?;
            self.join(&mut recovered).await?;
            let _one = self.changing.lock().await;
            let _ = joined.send(credentials);
            self.serve_rest(&recovered).await
        };
        tokio::try_join!(self.recover_all(sender), join).map(drop)
    }

    async fn recover_all(&self, recovered: watch::Sender<BTreeSet<usize>>) -> Result<()> {
        let recover = async |(position, path, superblock): (usize, PathBuf, Superblock)| {
            // A disk with a failed shard is registered, too, and reported as failed.
            let _ = self.node.cores.add_disk(position, &path, &superblock, Some(&self.allowance)).await;
            recovered.send_modify(|positions| _ = positions.insert(position));
        };
        let disks = self.disks.borrow().to_open();
        let mut all = pin!(join_all(disks.into_iter().map(recover)));
        if timeout(HEAD_START, &mut all).await.is_err() {
            self.allowance.lift();
            all.await;
        }
        Ok(())
    }

    /// Registers, claims the disks for the cluster, and opens the cores to other daemons.
    async fn join(&self, recovered: &mut Recovered) -> Result<()> {
        let early = tokio::select! {
            biased;
            () = until_all(recovered) => None,
            _ = timeout(SHORT_TIME, self.allowance.spent()) => self.rejoin().await?,
        };
        let (registered, described) = match early {
            Some(early) => early,
            None => {
                self.allowance.lift();
                until_all(recovered).await;
                self.disks.borrow_mut().opening.clear();
                self.register().await?
            }
        };
        let joined = self.accept(&registered, described).await?;
        let (cluster, node) = (*registered.cluster.as_bytes(), registered.node);
        let incarnation = self.node.incarnation.into_bytes();
        let join = |done| Command::Join { cluster, node, incarnation, disks: joined.ids(), done };
        for outcome in self.node.cores.ask_all(join).await {
            outcome.context("cannot serve other daemons")?;
        }
        info!("node {node} ({}) of cluster {}", self.node.args.name, registered.cluster);
        self.publish(joined).await;
        Ok(())
    }

    /// Serves the disks that were not open when the node joined.
    async fn serve_rest(&self, recovered: &Recovered) -> Result<()> {
        let registered = self.describe().await?;
        while !self.disks.borrow().opening.is_empty() {
            if self.node.controller.borrow().is_idle() {
                self.allowance.lift();
            }
            let new = &self.disks.borrow().opening & &recovered.borrow();
            match new.is_empty() {
                true => sleep(POLL).await,
                false => self.serve(&new).await,
            }
        }
        // A disk has grown.
        if self.describe().await? != registered {
            self.unregistered.notify_one();
        }
        Ok(())
    }

    /// Ends the pause of a recovery if this volume cannot be taken over without one of its copies.
    pub fn note_volume(&self, volume: &OpenedVolume) {
        if !(2..volume.copies).contains(&volume.min_copies) {
            self.allowance.lift();
        }
    }

    /// Registers before the disks are open, if the meta servers agree.
    async fn rejoin(&self) -> Result<Option<(Registered, Described)>> {
        let (node, _) = self.disks.borrow().claims();
        let Some(node) = node.filter(|_| self.disks.borrow().are_all_known()) else { return Ok(None) };
        let described = self.describe().await?;
        match self.node.meta.rejoin(node, &self.introduction(&described).await?).await {
            Ok(rejoined) => {
                self.node.controller.borrow_mut().defer_inventory(rejoined.generation);
                info!("volumes are served from other nodes while the disks are opened");
                Ok(Some((rejoined.registered, described)))
            }
            Err(e) => {
                info!("volumes wait until the disks are open");
                debug!("the node cannot join earlier: {e}");
                Ok(None)
            }
        }
    }

    /// Waits until the cluster takes the node, or refuses it.
    async fn register(&self) -> Result<(Registered, Described)> {
        let (described, mut complaint) = (self.describe().await?, Complaint::default());
        loop {
            // A wildcard address can be replaced only once there is a route.
            let request = self.introduction(&described).await?;
            let refused = match self.node.meta.register(&request).await {
                Ok(registered) => return Ok((registered, described)),
                Err(e) => e,
            };
            if let Some(other) = refused.replaced() {
                bail!(other);
            }
            match refused {
                MetaError::Refused(p) => bail!("the cluster rejects this node: {}", p.detail),
                MetaError::Unreachable(why) => complaint.say(&format!("waiting to join: {why}")),
            }
            sleep(RETRY).await;
        }
    }

    /// This needs no meta server.
    async fn serve(&self, positions: &BTreeSet<usize>) {
        self.disks.borrow_mut().opening.retain(|position| !positions.contains(position));
        let mut joined = self.node.joined().expect("the node has joined");
        for position in positions.iter().copied() {
            match joined.disks.get_mut(&position) {
                Some(JoinedDisk { id, is_opening, .. }) => {
                    self.node.cores.ask_all(|done| Command::ServeDisk { position, disk: *id, done }).await;
                    info!("disk {id} is open");
                    *is_opening = false;
                }
                // The cluster has removed it, and the cores were still recovering it then.
                None => drop(self.let_go(position).await),
            }
        }
        self.publish(joined).await;
    }

    async fn publish(&self, joined: Joined) {
        self.node.cores.tell_all(|| Command::Opening(joined.opening())).await;
        self.node.set_joined(joined);
    }
}

async fn until_all(recovered: &mut Recovered) {
    while recovered.changed().await.is_ok() {}
}
