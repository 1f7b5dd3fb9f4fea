//! The node's registration with the cluster: who it is, and which disks it brings along.

mod change;
mod disks;
mod inventory;
mod start;

pub use disks::Disks;

use super::addresses::announced;
use super::complaint::RETRY;
use super::meta::MetaError;
use super::node::{Joined, Node};
use crate::core::Command;
use crate::disks::{Allowance, Disk};
use anyhow::Result;
use disks::Described;
use levee_core::store::LargestIds;
use levee_proto::api::{Problem, ProblemKind, RegisterNode, Registered, Seen, Software};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::rc::Rc;
use tokio::sync::Notify;
use tracing::warn;

/// Bytes that the recoveries of all disks may read before the node tries to join without them.
const SHORT_RECOVERY: u64 = 32 << 20;

/// The node's disks, and what the cluster is told of them.
pub struct Registration {
    node: Rc<Node>,
    /// Held to the end: others are to find them locked until this process is dead.
    disks: RefCell<Disks>,
    /// Held by whoever registers, changes the disks, or reports what they hold.
    changing: tokio::sync::Mutex<()>,
    /// An operator has changed the disks, so an inventory may be due.
    pub changed: Notify,
    /// The meta servers were unavailable for such a change.
    unregistered: Notify,
    /// Pauses a long recovery at the start.
    allowance: Allowance,
}

impl Registration {
    pub fn new(node: Rc<Node>, disks: Disks) -> Registration {
        Registration {
            node,
            disks: RefCell::new(disks),
            changing: tokio::sync::Mutex::default(),
            changed: Notify::new(),
            unregistered: Notify::new(),
            allowance: Allowance::new(SHORT_RECOVERY),
        }
    }

    /// The locks that the daemon holds, as others know them.
    pub fn locks(&self) -> Vec<String> {
        self.disks.borrow().locks()
    }

    /// Whether disks are being added or removed. That can take minutes.
    pub fn is_changing(&self) -> bool {
        self.changing.try_lock().is_err()
    }

    /// Where each disk is, or was last, by position.
    pub fn paths(&self) -> BTreeMap<usize, PathBuf> {
        self.disks.borrow().paths()
    }

    async fn describe(&self) -> Result<Described> {
        let cores = self.node.cores.report().await;
        self.disks.borrow().describe(&cores)
    }

    /// What the cluster is told of this node.
    async fn introduction(&self, described: &Described) -> Result<RegisterNode> {
        let seen = self.seen().await;
        let (args, disks) = (&self.node.args, self.disks.borrow());
        let scheme = if self.node.meta.http.keyring.calling_keys().is_some() { "https" } else { "http" };
        Ok(RegisterNode {
            name: args.name.clone(),
            incarnation: self.node.incarnation,
            admin_url: format!("{scheme}://{}", announced(args, args.admin)),
            cores: args.data.iter().map(|listen| announced(args, *listen).to_string()).collect(),
            cluster: disks.cluster()?,
            disks: described.values().cloned().collect(),
            zone: args.zone.clone(),
            rack: args.rack.clone(),
            leave_out_removed: true,
            locks: disks.locks(),
            missing: disks.missing(),
            seen,
            software: Some(Software::current()),
        })
    }

    /// What shows whether the meta servers know all that was given out.
    async fn seen(&self) -> Seen {
        let largest = self.node.cores.ask_all(|done| Command::LargestIds { done }).await;
        let LargestIds { volume, chunk, replica } = largest.into_iter().fold(LargestIds::default(), LargestIds::with);
        let (node, disks) = self.disks.borrow().claims();
        Seen { state: self.node.controller.borrow().seen(), node, disks, volume, chunk, replica }
    }

    /// Releases the disks that the cluster has removed, and claims the others.
    async fn accept(&self, registered: &Registered, described: Described) -> Result<Joined> {
        let (gone, stay): (Described, Described) =
            described.into_iter().partition(|(_, disk)| registered.removed.contains(&disk.uuid));
        for (position, disk) in gone {
            let (path, uuid) = (disk.path, disk.uuid);
            warn!(
                "disk {path} ({uuid}) was removed from the cluster and is not used: start the daemon without it, or \
                 format it again to use it"
            );
            self.retire(position).await;
        }
        self.disks.borrow_mut().settle(registered, &stay)
    }

    /// Registers again: the cluster may not know this process any more, or not how much it has seen.
    pub async fn renew(&self) -> Result<(), Problem> {
        let _one = self.changing.lock().await;
        self.register_again().await
    }

    /// Registers again if the cluster does not know this node: it has joined in a part of the meta servers' state that
    /// is lost. A node that was removed is refused because of its disks.
    pub async fn renew_if_unknown(&self, error: &MetaError) {
        let is_unknown = matches!(error, MetaError::Refused(p) if p.kind == ProblemKind::NotFound);
        if !is_unknown || self.disks.borrow().len() == 0 {
            return;
        }
        if let Err(e) = self.renew().await {
            warn!("the cluster does not know this node any more, and rejects it: {e}");
        }
    }

    /// Retries the registration of changed disks. Until it succeeds, the cluster counts on a disk that is gone.
    pub async fn keep_current(&self) -> Infallible {
        loop {
            self.unregistered.notified().await;
            tokio::time::sleep(RETRY).await;
            let _one = self.changing.lock().await;
            match self.register_change().await {
                Err(e) if e.kind != ProblemKind::Unavailable => warn!("the cluster rejects this node's disks: {e}"),
                _ => {}
            }
        }
    }

    /// Registers an operator's change of the disks. The caller holds `changing`.
    async fn register_change(&self) -> Result<(), Problem> {
        let registered = self.register_again().await;
        match &registered {
            Err(e) if e.kind == ProblemKind::Unavailable => self.unregistered.notify_one(),
            _ => self.changed.notify_one(),
        }
        registered
    }

    /// Tells the cluster which disks there are now. Only for whoever holds `changing`.
    async fn register_again(&self) -> Result<(), Problem> {
        let internal = |e: anyhow::Error| Problem::new(ProblemKind::Internal, format!("{e:#}"));
        let described = self.describe().await.map_err(internal)?;
        let request = self.introduction(&described).await.map_err(internal)?;
        let registered = self.node.meta.register(&request).await;
        // Also after an error: the request may have taken effect.
        self.node.controller.borrow_mut().repeat_inventory();
        self.node.set_joined(self.accept(&registered?, described).await.map_err(internal)?);
        Ok(())
    }

    /// Releases a disk that has left the cluster. The next start does not need it, even if the configuration names it.
    async fn retire(&self, position: usize) -> Option<Disk> {
        let disk = self.let_go(position).await?;
        if let Err(e) = self.disks.borrow_mut().forget(&disk) {
            warn!("{e:#}; disk {} will be taken again at the next start", disk.path.display());
        }
        Some(disk)
    }

    /// The cores let go of a disk, and so does the daemon.
    async fn let_go(&self, position: usize) -> Option<Disk> {
        self.node.cores.ask_all(|done| Command::RemoveDisk { position, done }).await;
        self.node.forget_disk(position);
        self.disks.borrow_mut().remove(position)
    }
}

impl From<MetaError> for Problem {
    fn from(e: MetaError) -> Problem {
        match e {
            MetaError::Refused(problem) => problem,
            MetaError::Unreachable(why) => Problem::new(ProblemKind::Unavailable, why),
        }
    }
}
