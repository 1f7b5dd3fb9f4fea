//! `levee snapshot export-diff` and `import-diff`: a volume follows one in another cluster, without a repository
//! between them.

use super::room;
use crate::cli::Place;
use crate::errors::Usage;
use crate::output::{Output, shown_on};
use anyhow::{Context, ensure};
use levee_api_client::MetaClient;
use levee_backup::{BLOCK, REGION};
use levee_host::job::Marked;
use levee_host::leftovers::detach_abandoned;
use levee_host::progress::Update;
use levee_host::signals::Signals;
use levee_host::temporary_attach::Borrow;
use levee_host::transfer;
use levee_host::transfer::stream::{self, Header};
use levee_host::{diff, snapshots};
use levee_proto::Version;
use levee_proto::api::{
    ByteRange, CreateSnapshots, DiffVolume, JobKind, ProblemKind, ResizeVolume, SnapshotInfo, SnapshotName,
    StreamProgress, VolumeInfo, volume_uuid,
};
use levee_proto::units::show_size;
use serde_json::json;
use std::collections::BTreeSet;
use std::io::{BufWriter, IsTerminal, stdin, stdout};
use tokio::sync::{mpsc::channel, oneshot};
use uuid::Uuid;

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
    // Records hold whole blocks.
    let after = after - after % BLOCK as u64;
    let header = describe(meta, from, to, after).await?;
    let (newer, size) = (snapshots::complete(meta, to).await?, header.size);
    ensure!(after <= size, "--after is beyond the end of {to}, which has {size} bytes");
    let parts = match from {
        None => None,
        Some(from) => {
            let older = snapshots::complete(meta, from).await?;
            ensure!(older.version < newer.version, "{from} is not older than {to}");
            let what = DiffVolume { from: older.version, to: Some(newer.version) };
            Some(compare(meta, from, &what, place, out).await?)
        }
    };
    let (sent, writer) = send(meta, to, header.clone(), parts, place, out).await?;
    // Everything above finds the snapshots by name.
    ensure!(describe(meta, from, to, after).await? == header, "a snapshot was replaced while {to} was being sent");
    let mut signals = Signals::install()?;
    tokio::select! {
        written = writer => written?.with_context(|| format!("{to} was not sent completely"))?,
        () = signals.next() => anyhow::bail!("interrupted"),
    }
    stream::end(stdout().lock(), size)?;
    out.note(&format!("levee: {to} is sent: {}", show_size(sent)));
    Ok(())
}

async fn describe(
    meta: &MetaClient,
    from: Option<&SnapshotName>,
    to: &SnapshotName,
    after: u64,
) -> anyhow::Result<Header> {
    let newer = snapshots::complete(meta, to).await?;
    let older = match from {
        Some(from) => Some(snapshots::complete(meta, from).await?),
        None => None,
    };
    let (cluster, volume) = (meta.cluster().await?.cluster, meta.volume(&to.volume).await?.id);
    Ok(Header {
        size: newer.size,
        from: from.map(|from| from.snapshot.clone()),
        to: to.snapshot.clone(),
        after,
        volume_uuid: Some(volume_uuid(cluster, volume)),
        from_uuid: older.as_ref().and_then(|older| older.uuid),
        to_uuid: newer.uuid,
        from_content: older.and_then(|older| older.content),
        to_content: newer.content,
        data: None,
    })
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
    let (ranges, detached) = diff::compare(meta, &from.volume, what, place.timeout, &shown_on(&bar)).await?;
    detached.map(|()| ranges)
}

/// Takes away what lies before, or beyond the end; whether anything is left.
fn cut(part: &mut ByteRange, after: u64, size: u64) -> bool {
    let (start, end) = (part.offset.max(after), (part.offset + part.length).min(size));
    *part = ByteRange { offset: start, length: end.saturating_sub(start) };
    part.length > 0
}

/// The bytes that are in both lists, each of which is in order.
fn overlap(parts: &[ByteRange], mapped: &[ByteRange]) -> u64 {
    let end = |range: &ByteRange| range.offset + range.length;
    let of = |part: &ByteRange| -> u64 {
        let later = &mapped[mapped.partition_point(|range| end(range) <= part.offset)..];
        let within = later.iter().take_while(|range| range.offset < end(part));
        within.map(|range| end(range).min(end(part)) - range.offset.max(part.offset)).sum()
    };
    parts.iter().map(of).sum()
}

