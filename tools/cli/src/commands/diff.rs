//! `levee snapshot diff`: which parts of a volume were written between two snapshots, or since one.

use crate::errors::{Found, Usage};
use crate::output::{Output, shown_on};
use crate::values::Moment;
use levee_api_client::MetaClient;
use levee_host::diff::{compare, version};
use levee_proto::api::{ByteRange, DiffVolume, SnapshotName};
use serde::Serialize;
use std::time::Duration;

#[derive(Serialize)]
struct Differences<'a> {
    volume: &'a str,
    from: &'a str,
    /// None: the volume as it is.
    to: Option<&'a str>,
    ranges: Vec<ByteRange>,
}

pub async fn diff(
    meta: &MetaClient,
    from: &SnapshotName,
    to: &Moment,
    timeout: Duration,
    out: &Output,
) -> anyhow::Result<()> {
    let volume = &from.volume;
    if to.volume != *volume {
        let complaint =
            format!("{from} and {to} are of different volumes: only snapshots of one volume can be compared");
        return Err(Usage(complaint).into());
    }
    let what = DiffVolume { from: meta.snapshot(from).await?.version, to: version(meta, to).await? };
    let bar = out.spinner(format!("comparing {from} and {to}"));
    let (ranges, detached) = compare(meta, volume, &what, timeout, &shown_on(&bar)).await?;
    let differences = Differences { volume, from: &from.snapshot, to: to.snapshot.as_deref(), ranges };
    out.result(&differences, || {
        let line = |r: &ByteRange| format!("{} {}", r.offset, r.length);
        differences.ranges.iter().map(line).collect::<Vec<_>>().join("\n")
    })?;
    detached.map_err(Found::after_document)
}
