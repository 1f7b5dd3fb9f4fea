//! Sending the data of one recovery point.

use crate::batches::{Remaining, fill, to_read};
use crate::checksums::{Scan, Window};
use crate::error::{Error, ErrorKind, Result};
use crate::messages::{Batch, Growth, MAX_BATCH_BYTES, Message};
use crate::ports::{Disk, Link, Site};
use crate::room::total;
use crate::session::{Session, next, unexpected};
use levee_proto::api::*;
use std::time::Duration;

/// With a limit on the rate, a batch is this fraction of a second's data.
const BATCHES_PER_SECOND: u64 = 4;

/// What one volume needs.
struct Work<'a> {
    snapshot: &'a PointSnapshot,
    plan: &'a TransferPlan,
    /// What has changed, or all data. Of a volume that is compared, only a part of it is sent.
    rest: Remaining,
}

/// Whether batches are sent, or only their data is counted.
#[derive(Clone, Copy, PartialEq)]
enum Pass {
    Count,
    Send,
}

/// Sends everything but the commit. Returns the bytes of data. `forecasts`: the standby checks first that they fit.
pub async fn transfer<S: Site>(
    session: &Session<'_, S>,
    link: &impl Link,
    group: &GroupProgress,
    point: &RecoveryPoint,
    forecasts: bool,
) -> Result<u64> {
    let base = group.delivered.and_then(|id| group.point(id));
    link.send(Message::Begin(offer(group, point, base))).await?;
    let (mut response, mut missing) = (next(link).await?, Vec::new());
    if let Message::Missing(volumes) = response {
        missing = volumes;
        session.note_missing(&group.missing, missing.clone()).await?;
        response = next(link).await?;
    }
    let Message::Plans(plans) = response else { return Err(unexpected()) };
    let mut needed = Vec::new();
    for snapshot in point.snapshots.iter().filter(|it| missing.iter().all(|missing| missing.key != it.key)) {
        let plan = plans.iter().find(|plan| plan.key == snapshot.key).ok_or_else(unexpected)?;
        let rest = match base.and_then(|base| base.snapshot(snapshot.key)) {
            _ if plan.is_full => None,
            Some(from) => {
                let ranges = session.site.changes(&snapshot.volume, from.version, snapshot.version).await?;
                Some(Remaining::new(&ranges, snapshot.size, plan))
            }
            None => return Err(unexpected()),
        };
        if rest.as_ref().is_none_or(|rest| !rest.is_empty()) {
            needed.push((snapshot, plan, rest));
        }
    }
    // Also without any data: the step proves that the snapshots that were compared are still this point's.
    session
        .step(ReplicatorStep::Read { point: point.id, keys: needed.iter().map(|(of, ..)| of.key).collect() })
        .await?;
    let mut work = Vec::new();
    for (snapshot, plan, rest) in needed {
        let rest = match rest {
            Some(rest) => rest,
            None => Remaining::new(&mapped(session, snapshot).await?, snapshot.size, plan),
        };
        work.push(Work { snapshot, plan, rest });
    }
    if forecasts && !work.is_empty() {
        forecast(session, link, &work).await?;
    }
    let mut sent = 0;
    for work in &work {
        sent += pass_over(session, link, work, Pass::Send).await?;
    }
    if missing.is_empty() {
        session.note_missing(&group.missing, missing).await?;
    }
    Ok(sent)
}

fn name_of(snapshot: &PointSnapshot) -> String {
    format!("{}@{}", snapshot.volume, snapshot.name)
}

async fn mapped<S: Site>(session: &Session<'_, S>, snapshot: &PointSnapshot) -> Result<Vec<ByteRange>> {
    session.site.served(&name_of(snapshot)).await?;
    session.site.mapped(&name_of(snapshot), snapshot.size).await
}

