//! `levee map`, `unmap` and `mapped`: volumes as block devices of this host, each served by a process of its own.

mod record;

use crate::cli::{Global, Map, Unmap};
use crate::client::{MetaClient, wait_for};
use crate::cluster::{self, Target};
use crate::commands::follow::Migrated;
use crate::commands::hold::{Held, hold, notify_ready, release};
use crate::limits::{HOLD_PATIENCE, MAP_FLUSH_TIME, MAP_TIME};
use crate::local;
use crate::login::profile::share_a_server;
use crate::output::{Output, word};
use crate::signals::Signals;
use anyhow::{Context, Result, bail, ensure};
use levee_export::Disk;
use levee_export::device::{Backend, Device, become_io_flusher};
use levee_proto::api::{Scope, SnapshotName};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use record::{Claim, Record};
use serde::Serialize;
use std::cell::Cell;
use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

#[derive(Serialize)]
struct Mapping {
    name: String,
    path: String,
    device: String,
    /// Absent if the record is unreadable.
    #[serde(skip_serializing_if = "Option::is_none")]
    backend: Option<Backend>,
    read_only: bool,
    /// Absent if the process has died.
    pid: Option<i32>,
    /// Why the record is unreadable.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl Mapping {
    fn new(name: &str, Record { device, read_only, .. }: &Record, pid: Option<i32>) -> Mapping {
        let (path, backend) = (record::link(name), Some(device.backend));
        Mapping { name: name.into(), path, device: device.path(), backend, read_only: *read_only, pid, error: None }
    }

    /// What the link and the kernel show. The volume must stay listed, or integrations would detach it while in use.
    fn unreadable(name: &str, error: &anyhow::Error) -> Mapping {
        let path = record::link(name);
        let device = fs::read_link(&path).unwrap_or_default().display().to_string();
        let flag = fs::read_to_string(device.replace("/dev/", "/sys/block/") + "/ro");
        let (read_only, pid) = (flag.is_ok_and(|flag| flag.trim() == "1"), record::process(name));
        Mapping { name: name.into(), path, device, backend: None, read_only, pid, error: Some(format!("{error:#}")) }
    }

    fn find(name: &str) -> Result<Option<Mapping>> {
        let Some(record) = record::read(name)? else { return Ok(None) };
        // The successor of a dead process holds the lock before it has replaced the record.
        let pid = record::process(name).filter(|pid| *pid == 0 || pid.cast_unsigned() == record.device.owner);
        Ok(Some(Mapping::new(name, &record, pid)))
    }

    fn announce(&self, out: &Output) -> Result<()> {
        let way = if self.read_only { ", read-only" } else { "" };
        out.result(self, || format!("{} is mapped at {} ({}{way}).", self.name, self.path, self.device))
    }
}

pub async fn map(args: &Map, global: &Global, out: &Output) -> Result<()> {
    record::prepare()?;
    let name = &Scope(global.project.as_deref()).full_name(&args.volume);
    if args.foreground {
        return serve(name, args, global, out).await;
    }
    if let Some(mapping) = Mapping::find(name)?.filter(|mapping| args.reuse && mapping.pid.is_some()) {
        let urls = Target::find(global)?.urls;
        let is_same = record::read(name)?.is_some_and(|record| share_a_server(&record.cluster, &urls));
        ensure!(is_same, "'{name}' is mapped from another cluster: see `levee mapped`");
        let read_only = args.read_only || SnapshotName::parse(name).is_some();
        ensure!(mapping.read_only == read_only, "'{name}' is mapped with other access: see `levee mapped`");
        return mapping.announce(out);
    }
    ensure!(record::process(name).is_none(), "'{name}' is mapped already: see `levee mapped`");
    // The common mistakes keep their kind and exit status if they are found in this process.
    cluster::connect(global)?.volume(&args.volume).await?;
    let log = File::create(record::file(name, "log")).context("cannot create a log file")?;
    let mut child = local::rerun_detached(Map::FOREGROUND, log).context("cannot start a process")?;
    let mapping = wait_for(args.place.timeout.saturating_add(MAP_TIME), async || {
        if let Some(status) = child.try_wait()? {
            bail!(take_complaint(name, 0).unwrap_or_else(|| format!("the process for '{name}' ended with {status}")));
        }
        Ok(Mapping::find(name)?.filter(|mapping| mapping.pid == Some(child.id().cast_signed())))
    });
    mapping.await?.with_context(|| format!("'{name}' is not mapped yet: `levee unmap {name}` cancels"))?.announce(out)
}

