//! Which parts of a volume were written between two snapshots, or since one.

use crate::gateway::{Gateway, Outcome, at_gateway};
use crate::limits::COMPARE_ATTEMPTS;
use crate::names::Moment;
use crate::progress::Progress;
use crate::session::Revoked;
use levee_api_client::MetaClient;
use levee_proto::Version;
use levee_proto::api::{ByteRange, DiffEvent, DiffVolume, SnapshotName};
use std::time::Duration;

pub async fn version(meta: &MetaClient, of: &Moment) -> anyhow::Result<Option<Version>> {
    let Some(snapshot) = of.snapshot.clone() else { return Ok(None) };
    let name = SnapshotName { volume: of.volume.clone(), snapshot };
    Ok(Some(meta.snapshot(&name).await?.version))
}

/// All that differs. If a user moves or detaches the volume meanwhile, the comparison starts again.
pub async fn compare(
    meta: &MetaClient,
    volume: &str,
    what: &DiffVolume,
    timeout: Duration,
    progress: &Progress,
) -> anyhow::Result<Outcome<Vec<ByteRange>>> {
    let id = meta.volume(volume).await?.id;
    let attempt = async || {
        let work = async |gateway| {
            // Versions mean nothing to another volume that has got the name.
            anyhow::ensure!(meta.volume(volume).await?.id == id, "volume '{volume}' was replaced meanwhile");
            ranges(&gateway, volume, what).await
        };
        at_gateway(meta, volume, timeout, progress, work).await
    };
    for _ in 1..COMPARE_ATTEMPTS {
        match attempt().await {
            Err(error) if error.is::<Revoked>() => {}
            outcome => return outcome,
        }
    }
    attempt().await
}

/// Asks for all that may hold anything.
pub const EVERYTHING: DiffVolume = DiffVolume { from: Version(0), to: None };

/// All that differs, as the gateway tells; ranges that touch as one.
pub async fn ranges(gateway: &Gateway, volume: &str, what: &DiffVolume) -> anyhow::Result<Vec<ByteRange>> {
    let mut events = gateway.client.diff(volume, what).await?;
    let mut all: Vec<ByteRange> = Vec::new();
    while let Some(event) = events.next().await? {
        match event {
            DiffEvent::Changed { ranges } => ranges.into_iter().for_each(|range| {
                match all.last_mut().filter(|last| last.offset + last.length == range.offset) {
                    Some(last) => last.length += range.length,
                    None => all.push(range),
                }
            }),
            DiffEvent::Done => return Ok(all),
            DiffEvent::Failed { detail } => anyhow::bail!("volume '{volume}' could not be compared: {detail}"),
        }
    }
    anyhow::bail!("{} stopped before the end: try again when the node is up", gateway.node)
}
