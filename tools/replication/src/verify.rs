//! The sender's part of a verification. It runs only while the standby equals the delivered point.

use crate::checksums::{Scan, Window};
use crate::error::{Error, ErrorKind, Result};
use crate::messages::MAX_BATCH_BYTES;
use crate::ports::{Link, Site};
use crate::session::{Session, one_line};
use levee_proto::api::{GroupProgress, PointSnapshot, ReplicatorStep, SiteRole, VerificationCursor};

/// Continues a verification, if there is one, for at least one window and until `is_cycle_due`.
pub async fn verify<S: Site>(
    session: &Session<'_, S>,
    link: &impl Link,
    is_cycle_due: impl Fn() -> bool,
) -> Result<()> {
    let mut group = session.step(ReplicatorStep::Look).await?;
    while let Some(from) = group.verifying.filter(|_| group.state.role == SiteRole::Primary) {
        let Some(point) = group.delivered.and_then(|id| group.point(id)).cloned() else { break };
        let snapshot = point.snapshot(from.key).filter(|_| group.missing.iter().all(|it| it.key != from.key));
        group = match snapshot {
            Some(snapshot) => {
                session.step(ReplicatorStep::Read { point: point.id, keys: vec![from.key] }).await?;
                compare(session, link, snapshot, from, &is_cycle_due).await?;
                session.step(ReplicatorStep::Read { point: point.id, keys: Vec::new() }).await?
            }
            None => {
                let name = group.volumes.iter().find(|it| it.key == from.key).map_or("", |volume| &volume.name);
                skip(session, from, Error::failed(format!("the standby has no copy of volume '{name}'"))).await?
            }
        };
        if is_cycle_due() {
            break;
        }
    }
    Ok(())
}

async fn skip<S: Site>(session: &Session<'_, S>, from: VerificationCursor, why: Error) -> Result<GroupProgress> {
    session.step(ReplicatorStep::Compared { from, to: None, differing_bytes: 0, problem: Some(one_line(&why)) }).await
}

async fn compare<S: Site>(
    session: &Session<'_, S>,
    link: &impl Link,
    snapshot: &PointSnapshot,
    mut from: VerificationCursor,
    is_cycle_due: impl Fn() -> bool,
) -> Result<()> {
    let (site, name) = (session.site, format!("{}@{}", snapshot.volume, snapshot.name));
    let (mut disk, mut own) = (site.open(&name).await?, Scan::new(name, snapshot.size, from.offset));
    loop {
        let (begun, mut differing_bytes) = (site.now(), 0);
        let mut window = Window::request(link, from.key, from.offset).await?;
        loop {
            match window.next(site, &mut disk, &mut own, MAX_BATCH_BYTES).await {
                Ok(Some(batch)) => {
                    differing_bytes += batch.runs.iter().map(|run| run.bounds().1 - run.bounds().0).sum::<u64>()
                }
                Ok(None) => break,
                Err(error) if error.kind == ErrorKind::Io => return skip(session, from, error).await.map(drop),
                Err(error) => return Err(error),
            }
        }
        session.step(ReplicatorStep::Compared { from, to: window.end, differing_bytes, problem: None }).await?;
        session.pace(begun, window.len).await;
        match window.end.filter(|_| !is_cycle_due()) {
            Some(end) => from.offset = end,
            None => return Ok(()),
        }
    }
}
