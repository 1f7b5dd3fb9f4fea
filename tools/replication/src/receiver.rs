//! The standby's side of a session.

use crate::batches::check;
use crate::checksums::Scan;
use crate::error::{Error, ErrorKind, Result};
use crate::messages::{Batch, FORECASTS, Message};
use crate::ports::{Disk, Link, Site};
use crate::room;
use crate::session::{Session, announced, check_protocol, next, one_line, unexpected, while_linked};
use levee_probe::mutant;
use levee_proto::api::{GroupProgress, MissingVolume, Offer, ReplicatorStep};
use std::time::Duration;
use uuid::Uuid;

/// How often a transfer's progress is recorded. An interrupted one repeats at most this much.
const RECORD_PROGRESS: Duration = Duration::from_millis(250);

/// Serves one connection of the other site until it ends.
pub async fn receive(site: &impl Site, link: &impl Link) -> Result<()> {
    let mut knows_full = false;
    let outcome = async {
        let Message::Hello(greeting) = next(link).await? else { return Err(unexpected()) };
        check_protocol(&greeting.state, "sending")?;
        knows_full = greeting.state.protocol >= Some(FORECASTS);
        let (id, node) = (greeting.group, site.node().into());
        match Session::begin(site, id, ReplicatorStep::Accept { node, greeting }).await? {
            (Some(session), group) => session.run(while_linked(link, follow(&session, link, group))).await,
            (None, group) => link.send(Message::Welcome(announced(group.state))).await,
        }
    };
    let outcome = outcome.await;
    if let Err(error) = &outcome {
        let message = if knows_full && error.kind == ErrorKind::Full { Message::Full } else { Message::Failed };
        _ = link.send(message(one_line(error))).await;
    }
    outcome
}

async fn follow<S: Site>(session: &Session<'_, S>, link: &impl Link, group: GroupProgress) -> Result<()> {
    // The last session may have committed a point, which then is the base.
    link.send(Message::Welcome(announced(session.until_sealed(group).await?.state))).await?;
    let mut verified: Option<Writer<S::Disk>> = None;
    loop {
        let (message, last) = (next(link).await?, verified.take());
        match message {
            Message::Checksum { key, from } => {
                let group = session.step(ReplicatorStep::Look).await?;
                let mut volume = Writer::switch(last, session, &group, key).await?;
                volume.respond(session, link, from).await?;
                verified = Some(volume);
                continue;
            }
            Message::Begin(offer) => {
                drop(last);
                match receive_point(session, link, offer).await {
                    Err(error) if error.kind == ErrorKind::Full => return Err(abandon(session, error).await),
                    received => received?,
                }
            }
            Message::Confirm { point, age_ms, settings } => {
                let at_ms = time_before(session, age_ms).await?;
                session.step(ReplicatorStep::Confirm { point, at_ms, settings: Some(settings) }).await?;
            }
            _ => return Err(unexpected()),
        }
        link.send(Message::Done).await?;
    }
}

/// Gives guests the space back that a transfer has taken in vain.
async fn abandon<S: Site>(session: &Session<'_, S>, why: Error) -> Error {
    // Meta servers of 0.4.0 refuse it. The next transfer then returns the volumes to its base.
    _ = session.step(ReplicatorStep::Abandon).await;
    Error::new(ErrorKind::Full, format!("the standby has no room for the transfer: {why}"))
}

async fn time_before<S: Site>(session: &Session<'_, S>, age_ms: u64) -> Result<u64> {
    Ok(session.step(ReplicatorStep::Look).await?.now_ms.saturating_sub(age_ms))
}

/// Begins or resumes the transfer, and sends its plans.
async fn begin<S: Site>(session: &Session<'_, S>, link: &impl Link, mut offer: Offer) -> Result<GroupProgress> {
    let missing = match_volumes(session, &offer).await?;
    offer.volumes.retain(|volume| missing.iter().all(|missing| missing.key != volume.key));
    if let Some(reason) = missing.first().map(|first| first.reason.clone()) {
        link.send(Message::Missing(missing)).await?;
        // A planned switch must lose nothing.
        if offer.volumes.is_empty() || offer.is_final && !mutant!("a final point may lack a volume") {
            return Err(Error::failed(reason));
        }
    }
    let group = session.step(ReplicatorStep::Begin { offer }).await?;
    link.send(Message::Plans(group.plans.clone())).await.map(|()| group)
}

async fn receive_point<S: Site>(session: &Session<'_, S>, link: &impl Link, offer: Offer) -> Result<()> {
    let (point, group) = (offer.point, begin(session, link, offer).await?);
    let mut writer: Option<Writer<S::Disk>> = None;
    let (mut is_counting, mut replaces) = (false, false);
    let age_ms = loop {
        match next(link).await? {
            Message::Forecast { volumes, is_exact } => {
                let response = match room::check(session.site, &group, &volumes, is_exact).await {
                    Err(error) if error.kind == ErrorKind::Full && !is_exact => Message::Full(one_line(&error)),
                    checked => {
                        replaces = checked?;
                        Message::Done
                    }
                };
                is_counting = matches!(response, Message::Full(_));
                link.send(response).await?;
            }
            Message::Data(batch) => {
                let current = Writer::switch(writer.take(), session, &group, batch.key).await?;
                writer.insert(current).write(session, batch, replaces).await?;
            }
            Message::Checksum { key, from } => {
                let current = Writer::switch(writer.take(), session, &group, key).await?;
                let current = writer.insert(current);
                if !is_counting || mutant!("a forecast counts as progress") {
                    current.complete = current.complete.max(from.min(current.size));
                    current.record_if_due(session).await?;
                }
                current.respond(session, link, from).await?;
            }
            Message::Commit { age_ms } => break age_ms,
            _ => return Err(unexpected()),
        }
    };
    drop(writer);
    let at_ms = time_before(session, age_ms).await?;
    let group = session.step(ReplicatorStep::Commit { at_ms }).await?;
    if !mutant!("an unsealed point is acknowledged") {
        session.until_sealed(group).await?;
    }
    session.step(ReplicatorStep::Delivered { point, sent_bytes: 0 }).await.map(drop)
}

