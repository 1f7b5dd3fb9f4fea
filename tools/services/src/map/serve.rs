//! The process that serves a device: a new one, or that of a process that has died.

use super::mapping::{Mapping, wait_unused};
use super::options::Options;
use super::record::{self, Claim, Record, Session};
use super::resume;
use super::standby::{self, Standby};
use crate::limits::MAP_FLUSH_TIME;
use anyhow::{Result, anyhow, bail, ensure};
use levee_api_client::{MetaClient, share_a_server};
use levee_export::Disk;
use levee_export::device::{Backend, Device, become_io_flusher};
use levee_export::nbd::Peers;
use levee_host::follow::Migrated;
use levee_host::hold::{Held, borrow, hold};
use levee_host::ownership::Ownership;
use levee_host::service::{ClusterConfig, notify_ready};
use levee_host::session::VolumeSession;
use levee_host::signals::Signals;
use levee_proto::api::SnapshotName;
use std::cell::{Cell, RefCell};
use std::ffi::OsString;
use std::rc::Rc;
use tracing::{info, warn};

struct Server<'a> {
    name: &'a str,
    args: &'a Options,
    cluster: Vec<String>,
    meta: MetaClient,
    /// The follower also writes to the record.
    claim: Rc<RefCell<Claim>>,
    standby: Standby,
    signals: Signals,
}

/// The standby repeats every attempt that fails, so one that is not needed has to succeed.
pub fn is_needed(args: &Options, config: &dyn ClusterConfig) -> Result<bool> {
    let name = &record::prepare_for(&args.volume, config)?;
    Ok(standby::parent().is_none()
        || record::process(name).is_none() && record::read(name)?.is_some_and(|it| it.recoverable().is_some()))
}

/// The configuration must not depend on the current directory. `peer_arguments` give the standby the same `peers`.
pub async fn serve(
    meta: MetaClient,
    args: &Options,
    config: &dyn ClusterConfig,
    (peers, peer_arguments): (Option<Peers>, Vec<OsString>),
    ready: impl FnOnce(&Mapping) -> Result<()>,
) -> Result<()> {
    let (name, cluster) = (&record::prepare_for(&args.volume, config)?, config.urls()?);
    let standby = Standby::new(name, &args.volume, peer_arguments, config.program(None)?);
    let signals = Signals::install()?;
    // This process must not keep a file system busy.
    std::env::set_current_dir("/")?;
    become_io_flusher();
    let claim = Rc::new(RefCell::new(Claim::take(name)?));
    let mut server = Server { name, args, cluster, meta, claim, standby, signals };
    let (held, session, backend) = match server.resume().await? {
        Some((held, session)) => (held, session, None),
        None => server.hold().await.map(|(held, session, backend)| (held, session, Some(backend)))?,
    };
    server.run(held, session, backend, peers.as_ref(), ready).await
}

/// Whether the command may continue a mapping whose process has died.
pub fn continues(record: &Record, name: &str, args: &Options, cluster: &[String]) -> bool {
    let is_alike = |session: &Session| {
        record.read_only == (args.read_only || SnapshotName::parse(name).is_some())
            && args.backend.is_none_or(|backend| backend == record.device.backend)
            && session.exclusive >= args.exclusive
    };
    record.recoverable().is_some_and(|session| args.restart || is_alike(session))
        && share_a_server(&record.cluster, cluster)
}

