//! Decides for a login whether this target claims the volume, or another one serves it.
//!
//! A wrong decision costs a pause, never data: a claim fences the target that had the volume.

use super::directory::{Snapshot, Watcher};
use super::tenure::TargetTenure;
use crate::commands::redundancy;
use crate::limits::{CLAIM_TIME, FOLLOW_PATIENCE, POLL_PAUSE, PORTAL_PROBE};
use anyhow::{Context, Result, bail};
use levee_export::nbd::Answer;
use levee_proto::api::{ClaimForTarget, ExportedVolume, Portal, ProblemKind};
use levee_target::{Cluster, Directory, Placement};
use std::rc::Rc;
use std::time::Instant;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

pub struct Placer(pub Rc<Watcher>);

pub async fn responds(portal: &str) -> bool {
    matches!(timeout(PORTAL_PROBE, TcpStream::connect(portal)).await, Ok(Ok(_)))
}

impl Cluster for Placer {
    fn directory(&self) -> Rc<Directory> {
        self.0.latest().directory.clone()
    }

    fn refresh(&self) -> Answer<'_, ()> {
        Box::pin(async { self.0.refresh().await.map(drop) })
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
    /// The inner error may pass in a moment.
    async fn try_to_open(&self, exported: &ExportedVolume) -> Result<Result<Placement>> {
        let (Watcher { meta, node, .. }, name) = (&*self.0, &exported.name);
        let Ok(volume) = timeout(FOLLOW_PATIENCE, meta.volume(name)).await else {
            meta.forget_server();
            return Ok(Err(anyhow::anyhow!("the meta servers do not respond")));
        };
        let (volume, snapshot) = (volume?, self.0.latest());
        let holder = redundancy::user(&volume).filter(|_| volume.is_served_by_target());
        if let Some(holder) = holder.filter(|holder| holder.home.is_none()) {
            let portal = snapshot.portal_of(&holder.node_name).filter(|portal| !portal.down);
            if let Some(portal) = portal.filter(|portal| self.is_other(portal))
                && responds(&portal.address).await
            {
                return Ok(Ok(Placement::Elsewhere(portal.address.clone())));
            }
        }
        if snapshot.portal_of(node).is_some_and(|own| !own.takes_volumes) {
            // The next target would send the login back to the holder.
            if let Some(own) = holder.filter(|holder| holder.node_name == *node) {
                meta.release_from_target(name, own.tenure()).await?;
            }
            let other = self.substitute(&snapshot, exported).await.map(Placement::Elsewhere);
            return Ok(other.with_context(|| format!("{node} is down, drained or full, and no other target responds")));
        }
        let replaces = holder.map(|holder| holder.attachment);
        let claim = ClaimForTarget { volume: exported.id, node: node.clone(), replaces };
        match meta.claim_for_target(name, &claim).await {
            Ok(claimed) => Ok(Ok(Placement::Here(TargetTenure::open(self.0.clone(), &claimed).await?))),
            // Another target has just claimed it, or its last target is not known to be dead yet.
            Err(error) if error.is(ProblemKind::Conflict) && meta.volume(name).await?.is_served_by_target() => {
                Ok(Err(error.into()))
            }
            Err(error) => bail!(error),
        }
    }

    /// Targets on loopback have the same address on different hosts.
    fn is_other(&self, portal: &Portal) -> bool {
        portal.node != self.0.node && portal.address != self.0.portal
    }

    /// Volumes begin at different targets, which spreads them.
    async fn substitute(&self, snapshot: &Snapshot, volume: &ExportedVolume) -> Option<String> {
        let mut others: Vec<_> = snapshot.portals.iter().filter(|it| it.takes_volumes && self.is_other(it)).collect();
        let first = volume.id.0.checked_rem(others.len() as u64)?;
        others.rotate_left(first as usize);
        for other in others {
            if responds(&other.address).await {
                return Some(other.address.clone());
            }
        }
        None
    }
}
