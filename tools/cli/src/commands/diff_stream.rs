//! `levee snapshot export-diff` and `import-diff`: a volume follows one in another cluster, without a repository
//! between them.

use super::gateway::at_gateway;
use super::temporary_attach::Borrow;
use super::transfer::is_fresh;
use super::{diff, snapshot};
use crate::cli::Place;
use crate::client::MetaClient;
use crate::errors::Usage;
use crate::output::{Output, measure_bytes};
use crate::signals::Signals;
use crate::transfer::stream::{self, Header};
use crate::transfer::{self, Job};
use anyhow::{Context, ensure};
use levee_backup::REGION;
use levee_proto::api::{ByteRange, CreateSnapshots, DiffVolume, JobKind, SnapshotName, VolumeInfo};
use levee_proto::units::show_size;
use serde_json::json;
use std::collections::BTreeSet;
use std::io::{BufWriter, IsTerminal, stdin, stdout};
use tokio::sync::mpsc::channel;

/// Regions that may wait to be written.
const QUEUE: usize = 8;

pub async fn export(
    meta: &MetaClient,
    names: &[SnapshotName],
    after: u64,
    place: &Place,
    out: &Output,
) -> anyhow::Result<()> {
    if stdout().is_terminal() {
        return Err(
            Usage("the stream cannot be written to a terminal: send it to a file, or to `import-diff`".into()).into()
        );
    }
    let (from, to) = if let [from, to] = names { (Some(from), to) } else { (None, &names[0]) };
    if from.is_some_and(|from| from.volume != to.volume) {
        return Err(Usage("both snapshots must be of the same volume".into()).into());
    }
    let newer = snapshot::complete(meta, to).await?;
    let parts = match from {
        None => None,
        Some(from) => {
            let older = snapshot::complete(meta, from).await?;
            ensure!(older.version < newer.version, "{from} is not older than {to}");
            let what = DiffVolume { from: older.version, to: Some(newer.version) };
            Some(compare(meta, from, &what, place, out).await?)
        }
    };
    let from = from.map(|from| from.snapshot.clone());
    let header = Header { size: newer.size, from, to: to.snapshot.clone(), after };
    let sent = send(meta, to, header, parts, place, out).await?;
    out.note(&format!("levee: {to} is sent: {}", show_size(sent)));
    Ok(())
}

/// What differs between a snapshot and something later.
async fn compare(
    meta: &MetaClient,
    from: &SnapshotName,
    what: &DiffVolume,
    place: &Place,
    out: &Output,
) -> anyhow::Result<Vec<ByteRange>> {
    let bar = out.spinner(format!("looking for what was written since {from}"));
    let ranges = async |gateway| diff::ranges(&gateway, &from.volume, what).await;
    let (ranges, detached) = at_gateway(meta, &from.volume, place.timeout, &bar, ranges).await?;
    detached.map(|()| ranges)
}

/// Takes away what lies before, or beyond the end; whether anything is left.
fn cut(part: &mut ByteRange, after: u64, size: u64) -> bool {
    let (start, end) = (part.offset.max(after), (part.offset + part.length).min(size));
    *part = ByteRange { offset: start, length: end.saturating_sub(start) };
    part.length > 0
}

