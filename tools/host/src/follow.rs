//! Makes a disk follow its volume after a failover: to another daemon's socket, or to another host's NBD server.
//!
//! Each new route gets an attachment of its own, whose epoch fences whatever is still on its way on the old route. The
//! meta servers grant it only if the volume had no other user meanwhile. They are not asked while all is well.

use crate::attachment;
use crate::limits::{FOLLOW_LOOK, FOLLOW_PATIENCE, FOLLOW_REST, RECONNECT_LEASE};
use crate::log::ProblemLog;
use crate::nodes::{host_of, is_here, node};
use crate::served::socket_of;
use crate::session::VolumeSession;
use crate::tenure::{Loss, Standing, is_superseded};
use anyhow::{Context, Result, bail, ensure};
use levee_api_client::limits::POLL_PAUSE;
use levee_api_client::{ClientError, MetaClient};
use levee_export::nbd::Peers;
use levee_export::{Disk, Identity, Link, Route};
use levee_proto::NodeId;
use levee_proto::api::{Attachment, FrontEndId, NodeInfo, NodeState, ProblemKind, ResumeVolume, VolumeInfo};
use std::time::Instant;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// Separates a volume's name from an attachment, in the name of the export that a follower asks for.
pub const PIN: char = '#';

/// The volume has gone to the other node of a migration, which is no failure.
#[derive(Debug, thiserror::Error)]
#[error("volume '{0}' is on another node after a migration, so its requests fail here")]
pub struct Migrated(String);

pub struct Follower {
    disk: Disk,
    pub session: VolumeSession,
    at: Position,
    /// That of the front end that the disk has used last, unless that is on another host.
    identity: Option<Identity>,
    /// When it last asked whether the volume can return to this host.
    looked_home: Instant,
    is_exclusive: bool,
    /// Is given the identity of each new front end, before that carries a request.
    pub on_reroute: Box<dyn Fn(Option<FrontEndId>) -> Result<()>>,
}

enum Position {
    /// The front end reconnects to this node's socket by itself, also after the target of a migration has borrowed the
    /// volume, which gives it a new attachment.
    Local(NodeId),
    /// The attachment is not served yet. Its route is known if it is on another host.
    Opening(u64, Option<Route>),
    Remote(u64),
}

impl Follower {
    pub fn new(disk: Disk, session: VolumeSession) -> Follower {
        let at = Position::Local(attachment::user(&session.volume).map(|user| user.node).unwrap_or_default());
        Follower {
            identity: disk.first_identity(),
            disk,
            session,
            at,
            looked_home: Instant::now(),
            is_exclusive: false,
            on_reroute: Box::new(|_| Ok(())),
        }
    }

    pub fn front_end(&self) -> Option<FrontEndId> {
        self.identity.as_ref().and_then(Identity::read).map(|(id, seen)| FrontEndId { id, seen })
    }

    /// For a user whose cache must never meet what another one has written: a detached volume is lost, and the disk
    /// reconnects only just after the meta servers have confirmed its tenure.
    pub fn make_exclusive(&mut self) {
        self.is_exclusive = true;
        self.disk.reconnect_until(Instant::now());
    }

    async fn look(&self, meta: &MetaClient) -> Result<VolumeInfo, ClientError> {
        let (asked, answer) = (Instant::now(), meta.volume(&self.session.volume.name).await);
        let may_reconnect = match &answer {
            Ok(volume) => self.session.tenure.own(volume).is_some() || self.session.tenure.is_migrating(volume),
            // Credentials that have expired must not turn a restart of the daemon into an outage.
            Err(error) => error.is(ProblemKind::Unauthenticated) || matches!(error, ClientError::Untrusted { .. }),
        };
        if self.is_exclusive && may_reconnect {
            self.disk.reconnect_until(asked + RECONNECT_LEASE);
        }
        answer
    }

    /// Returns when the volume is lost for good. The disk must be closed then.
    pub async fn run(mut self, meta: &MetaClient, peers: Option<&Peers>) -> anyhow::Error {
        let (name, mut log) = (self.session.volume.name.clone(), ProblemLog::default());
        loop {
            sleep(if matches!(self.at, Position::Opening(..)) { POLL_PAUSE } else { FOLLOW_LOOK }).await;
            if matches!(self.at, Position::Local(_)) && self.disk.link() == Link::Up {
                continue;
            }
            let outcome = match timeout(FOLLOW_PATIENCE, self.look(meta)).await {
                Ok(Ok(volume)) => match self.session.standing(&volume, self.front_end()) {
                    Standing::Held => self.step(meta, peers, &volume).await,
                    Standing::Migrating => self.step_in_migration(meta, &volume).await,
                    Standing::Lost(Loss::Migrated) => return Migrated(name).into(),
                    Standing::Lost(Loss::Detached | Loss::Reattached(_)) if self.may_wait(&volume) => Ok(()),
                    Standing::Lost(_) => break,
                },
                Ok(Err(error)) if error.is(ProblemKind::NotFound) => break,
                Ok(Err(error)) => Err(error.into()),
                // That meta server may have died with the volume's node.
                Err(_) => {
                    meta.forget_server();
                    continue;
                }
            };
            if let Err(error) = outcome {
                log.warn(format!("cannot follow volume '{name}' yet: {error:#}"));
            }
        }
        anyhow::anyhow!("volume '{name}' was taken from this host, so its requests fail: see `levee events`")
    }

