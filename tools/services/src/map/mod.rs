//! `levee map`, `unmap` and `mapped`: volumes as block devices of this host, each served by a process of its own.

mod mapping;
mod options;
mod record;
mod resume;
mod serve;
mod standby;

use crate::limits::{CLAIM_ATTEMPTS, MAP_TIME, STANDBY_TIME};
use anyhow::{Context, Result, bail, ensure};
use levee_api_client::{share_a_server, wait_for};
use levee_host::service::ClusterConfig;
use levee_host::session::release_tenure;
use levee_host::tenure::Recorded;
use levee_host::{log, snapshot_mount};
use levee_proto::api::SnapshotName;
use mapping::wait_unused;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use record::{Claim, Record};
use serde::de::IgnoredAny;
use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom};
use std::process::Child;

pub use mapping::Mapping;
pub use options::Options;
pub use serve::{is_needed, serve};

/// `start` runs [`serve`] in a process of its own, whose errors go to the given file.
pub async fn map(
    args: &Options,
    config: &dyn ClusterConfig,
    start: impl FnOnce(File) -> io::Result<Child>,
) -> Result<Mapping> {
    let name = &record::prepare_for(&args.volume, config)?;
    let (record, urls) = (record::read(name)?, config.urls()?);
    let is_continued = record.as_ref().is_some_and(|record| serve::continues(record, name, args, &urls));
    let mut live = Mapping::find(name)?.filter(|mapping| mapping.pid.is_some());
    if args.restart {
        ensure!(record.is_some(), "'{name}' is not mapped on this host: see `levee mapped`");
        ensure!(
            is_continued,
            "the process of '{name}' cannot be replaced: that needs a working ublk or NBD device of this \
             cluster, mapped by 0.3.0 or later"
        );
    } else if let Some(mapping) = live.take_if(|_| args.reuse) {
        let is_same = record.as_ref().is_some_and(|record| share_a_server(&record.cluster, &urls));
        ensure!(is_same, "'{name}' is mapped from another cluster: see `levee mapped`");
        let read_only = args.read_only || SnapshotName::parse(name).is_some();
        ensure!(mapping.read_only == read_only, "'{name}' is mapped with other access: see `levee mapped`");
        return Ok(mapping);
    } else {
        let is_free = record::process(name).is_none() || is_continued && live.is_none();
        ensure!(is_free, "'{name}' is mapped already: see `levee mapped`");
    }
    // The common mistakes keep their kind and exit status if they are found in this process. Nor is a process stopped
    // while its successor could not work.
    let meta = config.connect()?;
    match record.and_then(|record| record.session).filter(|_| is_continued) {
        None => {
            // Also here, so that cancelling the command ends the wait.
            args.place.wait_until_up(&meta, Some(&args.volume)).await?;
            meta.volume(&args.volume).await?;
        }
        Some(session) => {
            let is_ours = resume::if_still_ours(&meta, &args.volume, &session).await?.is_some();
            ensure!(is_ours || live.is_none(), "'{name}' was detached since it was mapped: unmap it, and map it again");
            if live.is_some() {
                stop_process(name, Signal::SIGKILL).await?;
            }
            if let Some(mapping) = wait_for_standby(name).await? {
                return Ok(mapping);
            }
            // It may have a token that has expired.
            drop(stop_and_claim(name, Signal::SIGKILL).await?);
        }
    }
    start_process(name, args, is_continued, start).await
}

async fn wait_for_standby(name: &str) -> Result<Option<Mapping>> {
    let served = wait_for(STANDBY_TIME, async || {
        let mapping = Mapping::find(name)?.filter(|mapping| mapping.pid.is_some());
        let is_coming = record::process(name).is_some() || standby::find(name).is_some();
        anyhow::Ok((mapping.is_some() || !is_coming).then_some(mapping))
    });
    Ok(served.await?.flatten())
}

/// Whether its device has no process, and so may hold writes back.
fn is_waiting(name: &str) -> Result<bool> {
    Ok(Mapping::find(name)?.is_some_and(|mapping| mapping.recoverable && mapping.pid.is_none()))
}

async fn start_process(
    name: &str,
    args: &Options,
    is_continued: bool,
    start: impl FnOnce(File) -> io::Result<Child>,
) -> Result<Mapping> {
    // Another command may have started a process a moment ago, which then shares this log.
    let log = File::options().append(true).create(true).open(record::file(name, "log"));
    let log = log.context("cannot create a log file")?;
    if record::process(name).is_none() {
        log.set_len(0).context("cannot empty the log file")?;
    }
    let mut child = start(log).context("cannot start a process")?;
    let mapping = wait_for(args.place.timeout.saturating_add(MAP_TIME), async || {
        let is_awaited = |pid: i32| is_continued || pid == child.id().cast_signed();
        if let Some(mapping) = Mapping::find(name)?.filter(|mapping| mapping.pid.is_some_and(is_awaited)) {
            return Ok(Some(mapping));
        }
        // A standby may have come first.
        if let Some(status) = child.try_wait()?.filter(|_| !is_continued || record::process(name).is_none()) {
            let complaint = last_logged(name, 0);
            if record::process(name).is_none() {
                remove_log(name);
            }
            bail!(complaint.unwrap_or_else(|| format!("the process for '{name}' ended with {status}")));
        }
        Ok(None)
    });
    mapping.await?.with_context(|| format!("'{name}' is not mapped yet: `levee unmap {name}` cancels"))
}

/// Whether a process of this host serves the volume of this cluster.
pub fn is_served(name: &str, config: &dyn ClusterConfig) -> Result<bool> {
    let urls = config.urls()?;
    Ok(record::process(name).is_some() && record::read(name)?.is_some_and(|it| share_a_server(&it.cluster, &urls)))
}