impl Server<'_> {
    /// `None` if there is no device to continue.
    async fn resume(&mut self) -> Result<Option<(Held, Session)>> {
        let (name, args) = (self.name, self.args);
        let waiting = self.claim.borrow().record.clone().filter(|record| continues(record, name, args, &self.cluster));
        let Some((record, session)) = waiting.and_then(|record| Some((record.clone(), record.session?))) else {
            ensure!(!args.restart, "'{name}' has no device of this cluster that waits for a process");
            return Ok(None);
        };
        let standby = self.standby.start()?;
        self.claim.borrow_mut().update(|session| session.standby = Some(standby))?;
        let held = tokio::select! {
            held = resume::reconnect(&self.meta, &args.volume, &record, &session) => held,
            () = self.signals.next() => bail!("the device was not served again: writes that waited for it are lost"),
        };
        if held.is_none() {
            self.claim.borrow_mut().fail_device()?;
            ensure!(
                !args.restart,
                "volume '{name}' was taken from this host, so its requests fail: see `levee events`"
            );
        }
        Ok(held.map(|held| (held, session)))
    }

    async fn hold(&mut self) -> Result<(Held, Session, Backend)> {
        let (Options { volume: name, read_only, exclusive, migratable, place, .. }, meta) = (self.args, &self.meta);
        let backend = Backend::choose(self.args.backend)?;
        let dead = self.claim.borrow().record.clone();
        if let Some(dead) = &dead {
            let waits = dead.recoverable().is_some();
            ensure!(!waits, "'{0}' is mapped with other options, and waits: run `levee map --restart {0}`", self.name);
            wait_unused(self.name, &dead.device).await?;
        }
        tokio::select! {
            up = place.wait_until_up(meta, Some(name)) => up?,
            () = self.signals.next() => bail!("'{}' was not mapped: the wait for the cluster was cancelled", self.name),
        }
        let full_name = meta.full_name(name).await?;
        meta.pin_project().await?;
        let is_migrating = *exclusive && !migratable && meta.volume(name).await?.migration.is_some();
        ensure!(!is_migrating, "volume '{name}' is in use, and is migrating: see `levee volume show {name}`");
        let mut held = match migratable {
            true => borrow(meta, name, *read_only, place).await?,
            false => hold(meta, name, *read_only, place).await?,
        };
        let inherited = dead.filter(|dead| dead.cluster == self.cluster).and_then(|dead| dead.attachment);
        if !held.follower.session.is_owned() {
            held.follower.session.ownership = Ownership::lasting(inherited);
        }
        let VolumeSession { volume, tenure, .. } = &held.follower.session;
        let session = Session {
            process: std::process::id(),
            standby: None,
            full_name,
            volume_id: volume.id.0,
            tenure: tenure.id,
            seizures: tenure.seizures,
            node: volume.attachment.as_ref().map_or(0, |user| user.node.0),
            socket: held.socket.clone(),
            front_end: held.follower.front_end().map(|own| (own.id, own.seen)),
            exclusive: *exclusive,
            migratable: *migratable,
        };
        Ok((held, session, backend))
    }

    /// Creates a device with `backend`, or else continues that of the record.
    async fn run(
        mut self,
        Held { mut disk, mut follower, .. }: Held,
        session: Session,
        backend: Option<Backend>,
        peers: Option<&Peers>,
        ready: impl FnOnce(&Mapping) -> Result<()>,
    ) -> Result<()> {
        if session.exclusive {
            follower.make_exclusive();
        }
        let (claim, acquired) = (self.claim.clone(), follower.session.clone());
        follower.on_reroute =
            Box::new(move |own| claim.borrow_mut().update(|it| it.front_end = own.map(|own| (own.id, own.seen))));
        let device = match backend {
            Some(backend) => self.create(backend, &disk, acquired.ownership.lasting_tenure(), session.clone()),
            // After a failure the device goes on waiting, and so does the attachment.
            None => Ok(self.recover(&disk, follower.front_end().map(|own| (own.id, own.seen)))?),
        };
        let (has_migrated, stale) = (Cell::new(false), disk.clone());
        let follow = async {
            let lost = follower.run(&self.meta, peers).await;
            if session.exclusive && !session.migratable || !lost.is::<Migrated>() {
                return lost;
            }
            // The device stays until it is unmapped, which is the last step of a migration.
            has_migrated.set(true);
            stale.close().await;
            std::future::pending().await
        };
        let served = async {
            let record = self.claim.borrow().record.clone();
            let (device, record) = (device?, record.ok_or_else(|| anyhow!("the device has no record"))?);
            ready(&Mapping::new(self.name, &record, Some(std::process::id().cast_signed())))?;
            notify_ready()?;
            serve_until_end(&mut disk, &device, &mut self.signals, &has_migrated).await
        };
        let (served, is_lost) = tokio::select! {
            served = served => (served, false),
            lost = follow => (Err(lost), true),
        };
        // From here on requests fail, so that removing the device cannot wait for an unreachable daemon.
        disk.close().await;
        if is_lost && session.exclusive {
            return self.claim.borrow_mut().fail_device().and(served);
        }
        // The record goes last: if this process is killed, `levee unmap` finds the attachment in it.
        let released = acquired.release(&self.meta).await;
        served.and(self.claim.borrow_mut().clear()).and(released)
    }

    fn create(&mut self, backend: Backend, disk: &Disk, attachment: Option<u64>, session: Session) -> Result<Device> {
        let mut claim = self.claim.borrow_mut();
        claim.remove_device()?;
        let standby = (backend != Backend::Loop).then(|| self.standby.start()).transpose()?;
        let device = Device::create(backend, disk, record::file(self.name, "disk"))?;
        let (read_only, cluster) = (disk.is_read_only(), self.cluster.clone());
        let session = Some(Session { standby, ..session });
        claim.publish(Record { device: device.clone(), read_only, attachment, cluster, session })?;
        Ok(device)
    }

    fn recover(&mut self, disk: &Disk, front_end: Option<(u64, u64)>) -> Result<Device> {
        let mut claim = self.claim.borrow_mut();
        let device = claim.record.as_ref().expect("a device is resumed from its record").device.clone();
        // The next process must know the front end as soon as that may have written.
        claim.update(|session| session.front_end = front_end)?;
        device.recover(disk)?;
        claim.update(|session| session.process = std::process::id())?;
        info!("{} continues with process {}", device.path(), std::process::id());
        if device.size().is_some_and(|size| size < disk.size()) {
            grow(&device, disk.size());
        }
        Ok(device)
    }
}

/// Lets the device follow the volume's size, until the disk fails or a signal arrives.
async fn serve_until_end(
    disk: &mut Disk,
    device: &Device,
    signals: &mut Signals,
    has_migrated: &Cell<bool>,
) -> Result<()> {
    let follow_size = async {
        while let Some(size) = disk.grown().await {
            grow(device, size);
        }
    };
    tokio::select! {
        () = follow_size => {
            ensure!(has_migrated.get(), "{} has failed: map its volume again", device.path());
            signals.next().await;
            Ok(())
        }
        () = signals.next() => flush(&device.path()).await.or_else(|e| has_migrated.get().then_some(()).ok_or(e)),
    }
}

fn grow(device: &Device, size: u64) {
    if let Err(error) = device.grow(size) {
        warn!("{} keeps its old size until it is mapped again: {error:#}", device.path());
    }
}

/// Writes what the page cache holds. Another process does it, because this one must not open its own device.
async fn flush(device: &str) -> Result<()> {
    let sync = tokio::process::Command::new("sync").arg(device).output();
    let is_flushed = matches!(tokio::time::timeout(MAP_FLUSH_TIME, sync).await, Ok(Ok(done)) if done.status.success());
    ensure!(is_flushed, "{device} was removed without a flush: writes that were only in the page cache are lost");
    Ok(())
}