/// Reads parts of a snapshot, or all that it holds. Returns how much that was, and the result of writing it. The
/// attachment must not wait for a slow receiver: without a connection, other commands take it for abandoned.
async fn send(
    meta: &MetaClient,
    name: &SnapshotName,
    header: Header,
    parts: Option<Vec<ByteRange>>,
    place: &Place,
    out: &Output,
) -> anyhow::Result<(u64, oneshot::Receiver<anyhow::Result<()>>)> {
    let mut signals = Signals::install()?;
    let job = out.job(format!("sending {name}"));
    let volume = name.to_string();
    let borrow = Borrow::new(meta, &volume, JobKind::Export, place.into());
    let inner = job.clone();
    let sent = borrow.run(&mut signals, &job, move |borrowed| {
        let everything = vec![ByteRange { offset: 0, length: header.size }];
        let mapped = borrowed.mapped.unwrap_or(everything);
        let mut parts = parts.unwrap_or_else(|| mapped.clone());
        parts.retain_mut(|part| cut(part, header.after, header.size));
        let header = Header { data: Some(overlap(&parts, &mapped)), ..header };
        let length = parts.iter().map(|part| part.length).sum();
        inner.begin(length);
        let of = |part: &ByteRange| part.offset / REGION..=(part.offset + part.length - 1) / REGION;
        let regions: BTreeSet<u64> = parts.iter().flat_map(of).collect();
        let (sender, changes) = channel(QUEUE);
        let (done, writer) = oneshot::channel();
        std::thread::spawn(move || {
            drop(done.send(stream::send(BufWriter::new(stdout().lock()), &header, regions, changes)));
        });
        // If writing fails, this ends early without an error.
        transfer::read_changes(&borrowed.socket, &parts, None, &sender, &inner).map(|()| (length, writer))
    });
    let sent = sent.await;
    job.progress.report(Update::Done);
    sent.with_context(|| format!("{name} was not sent completely"))
}

pub async fn import(
    meta: &MetaClient,
    name: &str,
    trust_base: bool,
    place: &Place,
    out: &Output,
) -> anyhow::Result<()> {
    let header = tokio::task::spawn_blocking(|| stream::read_header(&mut stdin().lock())).await??;
    let volume = meta.volume(name).await?;
    let write = room::adding(&volume, header.data.unwrap_or(BLOCK as u64));
    // A stream that starts over frees or overwrites an unknown amount. It pauses if the rest does not fit.
    let starts_over = volume.unfinished_import().is_some() && header.after == 0;
    let (volume, base) = prepare(meta, volume, &header, trust_base, place, out).await?;
    if !starts_over {
        meta.check_bulk_write(&write).await.with_context(|| format!("volume '{name}' is unchanged"))?;
    }
    let mut signals = Signals::install()?;
    let job = out.job(format!("bringing {name} to {}", header.to));
    let borrow = Borrow { base, needs_map: false, ..Borrow::to_overwrite(meta, &volume, place.into()) };
    let taken = SnapshotName { volume: name.into(), snapshot: header.to.clone() };
    let (inner, content) = (job.clone(), header.to_content.or(header.to_uuid).unwrap_or_default());
    let (is_resumed, is_identified) = (header.after > 0, header.to_uuid.is_some());
    let progress = StreamProgress { id: header.id(), complete: header.after };
    let received = borrow.run_stream(Some(progress), &mut signals, &job, move |borrowed| {
        stream::receive(&mut stdin().lock(), &header, &borrowed.socket, &inner)
    });
    let received = received.await;
    job.progress.report(Update::Done);
    received?;
    if is_resumed && !is_identified {
        out.note(
            "levee: warning: the stream is of an older release, so it is not certain that the same one was resumed",
        );
    }
    let request = CreateSnapshots { snapshots: vec![taken.clone()], content: Some(content), ..Default::default() };
    let taken_now = snapshots::take(meta, &request, place.timeout).await?;
    out.result(&json!({ "snapshots": taken_now }), || format!("Volume {name} is up to date with {taken}."))
}

/// Ensures that the volume is what the stream begins with, and returns it with the version that it then equals.
async fn prepare(
    meta: &MetaClient,
    volume: VolumeInfo,
    header: &Header,
    trust_base: bool,
    place: &Place,
    out: &Output,
) -> anyhow::Result<(VolumeInfo, Option<Version>)> {
    let name = &volume.name;
    let (has, needs) = (show_size(volume.size), show_size(header.size));
    ensure!(volume.size == header.size, "volume '{name}' has {has}, and the stream needs {needs}: resize it first");
    let is_unfinished = volume.unfinished_import().is_some();
    if header.after > 0 {
        ensure!(is_unfinished, "volume '{name}' lacks the beginning: use `export-diff` without --after");
        // The meta servers check that it is the same stream.
        return check_name_is_free(meta, name, header).await.map(|()| (volume, None));
    }
    let Some(from) = &header.from else {
        // Where the stream brings nothing, whatever is there would stay.
        ensure!(
            volume.is_fresh() || resumes_at_zero(&volume, header),
            "volume '{name}' holds data already: the stream of a single snapshot needs a new volume"
        );
        return check_name_is_free(meta, name, header).await.map(|()| (volume, None));
    };
    let from = SnapshotName { volume: name.clone(), snapshot: from.clone() };
    let base = snapshots::complete(meta, &from).await.context("the stream continues from it")?;
    if !trust_base {
        check_base(&from, &base, header, out)?;
    }
    if is_unfinished {
        check_name_is_free(meta, name, header).await?;
        // It may have been another stream.
        return Ok((start_over(meta, &volume, &from).await?, Some(base.version)));
    }
    let what = DiffVolume { from: base.version, to: None };
    let changed = compare(meta, &from, &what, place, out).await?;
    ensure!(
        changed.is_empty(),
        "volume '{name}' was written since {from}: `levee snapshot rollback {from}` reverts it"
    );
    check_name_is_free(meta, name, header).await.map(|()| (volume, Some(base.version)))
}

