//! Sending the data of one recovery point.

use crate::batches::{Remaining, fill, to_read};
use crate::error::{Error, Result};
use crate::messages::{MAX_BATCH_BYTES, Message};
use crate::ports::{Disk, Link, Site};
use crate::session::{Session, next, unexpected};
use levee_proto::api::*;
use std::time::Duration;

/// With a limit on the rate, a batch is this fraction of a second's data.
const BATCHES_PER_SECOND: u64 = 4;

/// Sends everything but the commit. Returns the bytes of data.
pub async fn transfer<S: Site>(
    session: &Session<'_, S>,
    link: &impl Link,
    group: &GroupProgress,
    point: &RecoveryPoint,
) -> Result<u64> {
    let base = group.delivered.and_then(|id| group.point(id));
    link.send(Message::Begin(offer(group, point, base))).await?;
    let Message::Plans(plans) = next(link).await? else { return Err(unexpected()) };
    let mut work = Vec::new();
    for snapshot in &point.snapshots {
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
            work.push((snapshot, plan, rest));
        }
    }
    // Also without any data: the step proves that the snapshots that were compared are still this point's.
    session.step(ReplicatorStep::Read { point: point.id, keys: work.iter().map(|(of, ..)| of.key).collect() }).await?;
    let mut sent = 0;
    for (snapshot, plan, rest) in work {
        let name = format!("{}@{}", snapshot.volume, snapshot.name);
        let disk = session.site.open(&name).await?;
        let rest = match rest {
            Some(rest) => rest,
            None => Remaining::new(&session.site.mapped(&name, snapshot.size).await?, snapshot.size, plan),
        };
        sent += send_volume(session, link, snapshot, disk, rest).await?;
    }
    Ok(sent)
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
) -> Result<u64> {
    let (site, mut sent) = (session.site, 0);
    while !rest.is_empty() {
        let (begun, rate) = (site.now(), session.rate.get());
        let runs = rest.take(rate.map_or(MAX_BATCH_BYTES, |rate| rate / BATCHES_PER_SECOND));
        let read = disk
            .read(to_read(&runs))
            .await
            .map_err(|error| Error::new(error.kind, format!("volume '{}' cannot be read: {error}", snapshot.volume)))?;
        let batch = fill(snapshot.key, &runs, &read);
        sent += batch.data.len() as u64;
        link.send(Message::Data(batch)).await?;
        if let Some(rate) = rate {
            let takes = Duration::from_secs_f64(read.len() as f64 / rate as f64);
            site.sleep((begun + takes).saturating_sub(site.now())).await;
        }
    }
    Ok(sent)
}
