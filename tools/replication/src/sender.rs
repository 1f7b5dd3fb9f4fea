//! The primary's side of a session: the greeting, and one cycle after the other.

use crate::error::{Error, ErrorKind, Result};
use crate::messages::{FORECASTS, Message};
use crate::ports::{Connector, Link, Site};
use crate::session::{Session, announced, check_protocol, next, unexpected, while_linked};
use crate::transfer::transfer;
use crate::verify::verify;
use futures_lite::future::or;
use levee_backoff::Backoff;
use levee_probe::mutant;
use levee_proto::api::{Greeting, GroupProgress, RecoveryPoint, ReplicatorStep, SiteRole, SiteState};
use std::cell::Cell;
use std::time::Duration;
use uuid::Uuid;

/// Before another point is taken after one was given up: at first, and at most. Each attempt holds guests' writes.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const MAX_RETRY: Duration = Duration::from_secs(30);
/// Between a demoted site's pairs of confirmations: at first, and at most. A promotion at the other site waits for two.
const FIRST_REMINDER: Duration = Duration::from_millis(100);
const MAX_REMINDER: Duration = Duration::from_secs(4);

/// Sends a group until something fails, or until this site learns that it is no longer the primary.
pub async fn send(site: &impl Site, connector: &impl Connector, id: Uuid) -> Result<()> {
    let (session, group) = Session::begin(site, id, ReplicatorStep::Claim { node: site.node().into() }).await?;
    let session = session.ok_or_else(|| Error::failed("the cluster has begun no session"))?;
    session.run(greet_and_send(&session, connector, group)).await
}

async fn greet_and_send<S: Site>(
    session: &Session<'_, S>,
    connector: &impl Connector,
    group: GroupProgress,
) -> Result<()> {
    let link = connector.connect(&group.peers).await?;
    let GroupProgress { name, settings, is_new, state, .. } = group;
    let state = announced(state);
    let greeting = Greeting { group: session.group, name, settings, addresses: connector.addresses(), is_new, state };
    link.send(Message::Hello(greeting)).await?;
    let Message::Welcome(peer) = next(&link).await? else { return Err(unexpected()) };
    // If this succeeds, any later session greets later, and so fences ours at the standby.
    let group = session.step(ReplicatorStep::Heard { peer: peer.clone() }).await?;
    if !group.state.role.sends() {
        return Ok(());
    }
    // After `Heard`: this site must learn of a promotion even from a site that it refuses.
    check_protocol(&peer, "receiving")?;
    check_follows(&peer, &group)?;
    let retry = Backoff::new(FIRST_RETRY, MAX_RETRY);
    let reminder = Backoff::new(FIRST_REMINDER, MAX_REMINDER);
    let (resume, forecasts) = (peer.receiving, peer.protocol >= Some(FORECASTS));
    let mut sender = Sender { session, link: &link, forecasts, resume, taken: None, retry, reminder };
    let cycles = async {
        loop {
            let (site, begun, is_woken) = (session.site, session.site.now(), Cell::new(false));
            let Some(due) = sender.cycle(begun).await?.map(|interval| begun + interval) else { continue };
            let woken = async {
                connector.woken().await;
                is_woken.set(true);
                std::future::pending().await
            };
            or(verify(session, &link, || is_woken.get() || site.now() >= due), woken).await?;
            if !is_woken.get() {
                or(connector.woken(), site.sleep(due.saturating_sub(site.now()))).await;
            }
        }
    };
    while_linked(&link, cycles).await
}

fn check_follows(peer: &SiteState, group: &GroupProgress) -> Result<()> {
    let name = &group.name;
    match peer.role {
        SiteRole::Standby if peer.is_suspended => Err(Error::failed("the group is suspended at the other site")),
        SiteRole::Standby => Ok(()),
        role if role.sends() => Err(Error::failed(format!("both sites were promoted: rejoin group '{name}' at one"))),
        _ => Err(Error::failed(format!("the other site was a primary too: rejoin group '{name}' there"))),
    }
}

struct Sender<'a, S, L> {
    session: &'a Session<'a, S>,
    link: &'a L,
    /// The standby checks that a transfer fits.
    forecasts: bool,
    /// The point that the standby had begun to receive.
    resume: Option<Uuid>,
    /// The last point that this session took. Only that one is known to have all members, at both sites.
    taken: Option<Uuid>,
    retry: Backoff,
    reminder: Backoff,
}