async fn serve(name: &str, args: &Map, global: &Global, out: &Output) -> Result<()> {
    let (meta, cluster) = (cluster::connect(global)?, Target::find(global)?.urls);
    let backend = Backend::choose(args.backend.map(|driver| driver.backend()))?;
    let peers = args.peers.load()?;
    let mut signals = Signals::install()?;
    // This process must not keep a file system busy.
    std::env::set_current_dir("/")?;
    become_io_flusher();
    let mut claim = Claim::take(name)?;
    if let Some(dead) = &claim.record {
        wait_unused(name, &dead.device).await?;
    }
    let inherited = claim.record.as_ref().filter(|dead| dead.cluster == cluster).and_then(|dead| dead.attachment);
    let Held { mut disk, follower, attachment } = hold_as_asked(&meta, args).await?;
    let attachment = attachment.or(inherited);
    let (has_migrated, stale) = (Cell::new(false), disk.clone());
    let follow = async {
        let lost = follower.run(&meta, peers.as_ref()).await;
        if args.exclusive || !lost.is::<Migrated>() {
            return lost;
        }
        // The device stays until it is unmapped, which is the last step of a migration.
        has_migrated.set(true);
        stale.close().await;
        std::future::pending().await
    };
    let served = async {
        claim.remove_device()?;
        let device = Device::create(backend, &disk, record::file(name, "disk"))?;
        let record = Record { device: device.clone(), read_only: disk.is_read_only(), attachment, cluster };
        let mapping = Mapping::new(name, &record, Some(Pid::this().as_raw()));
        claim.publish(record)?;
        mapping.announce(out)?;
        notify_ready()?;
        tokio::select! {
            () = follow_size(&mut disk, &device) => {
                ensure!(has_migrated.get(), "the device of '{name}' has failed: map it again");
                signals.next().await;
                Ok(())
            }
            () = signals.next() => flush(&device.path()).await.or_else(|e| has_migrated.get().then_some(()).ok_or(e)),
        }
    };
    let served = tokio::select! {
        served = served => served,
        // Its device stays, like that of a dead process, so that its mounts can be recognized.
        lost = follow => if args.exclusive { disk.close().await; return Err(lost) } else { Err(lost) },
    };
    // From here on requests fail, so that removing the device cannot wait for an unreachable daemon.
    disk.close().await;
    // The record goes last: if this process is killed, `levee unmap` finds the attachment in it.
    let released = release(&meta, &args.volume, attachment).await;
    served.and(claim.clear()).and(released)
}

async fn hold_as_asked(meta: &MetaClient, args: &Map) -> Result<Held> {
    let name = &args.volume;
    let is_migrating = args.exclusive && meta.volume(name).await?.migration.is_some();
    ensure!(!is_migrating, "volume '{name}' is in use, and is migrating: see `levee volume show {name}`");
    let mut held = hold(meta, name, args.read_only, &args.place).await?;
    if args.exclusive {
        held.follower.make_exclusive();
    }
    Ok(held)
}

/// Returns when the disk has failed.
async fn follow_size(disk: &mut Disk, device: &Device) {
    while let Some(size) = disk.grown().await {
        if let Err(error) = device.grow(size) {
            eprintln!("levee: {} keeps its old size until it is mapped again: {error:#}", device.path());
        }
    }
}

/// Writes what the page cache holds. Another process does it, because this one must not open its own device.
async fn flush(device: &str) -> Result<()> {
    let sync = tokio::process::Command::new("sync").arg(device).output();
    let is_flushed = matches!(tokio::time::timeout(MAP_FLUSH_TIME, sync).await, Ok(Ok(done)) if done.status.success());
    ensure!(is_flushed, "{device} was removed without a flush: writes that were only in the page cache are lost");
    Ok(())
}

