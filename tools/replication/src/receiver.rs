//! The standby's side of a session.

use crate::batches::check;
use crate::error::{Error, Result};
use crate::messages::{Batch, Message};
use crate::ports::{Disk, Link, Site};
use crate::session::{Session, next, one_line, unexpected, while_linked};
use levee_probe::mutant;
use levee_proto::api::{GroupProgress, Offer, ReplicatorStep};
use std::time::Duration;
use uuid::Uuid;

/// How often a transfer's progress is recorded. An interrupted one repeats at most this much.
const RECORD_PROGRESS: Duration = Duration::from_millis(250);

/// Serves one connection of the other site until it ends.
pub async fn receive(site: &impl Site, link: &impl Link) -> Result<()> {
    let outcome = async {
        let Message::Hello(greeting) = next(link).await? else { return Err(unexpected()) };
        let (id, node) = (greeting.group, site.node().into());
        match Session::begin(site, id, ReplicatorStep::Accept { node, greeting }).await? {
            (Some(session), group) => session.run(while_linked(link, follow(&session, link, group))).await,
            (None, group) => link.send(Message::Welcome(group.state)).await,
        }
    };
    let outcome = outcome.await;
    if let Err(error) = &outcome {
        _ = link.send(Message::Failed(one_line(error))).await;
    }
    outcome
}

async fn follow<S: Site>(session: &Session<'_, S>, link: &impl Link, group: GroupProgress) -> Result<()> {
    // The last session may have committed a point, which then is the base.
    link.send(Message::Welcome(session.until_sealed(group).await?.state)).await?;
    loop {
        match next(link).await? {
            Message::Begin(offer) => receive_point(session, link, offer).await?,
            Message::Confirm { point, age_ms, settings } => {
                let at_ms = time_before(session, age_ms).await?;
                session.step(ReplicatorStep::Confirm { point, at_ms, settings: Some(settings) }).await?;
            }
            _ => return Err(unexpected()),
        }
        link.send(Message::Done).await?;
    }
}

async fn time_before<S: Site>(session: &Session<'_, S>, age_ms: u64) -> Result<u64> {
    Ok(session.step(ReplicatorStep::Look).await?.now_ms.saturating_sub(age_ms))
}

async fn receive_point<S: Site>(session: &Session<'_, S>, link: &impl Link, offer: Offer) -> Result<()> {
    match_volumes(session, &offer).await?;
    let point = offer.point;
    let group = session.step(ReplicatorStep::Begin { offer }).await?;
    link.send(Message::Plans(group.plans.clone())).await?;
    let mut writer: Option<Writer<S::Disk>> = None;
    let age_ms = loop {
        let batch = match next(link).await? {
            Message::Data(batch) => batch,
            Message::Commit { age_ms } => break age_ms,
            _ => return Err(unexpected()),
        };
        let mut current = match writer.take() {
            Some(same) if same.key == batch.key => same,
            other => {
                if let Some(mut finished) = other {
                    finished.record(session).await?;
                }
                Writer::open(session, &group, batch.key).await?
            }
        };
        current.write(session, batch).await?;
        writer = Some(current);
    };
    drop(writer);
    let at_ms = time_before(session, age_ms).await?;
    let group = session.step(ReplicatorStep::Commit { at_ms }).await?;
    if !mutant!("an unsealed point is acknowledged") {
        session.until_sealed(group).await?;
    }
    session.step(ReplicatorStep::Delivered { point, sent_bytes: 0 }).await.map(drop)
}

/// Gives the standby the volumes of the offer, and no others.
async fn match_volumes<S: Site>(session: &Session<'_, S>, offer: &Offer) -> Result<()> {
    let own = session.step(ReplicatorStep::Look).await?.volumes;
    for volume in own.iter().filter(|own| offer.volumes.iter().all(|offered| offered.key != own.key)) {
        session.step(ReplicatorStep::Dismiss { key: volume.key }).await?;
    }
    for offered in &offer.volumes {
        if !own.iter().any(|own| own.key == offered.key && own.size >= offered.size) {
            session.step(ReplicatorStep::Adopt { volume: offered.clone(), copies: offer.settings.copies }).await?;
        }
    }
    Ok(())
}

/// Writes one volume of a transfer.
struct Writer<D> {
    key: Uuid,
    name: String,
    size: u64,
    disk: D,
    complete: u64,
    recorded_at: Duration,
}

impl<D: Disk> Writer<D> {
    async fn open<S: Site<Disk = D>>(session: &Session<'_, S>, group: &GroupProgress, key: Uuid) -> Result<Writer<D>> {
        let volume = group.volumes.iter().find(|volume| volume.key == key).ok_or_else(unexpected)?;
        let plan = group.plans.iter().find(|plan| plan.key == key).ok_or_else(unexpected)?;
        let disk = session.site.open(&volume.name).await?;
        // Sockets are found by name. After a promotion, this one may belong to a guest's attachment.
        if !mutant!("a writer does not check its session") {
            session.step(ReplicatorStep::Look).await?;
        }
        let (name, size, recorded_at) = (volume.name.clone(), volume.size, session.site.now());
        Ok(Writer { key, name, size, disk, complete: plan.complete, recorded_at })
    }

    async fn write<S: Site>(&mut self, session: &Session<'_, S>, batch: Batch) -> Result<()> {
        self.complete = check(&batch, self.complete, self.size)?;
        if mutant!("progress is recorded before the write") {
            self.record(session).await?;
        }
        let written = self.disk.write(batch).await;
        written.map_err(|error| Error::failed(format!("volume '{}' cannot be written: {error}", self.name)))?;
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