/// Fails unless the standby has room. The data is read to count it only if its bounds do not fit.
async fn forecast<S: Site>(session: &Session<'_, S>, link: &impl Link, work: &[Work<'_>]) -> Result<()> {
    let request = async |volumes, is_exact| {
        link.send(Message::Forecast { volumes, is_exact }).await?;
        if let Message::Done = next(link).await? { Ok(()) } else { Err(unexpected()) }
    };
    let bound = |work: &Work<'_>| Growth { key: work.plan.key, bytes: work.rest.data(), held: None };
    match request(work.iter().map(bound).collect(), false).await {
        Err(error) if error.kind == ErrorKind::Full => {}
        fits => return fits,
    }
    let mut volumes = Vec::new();
    for work in work {
        let held = Some(total(&mapped(session, work.snapshot).await?));
        volumes.push(Growth { key: work.plan.key, bytes: pass_over(session, link, work, Pass::Count).await?, held });
    }
    request(volumes, true).await
}

/// Returns the bytes of data.
async fn pass_over<S: Site>(session: &Session<'_, S>, link: &impl Link, work: &Work<'_>, pass: Pass) -> Result<u64> {
    let Work { snapshot, plan, rest } = work;
    let disk = session.site.open(&name_of(snapshot)).await?;
    if plan.is_full && plan.compares {
        let own = Scan::new(name_of(snapshot), snapshot.size, plan.complete);
        return send_differences(session, link, plan, disk, own, pass).await;
    }
    send_volume(session, link, snapshot, disk, rest.clone(), pass).await
}

fn offer(group: &GroupProgress, point: &RecoveryPoint, base: Option<&RecoveryPoint>) -> Offer {
    let offered =
        |volume: &OfferedVolume| Some(OfferedVolume { size: point.snapshot(volume.key)?.size, ..volume.clone() });
    Offer {
        point: point.id,
        term: point.term,
        is_final: point.is_final,
        base: base.map(|base| base.id),
        volumes: group.volumes.iter().filter_map(offered).collect(),
        in_base: base.iter().flat_map(|base| &base.snapshots).map(|snapshot| snapshot.key).collect(),
        settings: group.settings,
    }
}

async fn send_volume<S: Site>(
    session: &Session<'_, S>,
    link: &impl Link,
    snapshot: &PointSnapshot,
    mut disk: S::Disk,
    mut rest: Remaining,
    pass: Pass,
) -> Result<u64> {
    let mut sent = 0;
    while !rest.is_empty() {
        let (begun, runs) = (session.site.now(), rest.take(batch_limit(session)));
        let read = disk
            .read(to_read(&runs))
            .await
            .map_err(|error| Error::new(error.kind, format!("volume '{}' cannot be read: {error}", snapshot.volume)))?;
        sent += send_batch(session, link, begun, fill(snapshot.key, &runs, &read), pass).await?;
    }
    Ok(sent)
}

async fn send_differences<S: Site>(
    session: &Session<'_, S>,
    link: &impl Link,
    plan: &TransferPlan,
    mut disk: S::Disk,
    mut own: Scan,
    pass: Pass,
) -> Result<u64> {
    let (site, mut next, mut sent) = (session.site, Some(plan.complete), 0);
    while let Some(from) = next {
        let (begun, mut window) = (site.now(), Window::request(link, plan.key, from).await?);
        session.pace(begun, window.len).await;
        while let (begun, Some(batch)) =
            (site.now(), window.next(site, &mut disk, &mut own, batch_limit(session)).await?)
        {
            sent += send_batch(session, link, begun, batch, pass).await?;
        }
        next = window.end;
    }
    Ok(sent)
}

fn batch_limit<S: Site>(session: &Session<'_, S>) -> u64 {
    session.rate.get().map_or(MAX_BATCH_BYTES, |rate| rate / BATCHES_PER_SECOND)
}

/// Returns its bytes of data. Only these count for the rate, so a discard takes no time.
async fn send_batch<S: Site>(
    session: &Session<'_, S>,
    link: &impl Link,
    begun: Duration,
    batch: Batch,
    pass: Pass,
) -> Result<u64> {
    let bytes = batch.data.len();
    if pass == Pass::Send && !batch.runs.is_empty() {
        link.send(Message::Data(batch)).await?;
        session.pace(begun, bytes).await;
    }
    Ok(bytes as u64)
}