pub async fn unmap(args: &Unmap, global: &Global, out: &Output) -> Result<()> {
    record::prepare()?;
    let name = &Scope(global.project.as_deref()).full_name(&args.volume);
    match record::read(name)? {
        Some(record) if !args.force => wait_unused(name, &record.device).await?,
        None if record::process(name).is_none() => bail!("'{name}' is not mapped on this host: see `levee mapped`"),
        _ => {}
    }
    let logged = record::file(name, "log").metadata().map_or(0, |log| log.len() as usize);
    if let Some(pid) = record::process(name) {
        ensure!(pid > 0, "'{name}' was mapped outside of this container: unmap it there");
        kill(Pid::from_raw(pid), Signal::SIGTERM).with_context(|| format!("cannot stop process {pid}"))?;
        let ended = wait_for(MAP_TIME, async || anyhow::Ok(has_ended(name, pid).then_some(()))).await?;
        ended.with_context(|| format!("process {pid} is still unmapping '{name}': check `levee mapped` later"))?;
    }
    let complaint = take_complaint(name, logged);
    let mut claim = Claim::take(name)?;
    let released = release_recorded(name, claim.record.as_ref(), args, global).await;
    claim.clear().and(released)?;
    match complaint {
        Some(complaint) => bail!("'{name}' is unmapped, but {complaint}"),
        None => out.result(&serde_json::json!({ "name": name }), || format!("{name} is unmapped.")),
    }
}

/// Ends the attachment that a dead process has left.
async fn release_recorded(name: &str, record: Option<&Record>, args: &Unmap, global: &Global) -> Result<()> {
    let Some(Record { attachment: attachment @ Some(_), cluster, .. }) = record else { return Ok(()) };
    let is_same = Target::find(global)?.urls == *cluster;
    ensure!(is_same, "'{name}' is unmapped, but stays attached: detach it with --cluster {}", cluster.join(","));
    release(&cluster::connect(global)?, &args.volume, *attachment).await
}

/// A zombie has no program any more, and counts as ended. A killed process loses its program before its lock.
fn has_ended(name: &str, pid: i32) -> bool {
    fs::read_link(format!("/proc/{pid}/exe")).is_err() && record::process(name) != Some(pid)
}

/// Deletes the log of a process that has ended, and returns its last line after the first `skip` bytes.
fn take_complaint(name: &str, skip: usize) -> Option<String> {
    let path = record::file(name, "log");
    let log = fs::read_to_string(&path).ok()?;
    let _ = fs::remove_file(path);
    Some(log.get(skip..)?.lines().last()?.trim_start_matches("levee: ").into())
}

/// Waits a moment, because udev opens a device after every writer.
async fn wait_unused(name: &str, device: &Device) -> Result<()> {
    let path = device.path();
    let unused = wait_for(HOLD_PATIENCE, async || anyhow::Ok((!is_used(Path::new(&path))).then_some(()))).await?;
    unused.with_context(|| format!("{path} is mounted or open: stop using it, or run `levee unmap --force {name}`"))
}

fn is_used(device: &Path) -> bool {
    let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let partition = format!("{}p", device.display());
    let descriptors = entries(Path::new("/proc")).flat_map(|process| entries(&process.join("fd")));
    let mut open = descriptors.filter_map(|descriptor| descriptor.read_link().ok());
    // File systems and the device mapper have no descriptor, but an exclusive claim.
    let claim = || File::options().read(true).custom_flags(libc::O_EXCL).open(device);
    open.any(|file| file == device || file.to_string_lossy().starts_with(&partition))
        || claim().is_err_and(|error| error.raw_os_error() == Some(libc::EBUSY))
}

pub fn mapped(out: &Output) -> Result<()> {
    record::prepare()?;
    let find = |name: &String| Mapping::find(name).unwrap_or_else(|error| Some(Mapping::unreadable(name, &error)));
    let mappings: Vec<_> = record::names()?.iter().filter_map(find).collect();
    // Only a warning: integrations run this command for every volume, and stop if it fails.
    for error in mappings.iter().filter_map(|mapping| mapping.error.as_ref()) {
        out.note(&format!("warning: {error}"));
    }
    let row = |mapping: &Mapping| {
        let access = if mapping.read_only { "read-only" } else { "read-write" };
        let process = mapping.pid.map_or("dead".into(), |pid| pid.to_string());
        let backend = mapping.backend.as_ref().map_or("unknown".into(), word);
        vec![mapping.name.clone(), mapping.device.clone(), backend, access.into(), process]
    };
    out.result(&mappings, || out.table(&["NAME", "DEVICE", "BACKEND", "ACCESS", "PROCESS"], mappings.iter().map(row)))
}