/// Gives the standby the volumes of the offer, and no others. Returns those that it cannot create.
async fn match_volumes<S: Site>(session: &Session<'_, S>, offer: &Offer) -> Result<Vec<MissingVolume>> {
    let (group, mut missing) = (session.step(ReplicatorStep::Look).await?, Vec::new());
    for volume in group.volumes.iter().filter(|own| offer.volumes.iter().all(|offered| offered.key != own.key)) {
        session.step(ReplicatorStep::Dismiss { key: volume.key }).await?;
    }
    for offered in &offer.volumes {
        let own = group.volumes.iter().find(|own| own.key == offered.key);
        if own.is_some_and(|own| own.size >= offered.size) {
            continue;
        }
        match session.step(ReplicatorStep::Adopt { volume: offered.clone(), copies: offer.settings.copies }).await {
            Err(error) if own.is_none() && error.kind == ErrorKind::Refused => {
                // Commands in backquotes would be completed with the address of the site that shows them.
                let (name, reason) = (offered.name.clone(), one_line(&error).replace('`', "\""));
                missing.push(MissingVolume { key: offered.key, name, encrypted: offered.encrypted, reason });
            }
            adopted => drop(adopted?),
        }
    }
    session.note_missing(&group.missing, missing.clone()).await?;
    Ok(missing)
}

/// Writes one volume of a transfer, and computes its checksums. A volume's socket takes only one connection.
struct Writer<D> {
    key: Uuid,
    name: String,
    size: u64,
    disk: D,
    complete: u64,
    recorded_at: Duration,
    scan: Option<Scan>,
}

impl<D: Disk> Writer<D> {
    /// The one for `key`, which may be the `last` one.
    async fn switch<S: Site<Disk = D>>(
        last: Option<Writer<D>>,
        session: &Session<'_, S>,
        group: &GroupProgress,
        key: Uuid,
    ) -> Result<Writer<D>> {
        match last {
            Some(same) if same.key == key => return Ok(same),
            Some(mut finished) if !group.plans.is_empty() => finished.record(session).await?,
            _ => {}
        }
        Writer::open(session, group, key).await
    }

    async fn respond<S: Site>(&mut self, session: &Session<'_, S>, link: &impl Link, from: u64) -> Result<()> {
        let scan = self.scan.take().filter(|scan| scan.position() == Some(from));
        let scan = self.scan.insert(scan.unwrap_or_else(|| Scan::new(self.name.clone(), self.size, from)));
        let checksums = scan.checksums(session.site, &mut self.disk).await?;
        // Maps are found by name, too.
        session.step(ReplicatorStep::Look).await?;
        link.send(Message::Checksums(checksums)).await
    }

    async fn open<S: Site<Disk = D>>(session: &Session<'_, S>, group: &GroupProgress, key: Uuid) -> Result<Writer<D>> {
        let volume = group.volumes.iter().find(|volume| volume.key == key).ok_or_else(unexpected)?;
        let complete = group.plans.iter().find(|plan| plan.key == key).map_or(0, |plan| plan.complete);
        let disk = session.site.open(&volume.name).await?;
        // Sockets are found by name. After a promotion, this one may belong to a guest's attachment.
        if !mutant!("a writer does not check its session") {
            session.step(ReplicatorStep::Look).await?;
        }
        let (name, size, recorded_at) = (volume.name.clone(), volume.size, session.site.now());
        Ok(Writer { key, name, size, disk, complete, recorded_at, scan: None })
    }

    async fn write<S: Site>(&mut self, session: &Session<'_, S>, batch: Batch, replaces: bool) -> Result<()> {
        self.complete = check(&batch, self.complete, self.size)?;
        if mutant!("progress is recorded before the write") {
            self.record(session).await?;
        }
        let written = self.disk.write(batch, replaces).await;
        written
            .map_err(|error| Error::new(error.kind, format!("volume '{}' cannot be written: {error}", self.name)))?;
        self.record_if_due(session).await
    }

    async fn record_if_due<S: Site>(&mut self, session: &Session<'_, S>) -> Result<()> {
        if session.site.now() >= self.recorded_at + RECORD_PROGRESS {
            self.record(session).await?;
        }
        Ok(())
    }

    async fn record<S: Site>(&mut self, session: &Session<'_, S>) -> Result<()> {
        session.step(ReplicatorStep::Advance { key: self.key, complete: self.complete }).await?;
        self.recorded_at = session.site.now();
        Ok(())
    }
}