    /// Where failover plays no part, a disk waits for a detached volume to be attached again, as a guest does.
    fn may_wait(&self, volume: &VolumeInfo) -> bool {
        !self.is_exclusive && volume.failover.is_none() && matches!(self.at, Position::Local(_))
    }

    async fn step(&mut self, meta: &MetaClient, peers: Option<&Peers>, volume: &VolumeInfo) -> Result<()> {
        let Some(user) = self.session.tenure.own(volume) else { return Ok(()) };
        let link = self.disk.link();
        // NBD tells the size only to a new connection.
        let is_outdated = link == Link::Broken || link == Link::Up && volume.size > self.disk.size();
        if let Some(home) = self.home(meta, user).await?
            && self.resume(meta, peers, user, &home).await.is_ok()
        {
            return Ok(());
        }
        match self.at {
            Position::Local(node) if node == user.node && user.home.is_none() => Ok(()),
            Position::Remote(attachment) if attachment == user.attachment && !is_outdated => Ok(()),
            Position::Opening(attachment, _) if attachment == user.attachment => self.connect(meta, user).await,
            _ => self.resume(meta, peers, user, &node(meta, user.node).await?).await,
        }
    }

    /// The meta servers grant no new attachment during a migration, but one that they have granted can be connected.
    async fn step_in_migration(&mut self, meta: &MetaClient, volume: &VolumeInfo) -> Result<()> {
        match (&self.at, self.session.tenure.own(volume)) {
            (Position::Opening(attachment, _), Some(user)) if *attachment == user.attachment => {
                self.connect(meta, user).await
            }
            _ if self.disk.link() == Link::Broken => {
                bail!("requests wait until its migration ends: see `levee volume show {}`", volume.name)
            }
            _ => Ok(()),
        }
    }

    /// Reroutes the disk to the attachment that is being opened, if that is served now.
    async fn connect(&mut self, meta: &MetaClient, user: &Attachment) -> Result<()> {
        let (Position::Opening(_, remote), Some(socket)) = (&mut self.at, socket_of(user)) else { return Ok(()) };
        let (route, at) = match remote.take() {
            Some(route) => (route, Position::Remote(user.attachment)),
            None => {
                let route = Route::socket(socket.into()).await?;
                // Another user's attachment would have the same socket.
                let now = meta.volume(&self.session.volume.name).await?;
                ensure!(!is_superseded(self.front_end(), &now), "another user has written to it");
                ensure!(now.attachment.is_some_and(|now| now.attachment == user.attachment), "it has moved again");
                (route, Position::Local(user.node))
            }
        };
        (self.at, self.identity) = (at, route.identity());
        if let Err(error) = (self.on_reroute)(self.front_end()) {
            warn!("{error:#}");
        }
        self.disk.reroute(route);
        info!("volume '{}' continues on {}", self.session.volume.name, user.node_name);
        Ok(())
    }

    /// The node where the volume was at first, if that is up again. Its socket is faster than any other host.
    async fn home(&mut self, meta: &MetaClient, user: &Attachment) -> Result<Option<NodeInfo>> {
        let first = attachment::user(&self.session.volume).filter(|_| self.looked_home.elapsed() >= FOLLOW_REST);
        let Some(first) = first.filter(|first| first.node != user.node) else { return Ok(None) };
        self.looked_home = Instant::now();
        Ok(Some(node(meta, first.node).await?).filter(|node| node.state == NodeState::Up))
    }

    async fn resume(
        &mut self,
        meta: &MetaClient,
        peers: Option<&Peers>,
        user: &Attachment,
        to: &NodeInfo,
    ) -> Result<()> {
        ensure!(to.state == NodeState::Up, "{} is not up", to.name);
        let remote = match is_here(to)
            || attachment::user(&self.session.volume).is_some_and(|first| first.node == to.id)
        {
            true => None,
            // Without a claim, the volume comes back when this host's daemon does.
            false => Some(peers.zip(host_of(to)).context("it is on another host, which needs --peer-certificates")?),
        };
        let name = &self.session.volume.name;
        let volume = meta.resume(name, &ResumeVolume { node: to.name.clone(), tenure: user.tenure() }).await?;
        let attachment = volume.attachment.context("it was detached")?.attachment;
        let (export, read_only) = (format!("{name}{PIN}{attachment}"), self.disk.is_read_only());
        self.at = Position::Opening(attachment, remote.map(|(peers, host)| peers.route(host, export, read_only)));
        self.disk.reroute(Route::nowhere());
        Ok(())
    }
}

/// The other end of a follower's route: a disk that ends with the given attachment, and never reconnects.
pub async fn connect_pinned(meta: &MetaClient, name: &str, attachment: &str, read_only: bool) -> Result<Disk> {
    let find = async || {
        let volume = meta.volume(name).await?;
        let user = attachment::user(&volume).filter(|user| user.continues.is_some() && user.home.is_none());
        let socket = user.filter(|user| user.attachment.to_string() == attachment).and_then(socket_of);
        let socket = socket.with_context(|| format!("this attachment of volume '{name}' is not served"))?;
        anyhow::Ok((socket.to_string(), volume.read_only))
    };
    let (socket, is_snapshot) = find().await?;
    let disk = Disk::connect_once(socket.into(), read_only || is_snapshot).await?;
    // The next attachment has the same socket.
    if let Err(error) = find().await {
        disk.close().await;
        return Err(error);
    }
    Ok(disk)
}
