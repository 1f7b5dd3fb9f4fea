//! Decides for a login whether this target claims the volume, or another one serves it.
//!
//! A wrong decision costs a pause, never data: a claim fences the target that had the volume.

use super::directory::Watcher;
use super::tenure::TargetTenure;
use crate::cluster::{Cluster, Directory, Placement};
use crate::limits::{CLAIM_TIME, PORTAL_PROBE};
use anyhow::{Context, Result, anyhow, bail};
use levee_api_client::limits::POLL_PAUSE;
use levee_export::nbd::Answer;
use levee_host::attachment;
use levee_host::limits::FOLLOW_PATIENCE;
use levee_proto::VolumeId;
use levee_proto::api::{Attachment, ClaimForTarget, ExportedVolume, Portal, ProblemKind, TargetLoad, VolumeInfo};
use std::rc::Rc;
use std::time::Instant;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

pub struct Placer {
    watcher: Rc<Watcher>,
    /// Logins that have not authenticated ask the meta servers one at a time.
    lookups: Mutex<()>,
}

fn holder(volume: &VolumeInfo) -> Option<&Attachment> {
    attachment::user(volume).filter(|_| volume.is_served_by_target())
}

/// Whether the target accepts connections on any of its networks.
pub async fn responds(portal: &Portal) -> bool {
    for address in portal.addresses() {
        if matches!(timeout(PORTAL_PROBE, TcpStream::connect(address)).await, Ok(Ok(_))) {
            return true;
        }
    }
    false
}

impl Cluster for Placer {
    fn directory(&self) -> Rc<Directory> {
        self.watcher.latest().directory.clone()
    }

    fn is_cut_off(&self) -> bool {
        self.watcher.is_cut_off.get()
    }

    fn refresh(&self) -> Answer<'_, ()> {
        Box::pin(async { self.watcher.refresh().await.map(drop) })
    }

    fn locate<'a>(&'a self, volume: &'a ExportedVolume) -> Answer<'a, Option<String>> {
        Box::pin(async move {
            if self.watcher.latest().served.contains_key(&volume.id) && !self.watcher.is_node_down() {
                return Ok(None);
            }
            if self.is_cut_off() {
                return Ok(self.last_known(volume).await);
            }
            let turn = timeout(FOLLOW_PATIENCE, self.lookups.lock()).await?;
            let found = self.look_up(&volume.name).await;
            drop(turn);
            Ok(match found {
                Ok(found) if holder(&found).is_none() => self.first_target(volume).await,
                Ok(found) => self.elsewhere(&found).await,
                Err(_) => self.last_known(volume).await,
            })
        })
    }

    fn substitute(&self, volume: VolumeId) -> Answer<'_, Option<String>> {
        Box::pin(async move { Ok(self.other_target(volume, None).await.map(|other| other.address)) })
    }

    fn open<'a>(&'a self, volume: &'a ExportedVolume) -> Answer<'a, Placement> {
        Box::pin(async move {
            let end = Instant::now() + CLAIM_TIME;
            loop {
                match self.try_to_open(volume).await? {
                    Ok(placement) => return Ok(placement),
                    Err(obstacle) if Instant::now() >= end => return Err(obstacle),
                    Err(_) => sleep(POLL_PAUSE).await,
                }
            }
        })
    }
}

impl Placer {
    pub fn new(watcher: Rc<Watcher>) -> Placer {
        Placer { watcher, lookups: Mutex::new(()) }
    }

    async fn look_up(&self, name: &str) -> Result<VolumeInfo> {
        let answer = timeout(FOLLOW_PATIENCE, self.watcher.meta.volume(name)).await;
        Ok(answer.inspect_err(|_| self.watcher.meta.forget_server()).context("the meta servers do not respond")??)
    }

    /// The least loaded other target that responds, if its load is below `limit`. Volumes begin at different targets,
    /// which spreads them.
    async fn other_target(&self, volume: VolumeId, limit: Option<TargetLoad>) -> Option<Portal> {
        let snapshot = self.watcher.latest();
        let is_less_loaded = |other: &Portal| limit.is_none_or(|limit| other.load.is_some_and(|load| load < limit));
        let is_fit =
            |other: &&Portal| other.takes_volumes && is_less_loaded(other) && self.watcher.may_redirect_to(other);
        let mut others: Vec<_> = snapshot.portals.iter().filter(is_fit).collect();
        let first = volume.0.checked_rem(others.len() as u64).unwrap_or(0);
        others.rotate_left(first as usize);
        others.sort_by_key(|other| other.load);
        for other in others {
            if responds(other).await {
                return Some(other.clone());
            }
        }
        None
    }