/// Sends parts of a snapshot, or all that it holds; how much that was.
async fn send(
    meta: &MetaClient,
    name: &SnapshotName,
    header: Header,
    parts: Option<Vec<ByteRange>>,
    place: &Place,
    out: &Output,
) -> anyhow::Result<u64> {
    let mut signals = Signals::install()?;
    let title = format!("sending {name}");
    let job = Job::new(out.spinner(&title), title);
    let volume = name.to_string();
    let borrow = Borrow {
        meta,
        volume: &volume,
        kind: JobKind::Export,
        goes_on: false,
        node: place.node.as_deref(),
        timeout: place.timeout,
    };
    let inner = job.clone();
    let sent = borrow.run(&mut signals, &job, move |borrowed| {
        let everything = vec![ByteRange { offset: 0, length: header.size }];
        let mut parts = parts.or(borrowed.mapped).unwrap_or(everything);
        parts.retain_mut(|part| cut(part, header.after, header.size));
        let length = parts.iter().map(|part| part.length).sum();
        measure_bytes(&inner.bar, length);
        let of = |part: &ByteRange| part.offset / REGION..=(part.offset + part.length - 1) / REGION;
        let regions: BTreeSet<u64> = parts.iter().flat_map(of).collect();
        let (sender, changes) = channel(QUEUE);
        let writer =
            std::thread::spawn(move || stream::send(BufWriter::new(stdout().lock()), &header, regions, changes));
        let read = transfer::read_changes(&borrowed.socket, &parts, None, &sender, &inner);
        drop(sender);
        // Where writing has failed, reading has come to an early end.
        let written = writer.join().map_err(|_| anyhow::anyhow!("the stream could not be written"))?;
        read.and(written).map(|()| length)
    });
    let sent = sent.await;
    job.bar.finish_and_clear();
    sent.with_context(|| format!("{name} was not sent completely"))
}

pub async fn import(meta: &MetaClient, name: &str, place: &Place, out: &Output) -> anyhow::Result<()> {
    let header = tokio::task::spawn_blocking(|| stream::read_header(&mut stdin().lock())).await??;
    let volume = meta.volume(name).await?;
    prepare(meta, &volume, &header, place, out).await?;
    let mut signals = Signals::install()?;
    let title = format!("bringing {name} to {}", header.to);
    let job = Job::new(out.spinner(&title), title);
    let borrow = Borrow {
        meta,
        volume: name,
        kind: JobKind::Import,
        goes_on: false,
        node: place.node.as_deref(),
        timeout: place.timeout,
    };
    let (inner, to) = (job.clone(), header.to.clone());
    let received = borrow.run(&mut signals, &job, move |borrowed| {
        let (outcome, complete) = stream::receive(&mut stdin().lock(), &header, &borrowed.socket, &inner)?;
        outcome.with_context(|| format!("the stream is incomplete: continue with `export-diff --after {complete}`"))
    });
    let received = received.await;
    job.bar.finish_and_clear();
    received?;
    let taken = SnapshotName { volume: name.into(), snapshot: to };
    let request = CreateSnapshots { snapshots: vec![taken.clone()], ..Default::default() };
    let taken_now = snapshot::take(meta, &request, place.timeout).await?;
    out.result(&json!({ "snapshots": taken_now }), || format!("Volume {name} is up to date with {taken}."))
}

/// Sees to it that the volume is what the stream begins with.
async fn prepare(
    meta: &MetaClient,
    volume: &VolumeInfo,
    header: &Header,
    place: &Place,
    out: &Output,
) -> anyhow::Result<()> {
    let name = &volume.name;
    let (has, needs) = (show_size(volume.size), show_size(header.size));
    ensure!(volume.size == header.size, "volume '{name}' has {has}, and the stream needs {needs}: resize it first");
    let is_unfinished = volume.job.as_ref().is_some_and(|job| job.kind == JobKind::Import);
    if header.after > 0 {
        ensure!(is_unfinished, "volume '{name}' lacks the beginning: use `export-diff` without --after");
        return Ok(());
    }
    let Some(from) = &header.from else {
        // Where the stream brings nothing, whatever is there would stay.
        ensure!(
            is_fresh(volume),
            "volume '{name}' holds data already: the stream of a single snapshot needs a new volume"
        );
        return Ok(());
    };
    let from = SnapshotName { volume: name.clone(), snapshot: from.clone() };
    let base = snapshot::complete(meta, &from).await.context("the stream continues from it")?;
    if is_unfinished {
        // It may have been another stream.
        meta.rollback(&from).await?;
        return Ok(());
    }
    let what = DiffVolume { from: base.version, to: None };
    let changed = compare(meta, &from, &what, place, out).await?;
    ensure!(
        changed.is_empty(),
        "volume '{name}' was written since {from}: `levee snapshot rollback {from}` reverts it"
    );
    Ok(())
}
