//! A target's copy of what the meta servers know. While they are unreachable, the last one stays in use.

use crate::cluster::Directory;
use crate::limits::{CLAIM_TIME, DIRECTORY_PAUSE, DIRECTORY_PERIOD, LEFTOVER_TIME};
use crate::server::Slots;
use anyhow::{Result, ensure};
use levee_api_client::MetaClient;
use levee_host::limits::FOLLOW_PATIENCE;
use levee_proto::VolumeId;
use levee_proto::api::{Portal, ServedVolume, TargetLoad};
use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Instant;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

pub struct Snapshot {
    /// It is at least as new as this.
    pub asked: Instant,
    tag: String,
    pub directory: Rc<Directory>,
    pub portals: Vec<Portal>,
    /// The tenures of the volumes that a target has attached to this node.
    pub served: HashMap<VolumeId, u64>,
}

impl Snapshot {
    pub fn portal_of(&self, node: &str) -> Option<&Portal> {
        self.portals.iter().find(|portal| portal.node == node)
    }
}

pub struct Watcher {
    pub meta: MetaClient,
    pub node: String,
    /// Never empty.
    pub addresses: Vec<String>,
    slots: Slots,
    /// The tenures that this process uses.
    pub in_use: RefCell<HashSet<u64>>,
    /// Volumes that it may be about to claim, and since when. A burst of logins would overfill it otherwise.
    pub expected: RefCell<HashMap<VolumeId, Instant>>,
    /// The last attempt to fetch the directory has failed.
    pub is_cut_off: Cell<bool>,
    /// Its portal is to be in the cluster's list.
    pub is_listed: Cell<bool>,
    latest: watch::Sender<Rc<Snapshot>>,
    wanted: Notify,
}

impl Watcher {
    pub async fn start(meta: MetaClient, node: String, addresses: Vec<String>, slots: Slots) -> Result<Watcher> {
        let (directory, portals, served) = Default::default();
        let empty = Snapshot { asked: Instant::now(), tag: String::new(), directory, portals, served };
        let latest = watch::Sender::new(Rc::new(empty));
        let (in_use, expected, is_cut_off, is_listed, wanted) = Default::default();
        let watcher = Watcher { meta, node, addresses, slots, in_use, expected, is_cut_off, is_listed, latest, wanted };
        watcher.fetch().await?;
        Ok(watcher)
    }

    pub fn latest(&self) -> Rc<Snapshot> {
        self.latest.borrow().clone()
    }

    pub fn load(&self) -> TargetLoad {
        self.expected.borrow_mut().retain(|_, since| since.elapsed() < CLAIM_TIME);
        let volumes = self.in_use.borrow().len() + self.expected.borrow().len();
        self.slots.load(volumes, self.latest().directory.portals.iter().flatten().count())
    }

    pub fn is_node_down(&self) -> bool {
        self.latest().portal_of(&self.node).is_some_and(|own| own.down)
    }

    /// An address on loopback means another target only on the same host.
    pub fn may_redirect_to(&self, other: &Portal) -> bool {
        let is_loopback = |address: &str| address.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback());
        other.node != self.node
            && other.addresses().all(|address| !self.addresses.contains(address))
            && (is_loopback(&self.addresses[0]) || !is_loopback(&other.address))
    }

    /// Waits a moment for a snapshot that is newer than the call.
    pub async fn refresh(&self) -> Result<Rc<Snapshot>> {
        let (now, mut snapshots) = (Instant::now(), self.latest.subscribe());
        self.wanted.notify_one();
        ensure!(!self.is_cut_off.get(), "the meta servers do not respond");
        Ok(timeout(FOLLOW_PATIENCE, snapshots.wait_for(|snapshot| snapshot.asked >= now)).await??.clone())
    }

    pub async fn run(&self) -> Infallible {
        tokio::select! {
            never = self.follow() => never,
            never = self.release_leftovers() => never,
        }
    }

    async fn follow(&self) -> Infallible {
        loop {
            sleep(DIRECTORY_PAUSE).await;
            drop(timeout(DIRECTORY_PERIOD, self.wanted.notified()).await);
            let fetched = timeout(FOLLOW_PATIENCE, self.fetch()).await.map_err(anyhow::Error::from).flatten();
            match (&fetched, self.is_cut_off.replace(fetched.is_err())) {
                (Err(error), false) => warn!("cannot learn of changes from the meta servers: {error:#}"),
                (Ok(()), true) => info!("the meta servers respond again"),
                _ => {}
            }
            if fetched.is_err() {
                // That meta server may have died with a node.
                self.meta.forget_server();
            } else if self.is_listed.get() && self.latest().portal_of(&self.node).is_none() {
                // A recovery of the meta servers may have lost it.
                drop(timeout(FOLLOW_PATIENCE, self.meta.set_portal(&self.node, &self.addresses)).await);
            }
        }
    }

    async fn fetch(&self) -> Result<()> {
        let (asked, last) = (Instant::now(), self.latest());
        let found = self.meta.target_directory(&self.node, &last.tag, self.load()).await?;
        let volumes = match found.volumes {
            Some(all) => Rc::new(all.into_iter().map(|volume| (volume.target.clone(), volume)).collect()),
            None => last.directory.volumes.clone(),
        };
        let others = found.portals.iter().filter(|other| self.may_redirect_to(other));
        let portals =
            [self.addresses.clone()].into_iter().chain(others.map(|it| it.addresses().cloned().collect())).collect();
        let served = found.served.into_iter().map(|ServedVolume { id, tenure }| (id, tenure)).collect();
        let directory = Rc::new(Directory { volumes, portals });
        self.latest.send_replace(Rc::new(Snapshot {
            asked,
            tag: found.tag,
            directory,
            portals: found.portals,
            served,
        }));
        Ok(())
    }

    /// A killed target leaves its volumes attached, and so does a release that fails.
    async fn release_leftovers(&self) -> Infallible {
        let mut suspects = HashSet::new();
        loop {
            let latest = self.latest();
            let mut unused = HashSet::new();
            for volume in latest.directory.volumes.values() {
                let tenure = latest.served.get(&volume.id).filter(|tenure| !self.in_use.borrow().contains(tenure));
                unused.extend(tenure.copied());
                if let Some(tenure) = tenure.filter(|tenure| suspects.contains(*tenure)) {
                    drop(self.meta.release_from_target(&volume.name, *tenure).await);
                }
            }
            suspects = unused;
            sleep(LEFTOVER_TIME).await;
        }
    }
}
