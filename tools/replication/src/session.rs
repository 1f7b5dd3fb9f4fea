//! A replicator's session at its own cluster.

use crate::error::{Error, ErrorKind, Result};
use crate::messages::{FORMAT, Message};
use crate::ports::{Link, Site};
use futures_lite::future::or;
use levee_proto::api::{GroupProgress, MissingVolume, ReplicatorRequest, ReplicatorStep, SESSION_LEASE_MS, SiteState};
use std::cell::Cell;
use std::time::Duration;
use uuid::Uuid;

const RENEWAL: Duration = Duration::from_millis(SESSION_LEASE_MS / 5);
/// Between looks at a point that is being sealed: at first, and at most.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_millis(100);
/// After this, the wait is reported as the group's problem, and begins again.
const SEAL_TIMEOUT: Duration = Duration::from_secs(120);
/// Of a problem that is recorded, in characters.
const MAX_PROBLEM: usize = 240;

pub struct Session<'a, S> {
    pub site: &'a S,
    pub group: Uuid,
    id: u64,
    serial: Cell<u64>,
    /// The group's limit, as of the last response.
    pub rate: Cell<Option<u64>>,
}

impl<'a, S: Site> Session<'a, S> {
    /// Takes a step that may begin a session.
    pub async fn begin(site: &'a S, group: Uuid, step: ReplicatorStep) -> Result<(Option<Self>, GroupProgress)> {
        let found = site.step(&ReplicatorRequest { group, session: 0, serial: 0, step }).await?;
        let rate = Cell::new(found.settings.rate);
        Ok((found.session.map(|id| Session { site, group, id, serial: Cell::new(0), rate }), found))
    }

    pub async fn step(&self, step: ReplicatorStep) -> Result<GroupProgress> {
        self.serial.set(self.serial.get() + 1);
        let request = ReplicatorRequest { group: self.group, session: self.id, serial: self.serial.get(), step };
        let group = self.site.step(&request).await?;
        self.rate.set(group.settings.rate);
        Ok(group)
    }

    /// Waits for as long as the group's rate demands for bytes whose transfer began at `begun`.
    pub async fn pace(&self, begun: Duration, bytes: usize) {
        if let Some(rate) = self.rate.get() {
            let takes = Duration::from_secs_f64(bytes as f64 / rate as f64);
            self.site.sleep((begun + takes).saturating_sub(self.site.now())).await;
        }
    }

    /// Records which volumes the standby lacks, if that differs from what is `known`.
    pub async fn note_missing(&self, known: &[MissingVolume], volumes: Vec<MissingVolume>) -> Result<()> {
        if known != volumes {
            self.step(ReplicatorStep::Missing { volumes }).await?;
        }
        Ok(())
    }

    /// Waits until all points are complete, or were given up.
    pub async fn until_sealed(&self, mut group: GroupProgress) -> Result<GroupProgress> {
        let (mut pause, deadline) = (FIRST_PAUSE, self.site.now() + SEAL_TIMEOUT);
        while group.points.iter().any(|point| !point.is_complete && !point.snapshots.is_empty()) {
            if self.site.now() > deadline {
                return Err(Error::failed("the snapshots of a recovery point do not complete: see `levee status`"));
            }
            self.site.sleep(pause).await;
            pause = (pause * 3 / 2).min(MAX_PAUSE);
            group = self.step(ReplicatorStep::Look).await?;
        }
        Ok(group)
    }

    /// Renews the session during `work`, and ends it afterwards.
    pub async fn run(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        let renew = async {
            loop {
                self.site.sleep(RENEWAL).await;
                self.step(ReplicatorStep::Renew).await?;
            }
        };
        let stop = async {
            self.site.stopping().await;
            Err(Error::new(ErrorKind::Stopped, "the replicator is stopping"))
        };
        let outcome = or(stop, or(work, renew)).await;
        let problem = outcome.as_ref().err().filter(|error| error.kind != ErrorKind::Stopped).map(one_line);
        // If this fails, the leader ends the session when its lease is over.
        _ = self.step(ReplicatorStep::Release { problem }).await;
        outcome
    }
}

pub fn one_line(error: &Error) -> String {
    error.context.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MAX_PROBLEM).collect()
}

/// The next message, unless it reports an error.
pub async fn next(link: &impl Link) -> Result<Message> {
    match link.receive().await? {
        Message::Failed(why) => Err(of_other_site(ErrorKind::Failed, why)),
        Message::Full(why) => Err(of_other_site(ErrorKind::Full, why)),
        message => Ok(message),
    }
}

fn of_other_site(kind: ErrorKind, why: String) -> Error {
    // Commands in backquotes would be completed with this site's address.
    Error::new(kind, format!("the other site: {}", one_line(&Error::failed(why)).replace('`', "\"")))
}

/// The state with this replicator's version of the messages. The meta servers know only that they allow version 2.
pub fn announced(state: SiteState) -> SiteState {
    SiteState { protocol: state.protocol.map(|_| FORMAT), ..state }
}

/// Refuses a site that is too old. Both sites may show the error, so it names the other one by its `role`.
pub fn check_protocol(peer: &SiteState, role: &str) -> Result<()> {
    if peer.has_protocol_2() {
        return Ok(());
    }
    Err(Error::failed(format!("the {role} site is too old: upgrade its daemons and replicators to 0.4.0 or later")))
}

pub fn unexpected() -> Error {
    Error::failed("the other site has sent an unexpected message")
}

/// Ends `work` if the link is lost meanwhile, with the other site's reason if it has given one.
pub async fn while_linked(link: &impl Link, work: impl Future<Output = Result<()>>) -> Result<()> {
    let lost = async {
        link.lost().await;
        None
    };
    if let Some(outcome) = or(lost, async { Some(work.await) }).await {
        return outcome;
    }
    loop {
        next(link).await?;
    }
}