    /// The other target that is to claim a volume that none has.
    async fn first_target(&self, volume: &ExportedVolume) -> Option<String> {
        let expected = &self.watcher.expected;
        expected.borrow_mut().remove(&volume.id);
        let load = self.watcher.load();
        if load == TargetLoad::Low {
            expected.borrow_mut().insert(volume.id, Instant::now());
        }
        self.agree_on_target(volume, load).await.inspect(|_| _ = expected.borrow_mut().remove(&volume.id))
    }

    /// All targets that get a login for the volume now agree on one. `None`: this one.
    async fn agree_on_target(&self, volume: &ExportedVolume, load: TargetLoad) -> Option<String> {
        let (snapshot, Watcher { meta, node, .. }) = (self.watcher.latest(), &*self.watcher);
        let takes_volumes = snapshot.portal_of(node).is_none_or(|own| own.takes_volumes);
        let other = self.other_target(volume.id, takes_volumes.then_some(load)).await;
        let proposed = other.as_ref().map_or(node, |other| &other.node);
        let chosen = timeout(FOLLOW_PATIENCE, meta.choose_target(&volume.name, proposed)).await;
        let Some(chosen) = chosen.ok().and_then(Result::ok).filter(|chosen| chosen != proposed) else {
            return other.map(|other| other.address);
        };
        let portal = snapshot.portal_of(&chosen).filter(|portal| self.watcher.may_redirect_to(portal))?;
        responds(portal).await.then(|| portal.address.clone())
    }

    /// Without the meta servers, this target can claim nothing. So it names the one that had the volume.
    async fn last_known(&self, volume: &ExportedVolume) -> Option<String> {
        let snapshot = self.watcher.latest();
        let holder = volume.node.as_ref().and_then(|node| snapshot.portal_of(node));
        match holder.filter(|portal| !portal.silent && self.watcher.may_redirect_to(portal)) {
            Some(portal) if responds(portal).await => Some(portal.address.clone()),
            _ => None,
        }
    }

    /// The target that has the volume if it responds, or else another one if this node takes no volumes.
    async fn elsewhere(&self, volume: &VolumeInfo) -> Option<String> {
        let (snapshot, node) = (self.watcher.latest(), &self.watcher.node);
        let holder = holder(volume).filter(|holder| holder.home.is_none());
        let portal = holder.and_then(|holder| snapshot.portal_of(&holder.node_name));
        // The kernel of a frozen target still accepts connections.
        let portal = portal.filter(|portal| !portal.down && !portal.silent);
        if let Some(portal) = portal.filter(|portal| self.watcher.may_redirect_to(portal))
            && responds(portal).await
        {
            return Some(portal.address.clone());
        }
        // Other targets would send the login back to a holder.
        let is_holder = portal.is_some_and(|portal| portal.node == *node);
        snapshot.portal_of(node).filter(|own| !own.takes_volumes && !is_holder)?;
        self.substitute(volume.id).await.ok()?
    }

    /// The inner error may pass in a moment.
    async fn try_to_open(&self, exported: &ExportedVolume) -> Result<Result<Placement>> {
        let (Watcher { meta, node, .. }, name) = (&*self.watcher, &exported.name);
        let volume = match self.look_up(name).await {
            Ok(volume) => volume,
            Err(error) => return Ok(Err(error)),
        };
        if let Some(portal) = self.elsewhere(&volume).await {
            return Ok(Ok(Placement::Elsewhere(portal)));
        }
        let holder = holder(&volume);
        if self.watcher.latest().portal_of(node).is_some_and(|own| !own.takes_volumes) {
            if let Some(own) = holder.filter(|holder| holder.node_name == *node) {
                meta.release_from_target(name, own.tenure()).await?;
            }
            return Ok(Err(anyhow!("{node} is down, drained or full, and no other target responds")));
        }
        let replaces = holder.map(|holder| holder.attachment);
        let claim = ClaimForTarget { volume: exported.id, node: node.clone(), replaces };
        match meta.claim_for_target(name, &claim).await {
            Ok(claimed) => match TargetTenure::open(self.watcher.clone(), &claimed).await {
                // The storage daemon had just died. The next attempt redirects the login.
                Err(error) if self.watcher.is_node_down() => Ok(Err(error)),
                opened => Ok(Ok(Placement::Here(opened?))),
            },
            // Another target has just claimed it, or its last target is not known to be dead yet.
            Err(error) if error.is(ProblemKind::Conflict) && meta.volume(name).await?.is_served_by_target() => {
                Ok(Err(error.into()))
            }
            Err(error) => bail!(error),
        }
    }
}
