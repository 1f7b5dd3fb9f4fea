//! A target's hold on a volume. Its disk is never rerouted: when the volume is lost, the initiators log in again.

use super::directory::Watcher;
use crate::cluster::{Claim, Tenure};
use crate::limits::GATEWAY_TIME;
use anyhow::{Context, Result, ensure};
use levee_api_client::limits::POLL_PAUSE;
use levee_export::nbd::{Answer, Marks};
use levee_export::{Disk, Link};
use levee_host::data_map;
use levee_host::limits::{FOLLOW_PATIENCE, RECONNECT_LEASE};
use levee_host::ownership::Ownership;
use levee_host::progress::Progress;
use levee_host::served::Stage;
use levee_host::session::VolumeSession;
use levee_host::tenure::Policy;
use levee_proto::api::{ProblemKind, Reservations, SetReservations, VolumeInfo};
use std::cell::OnceCell;
use std::rc::Rc;
use std::time::Instant;
use tokio::time::{sleep, timeout};

/// After these, a commit can never succeed.
const FINAL_REFUSALS: [ProblemKind; 4] =
    [ProblemKind::Fenced, ProblemKind::Conflict, ProblemKind::NotFound, ProblemKind::Invalid];

pub struct TargetTenure {
    watcher: Rc<Watcher>,
    session: VolumeSession,
    id: u64,
    /// Earlier snapshots may not show it.
    claimed: Instant,
    disk: OnceCell<Disk>,
}

impl TargetTenure {
    /// `volume`: the response to the claim.
    pub async fn open(watcher: Rc<Watcher>, volume: &VolumeInfo) -> Result<Claim> {
        let (attachment, iscsi) =
            volume.attachment.as_ref().zip(volume.iscsi.as_ref()).context("it is not attached")?;
        let (id, claimed, disk) = (attachment.tenure(), Instant::now(), OnceCell::new());
        watcher.in_use.borrow_mut().insert(id);
        watcher.expected.borrow_mut().remove(&volume.id);
        let session = VolumeSession::new(volume.clone(), Policy::Pinned, Ownership::Claimed(id));
        let tenure = Rc::new(TargetTenure { watcher, session, id, claimed, disk });
        let connected = tokio::select! {
            connected = tenure.connect() => connected,
            lost = tenure.lost() => Err(lost),
        };
        if connected.is_err() {
            drop(timeout(FOLLOW_PATIENCE, tenure.release()).await);
        }
        let disk = connected?;
        disk.drive_here();
        tenure.disk.get_or_init(|| disk.clone());
        Ok(Claim { medium: Rc::new(disk), tenure, reservations: iscsi.reservations.clone() })
    }

    async fn connect(&self) -> Result<Disk> {
        timeout(GATEWAY_TIME, self.wait_for_directory()).await.context("the meta servers do not respond")?;
        let (meta, progress) = (&self.watcher.meta, Progress::default());
        let socket = self.session.wait(meta, Stage::Listening, GATEWAY_TIME, &progress).await?.socket;
        let context = format!("cannot use {socket}: {} must run on this host", self.watcher.node);
        // In a task of its own, so that a disk is closed even if nobody waits for it any more.
        let (connected, disk) = tokio::sync::oneshot::channel();
        tokio::spawn(async move {
            if let Err(Ok(disk)) = connected.send(Disk::connect(socket.into(), false).await) {
                disk.disconnect();
            }
        });
        disk.await?.context(context)
    }

    /// An initiator that was removed before the claim must not get a session from an older directory.
    async fn wait_for_directory(&self) {
        while self.watcher.refresh().await.is_err() {
            sleep(POLL_PAUSE).await;
        }
    }

    async fn lost(&self) -> anyhow::Error {
        loop {
            sleep(POLL_PAUSE).await;
            if let Err(lost) = self.review() {
                return lost;
            }
        }
    }

    async fn store(&self, reservations: &Reservations) -> Result<()> {
        let (meta, request) =
            (&self.watcher.meta, SetReservations { tenure: self.id, reservations: reservations.clone() });
        loop {
            match timeout(FOLLOW_PATIENCE, meta.set_reservations(&self.session.volume.name, &request)).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(error)) if FINAL_REFUSALS.into_iter().any(|kind| error.is(kind)) => return Err(error.into()),
                _ => meta.forget_server(),
            }
            sleep(POLL_PAUSE).await;
        }
    }
}

impl Tenure for TargetTenure {
    fn review(&self) -> Result<()> {
        let (latest, node) = (self.watcher.latest(), &self.watcher.node);
        if latest.asked < self.claimed {
            return Ok(());
        }
        ensure!(self.session.is_listed(&latest.served), "it is no longer attached to this target");
        let is_stalled = self.disk.get().is_none_or(|disk| disk.link() != Link::Up);
        ensure!(!is_stalled || !self.watcher.is_node_down(), "{node} is down");
        // The socket may belong to another user by the time that the daemon is back.
        self.disk.get().inspect(|disk| disk.reconnect_until(latest.asked + RECONNECT_LEASE));
        Ok(())
    }

    fn confirm(&self) -> Answer<'_, ()> {
        Box::pin(self.session.confirm(&self.watcher.meta, Ok(())))
    }

    fn commit<'a>(&'a self, reservations: &'a Reservations) -> Answer<'a, ()> {
        Box::pin(self.store(reservations))
    }

    fn data(&self, offset: u64) -> Answer<'_, Marks> {
        Box::pin(data_map::page_at(&self.watcher.meta, &self.session.volume.name, offset))
    }

    fn release(&self) -> Answer<'_, ()> {
        Box::pin(async {
            self.watcher.in_use.borrow_mut().remove(&self.id);
            self.session.release(&self.watcher.meta).await
        })
    }
}