async fn stop_process(name: &str, signal: Signal) -> Result<()> {
    let Some(pid) = record::process(name) else { return Ok(()) };
    ensure!(pid > 0, "'{name}' was mapped outside of this container: unmap it there");
    match kill(Pid::from_raw(pid), signal) {
        Ok(()) | Err(Errno::ESRCH) => {}
        Err(error) => return Err(error).with_context(|| format!("cannot stop process {pid}")),
    }
    let ended = wait_for(MAP_TIME, async || anyhow::Ok(has_ended(name, pid).then_some(()))).await?;
    ended.with_context(|| format!("process {pid} is still unmapping '{name}': check `levee mapped` later"))
}

/// Stops the standby and the process, and any process that was just about to take the device.
async fn stop_and_claim(name: &str, signal: Signal) -> Result<Claim> {
    let mut attempts = 1..CLAIM_ATTEMPTS;
    loop {
        if let Some(standby) = standby::find(name) {
            // It may just have ended.
            let _ = kill(standby, Signal::SIGKILL);
        }
        stop_process(name, signal).await?;
        match Claim::take(name) {
            Err(_) if attempts.next().is_some() => {}
            claim => return claim,
        }
    }
}

/// Makes the device fail without writing what is cached. Records of 0.2.0 do not name their attachment.
pub async fn fence(volume: &str, tenure: u64, config: &dyn ClusterConfig) -> Result<String> {
    let name = &record::prepare_for(volume, config)?;
    let is_fenced = |own| Recorded(own).lasts_until(Recorded(tenure));
    let is_meant = |record: Record| record.session.is_none_or(|session| session.tenure.is_some_and(is_fenced));
    if record::read(name)?.is_some_and(is_meant) {
        stop_and_claim(name, Signal::SIGKILL).await?.fail_device()?;
    }
    Ok(name.clone())
}

/// Returns the name under which the volume was mapped.
pub async fn unmap(volume: &str, force: bool, config: &dyn ClusterConfig) -> Result<String> {
    let name = &record::prepare_for(volume, config)?;
    if is_waiting(name)? && wait_for_standby(name).await?.is_none() && is_waiting(name)? && !force {
        let restarted = config.program(None)?.run::<IgnoredAny>(&["map", "--restart", volume]);
        if is_waiting(name)? {
            restarted.with_context(|| format!("'{name}' has no process, and only --force gives up its writes"))?;
        }
    }
    match record::read(name)? {
        Some(record) if !force => wait_unused(name, &record.device).await?,
        None if record::process(name).is_none() => return unmap_clone(name, config).await.map(|()| name.clone()),
        _ => {}
    }
    let logged = record::file(name, "log").metadata().map_or(0, |log| log.len());
    let lost = is_waiting(name)?.then(|| "it had no process: writes that were only in the page cache are lost".into());
    let mut claim = stop_and_claim(name, Signal::SIGTERM).await?;
    let complaint = lost.or(last_logged(name, logged));
    remove_log(name);
    let released = release_recorded(name, claim.record.as_ref(), volume, config).await;
    claim.clear().and(released)?;
    match complaint {
        Some(complaint) => bail!("'{name}' is unmapped, but {complaint}"),
        None => Ok(name.clone()),
    }
}

/// After `levee mount` and a plain `umount`, a snapshot is still mapped by way of its clone.
async fn unmap_clone(name: &str, config: &dyn ClusterConfig) -> Result<()> {
    let missing = || format!("'{name}' is not mapped on this host: see `levee mapped`");
    let has_clones = record::names()?.iter().any(|mapped| snapshot_mount::may_be_clone(mapped));
    ensure!(has_clones && SnapshotName::parse(name).is_some(), missing());
    let (meta, levee) = (config.connect()?, config.program(None)?);
    let snapshot = SnapshotName::parse(&meta.full_name(name).await?).with_context(missing)?;
    ensure!(snapshot_mount::release(&meta, &levee, &snapshot, |clone| clone.unmap()).await?, missing());
    Ok(())
}

/// Ends the attachment that a dead process has left.
async fn release_recorded(name: &str, record: Option<&Record>, volume: &str, config: &dyn ClusterConfig) -> Result<()> {
    let Some(Record { attachment: Some(tenure), cluster, .. }) = record else { return Ok(()) };
    let is_same = config.urls()? == *cluster;
    ensure!(is_same, "'{name}' is unmapped, but stays attached: detach it with --cluster {}", cluster.join(","));
    release_tenure(&config.connect()?, volume, *tenure).await
}

/// A killed process loses its program before its lock.
fn has_ended(name: &str, pid: i32) -> bool {
    !is_running(pid) && record::process(name) != Some(pid)
}

/// A zombie has no program any more.
fn is_running(pid: i32) -> bool {
    fs::read_link(format!("/proc/{pid}/exe")).is_ok()
}

fn remove_log(name: &str) {
    // A process in the foreground has none.
    let _ = fs::remove_file(record::file(name, "log"));
}

/// The last message of the log after its first `skip` bytes.
fn last_logged(name: &str, skip: u64) -> Option<String> {
    let mut file = File::open(record::file(name, "log")).ok()?;
    let start = skip.max(file.metadata().ok()?.len().saturating_sub(levee_file::MAX_TEXT));
    file.seek(SeekFrom::Start(start)).ok()?;
    Some(log::message_of(levee_file::text_from(file).ok()?.lines().last()?).into())
}

pub fn mapped() -> Result<Vec<Mapping>> {
    record::prepare()?;
    let find = |name: &String| Mapping::find(name).unwrap_or_else(|error| Some(Mapping::unreadable(name, &error)));
    Ok(record::names()?.iter().filter_map(find).collect())
}