impl<S: Site, L: Link> Sender<'_, S, L> {
    /// Returns the time from `begun` to the next cycle, or `None` if that is due at once.
    async fn cycle(&mut self, begun: Duration) -> Result<Option<Duration>> {
        let mut group = self.session.step(ReplicatorStep::Open).await?;
        let interval = Duration::from_secs(group.settings.interval_seconds);
        // Guests wait while a point is taken, so every gateway must be ready first.
        for volume in &group.volumes {
            self.session.site.served(&volume.name).await?;
        }
        group = self.session.until_sealed(group).await?;
        let resume = self.resume.take();
        let mut undelivered = group.points.iter().rev().take_while(|point| Some(point.id) != group.delivered);
        let resumed = undelivered.clone().find(|point| Some(point.id) == resume);
        if let Some(point) = resumed.or_else(|| undelivered.find(|point| point.is_complete)) {
            self.deliver(&group, point).await?;
            return Ok(None);
        }
        if let Some(point) = self.unchanged(&group).await? {
            self.confirm(&group, point).await?;
            if group.state.role == SiteRole::Demoted {
                self.confirm(&group, point).await?;
                return Ok(Some(self.reminder.next_delay()));
            }
            return Ok(Some(interval));
        }
        let group = self.session.step(ReplicatorStep::Take).await?;
        let taken = group.points.last().map(|point| point.id);
        let group = self.session.until_sealed(group).await?;
        let point = taken.and_then(|id| group.point(id)).filter(|point| point.is_complete);
        // A gateway was replaced, or a user took snapshots. The next session would pause and reattach for nothing.
        let Some(point) = point else {
            return Ok(Some(self.session.site.now() - begun + self.retry.next_delay()));
        };
        self.retry.reset();
        self.deliver(&group, point).await?;
        self.taken = taken;
        Ok(Some(interval))
    }

    /// The delivered point, if the volumes still equal it.
    async fn unchanged(&self, group: &GroupProgress) -> Result<Option<Uuid>> {
        let Some(point) = group.delivered.and_then(|id| group.point(id)) else { return Ok(None) };
        if group.state.role == SiteRole::Demoted {
            return Ok(Some(point.id));
        }
        // Only a transfer tries again to create a volume at the standby.
        if !group.missing.is_empty() {
            return Ok(None);
        }
        if self.taken != Some(point.id) && !mutant!("an earlier session's point is confirmed") {
            return Ok(None);
        }
        for volume in &group.volumes {
            let snapshot = point.snapshot(volume.key).filter(|snapshot| snapshot.size == volume.size);
            let Some(snapshot) = snapshot else { return Ok(None) };
            if self.session.site.has_changed(&volume.name, snapshot.version).await? && !mutant!("writes look idle") {
                return Ok(None);
            }
        }
        Ok(Some(point.id))
    }

    /// `group` is from before the volumes were found unchanged.
    async fn confirm(&self, group: &GroupProgress, point: Uuid) -> Result<()> {
        let age_ms = self.session.step(ReplicatorStep::Look).await?.now_ms.saturating_sub(group.now_ms);
        self.link.send(Message::Confirm { point, age_ms, settings: group.settings }).await?;
        let Message::Done = next(self.link).await? else { return Err(unexpected()) };
        self.session.step(ReplicatorStep::Confirm { point, at_ms: group.now_ms, settings: None }).await.map(drop)
    }

    async fn deliver(&self, group: &GroupProgress, point: &RecoveryPoint) -> Result<()> {
        let sent_bytes = match transfer(self.session, self.link, group, point, self.forecasts).await {
            // The guest may overwrite a lost block or discard data, but this point would stay unreadable or too large.
            Err(error)
                if matches!(error.kind, ErrorKind::Io | ErrorKind::Full) && group.state.role == SiteRole::Primary =>
            {
                self.session.step(ReplicatorStep::Discard { point: point.id }).await?;
                return Err(error);
            }
            sent => sent?,
        };
        let age_ms = self.session.step(ReplicatorStep::Look).await?.now_ms.saturating_sub(point.current_ms);
        self.link.send(Message::Commit { age_ms }).await?;
        let Message::Done = next(self.link).await? else { return Err(unexpected()) };
        self.session.step(ReplicatorStep::Delivered { point: point.id, sent_bytes }).await.map(drop)
    }
}