/// Whether an import of this very stream has ended before it recorded any progress. All that it wrote is written again.
fn resumes_at_zero(volume: &VolumeInfo, header: &Header) -> bool {
    let recorded = volume.job.as_ref().and_then(|job| job.stream.as_ref());
    header.to_uuid.is_some() && recorded.is_some_and(|stream| stream.complete == 0 && stream.id == header.id())
}

/// Refuses a base that has only the name in common with the stream's.
fn check_base(name: &SnapshotName, base: &SnapshotInfo, header: &Header, out: &Output) -> anyhow::Result<()> {
    match identities(base.content, base.uuid, header) {
        Some((has, needs)) => ensure!(
            has == needs,
            "{name} is not the snapshot that the stream continues from (its content is {has}, not {needs}): send a \
             whole snapshot to a new volume, or use --trust-base if you know that both hold the same data"
        ),
        None => out.note(&format!(
            "levee: warning: {name} is matched by name only, because it or the stream comes from an older release"
        )),
    }
    Ok(())
}

/// What the base holds and what the stream needs, if both are known. A snapshot of an older release records no content.
/// It is known if copies have inherited its own UUID; otherwise it may be a copy itself.
fn identities(content: Option<Uuid>, uuid: Option<Uuid>, header: &Header) -> Option<(Uuid, Uuid)> {
    let needs = header.from_content.or(header.from_uuid)?;
    Some((content.or(uuid.filter(|uuid| *uuid == needs))?, needs))
}

/// The snapshot is taken last, when the volume has been overwritten already.
async fn check_name_is_free(meta: &MetaClient, volume: &str, header: &Header) -> anyhow::Result<()> {
    let name = SnapshotName { volume: volume.into(), snapshot: header.to.clone() };
    match meta.snapshot(&name).await {
        Ok(_) => anyhow::bail!("there is a snapshot {name} already: rename or delete it, then import again"),
        Err(error) if error.is(ProblemKind::NotFound) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Discards what an interrupted import has written, and keeps the volume's size.
async fn start_over(meta: &MetaClient, volume: &VolumeInfo, base: &SnapshotName) -> anyhow::Result<VolumeInfo> {
    // Refused while that import goes on. The rollback ends this job; if it fails, the import can still be resumed.
    let recorded = volume.job.as_ref().and_then(|job| job.stream.clone());
    Marked::begin_stream(meta, volume, JobKind::Import, recorded).await?;
    detach_abandoned(meta, volume).await?;
    if meta.rollback(base).await?.size != volume.size {
        meta.resize(&volume.name, &ResizeVolume { size: volume.size, allow_shrink: true }).await?;
    }
    // An import that has begun since the rollback must not count as one that was checked.
    Ok(VolumeInfo { job: None, ..meta.volume(&volume.name).await? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discarded_parts_do_not_count_as_data() {
        let (parts, mapped) =
            ([0..10, 20..30, 40..50].map(ByteRange::from), [5..22, 24..26, 60..70].map(ByteRange::from));
        assert_eq!([overlap(&parts, &mapped), overlap(&parts, &[]), overlap(&parts, &parts)], [9, 0, 30]);
    }

    #[test]
    fn snapshots_without_recorded_content_are_compared_by_uuid() {
        let [original, copy, other] = [1, 2, 3].map(|number| Some(Uuid::from_u128(number)));
        let matches = |content, uuid, from_uuid, from_content| {
            let header = Header { from_uuid, from_content, ..Header::default() };
            identities(content, uuid, &header).map(|(has, needs)| has == needs)
        };
        // From an original without content to its copy, and back.
        assert_eq!(matches(original, copy, original, None), Some(true));
        assert_eq!(matches(original, copy, other, None), Some(false));
        assert_eq!(matches(None, original, copy, original), Some(true));
        // The copy or the stream is of 0.2.0.
        assert_eq!(matches(None, copy, original, original), None);
        assert_eq!(matches(original, copy, None, None), None);
    }
}
