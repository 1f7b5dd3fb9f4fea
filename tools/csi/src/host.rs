//! Stages volumes on this host, and publishes them to pods by bind mounts.
//!
//! Nothing is kept in memory, and every operation can be repeated. All of them block. The caller must not run two for
//! one volume at a time. Errors for which the specification has a code are a [`Status`].

use crate::capability::{Capability, Kind};
use crate::iscsi::Target;
use crate::limits::MAX_PODS;
use crate::record::{Attached, Record};
use crate::socket;
use crate::v1::{VolumeUsage, volume_usage::Unit};
use anyhow::{Context, Result, bail, ensure};
use levee_file::if_exists;
use levee_mount::{Levee, Mapping, Volume, run, table};
use levee_proto::api::{IscsiLogin, Scope};
use serde::de::IgnoredAny;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use tonic::Status;
use tracing::warn;

pub struct Host {
    pub endpoint: PathBuf,
    pub levee: Levee,
    /// Where the processes that serve devices are moved, so that they are not killed with the driver.
    pub cgroups: Vec<PathBuf>,
    pub socket_owner: u32,
    pub iscsi_portal: SocketAddr,
}

/// A volume on this host.
pub struct Local<'a> {
    host: &'a Host,
    name: String,
    /// Needed to stage or publish it in the mode iscsi.
    login: Option<IscsiLogin>,
}

impl Host {
    /// The id must have been checked.
    pub fn volume(&self, id: &str) -> Local<'_> {
        Local { host: self, name: Scope(self.levee.project.as_deref()).full_name(id), login: None }
    }

    /// Lets the volume's pod follow a restart of the storage daemon. A device does that by itself.
    pub fn reconnect(&self, record: &Record) -> Result<()> {
        if record.kind == Kind::Socket { socket::renew(&record.attached.socket, self.socket_owner) } else { Ok(()) }
    }

    /// Makes the device of an attachment that has ended fail, without writing what is cached. It takes no lock, because
    /// the holder may be waiting for that device.
    pub fn fence(&self, record: &Record) -> Result<()> {
        // In this order, the mapping cannot be that of a later attachment.
        if self.mapping(record)?.is_some_and(|mapping| mapping.is_usable()) && record.is_current()? {
            let option = format!("--fence={}", record.attached.tenure);
            self.levee.run::<IgnoredAny>(&["unmap", &option, &record.volume])?;
        }
        Ok(())
    }

    /// Gives waiting devices a process with this driver's token: their standby's may have expired.
    pub fn recover_devices(&self) -> Result<()> {
        let is_own = |record: &Record| record.driver == self.endpoint && record.kind != Kind::Socket;
        let staged: Vec<_> = Record::all().filter(is_own).map(|record| record.volume).collect();
        let mappings: Vec<Mapping> = if staged.is_empty() { Vec::new() } else { self.levee.run(&["mapped"])? };
        let mut outcome = Ok(());
        for mapping in mappings.into_iter().filter(|mapping| mapping.recoverable && staged.contains(&mapping.name)) {
            outcome = outcome.and(self.recover(mapping));
        }
        outcome
    }

    /// A live process is moved too: it may have come up here after the command that started it had given up.
    fn recover(&self, mut mapping: Mapping) -> Result<()> {
        if mapping.pid.is_none() {
            Volume::lock(&self.levee, &mapping.name)?.device()?;
            mapping = Mapping::find(&self.levee, &mapping.name)?.unwrap_or(mapping);
        }
        let mut pids = mapping.pid.into_iter().chain(mapping.standby_pid).filter(|pid| *pid > 0);
        pids.try_for_each(|pid| self.move_to_cgroups(pid))
    }

    fn mapping(&self, record: &Record) -> Result<Option<Mapping>> {
        Mapping::find(&self.levee, &record.volume)
    }

    pub fn create_cgroups(&self) -> Result<()> {
        for cgroup in self.cgroups.iter().filter(|cgroup| !is_cgroup(cgroup)) {
            let shown = cgroup.display();
            ensure!(cgroup.parent().is_some_and(is_cgroup), "{shown} is not within a cgroup: check --map-cgroup");
            fs::create_dir(cgroup).with_context(|| format!("cannot create the cgroup {shown}"))?;
        }
        Ok(())
    }

    fn move_to_cgroups(&self, pid: i32) -> Result<()> {
        // The service manager may have removed an empty one.
        self.create_cgroups()?;
        self.cgroups.iter().try_for_each(|cgroup| {
            let moved = fs::write(cgroup.join("cgroup.procs"), pid.to_string());
            moved.with_context(|| format!("cannot move process {pid} to {}", cgroup.display()))
        })
    }
}

fn is_cgroup(directory: &Path) -> bool {
    directory.join("cgroup.procs").exists()
}

impl Local<'_> {
    pub fn with_login(self, login: IscsiLogin) -> Self {
        Local { login: Some(login), ..self }
    }

    pub fn stage(&self, staging: &Path, wanted: &Capability, attached: Attached) -> Result<()> {
        if let Some(mut record) = Record::load(&self.name)? {
            let is_same = record.staging == staging && record.kind == wanted.kind;
            ensure!(is_same, Status::already_exists(self.says("is staged in another way at", &record.staging)));
            self.adopt(&mut record, attached)?;
            // A block device that is published read-only stays so.
            let read_only = record.targets.values().next().copied().unwrap_or(wanted.options.read_only);
            return self.prepare(&record, wanted, read_only).map(drop);
        }
        self.check_vacant(staging)?;
        let (volume, driver) = (self.name.clone(), self.host.endpoint.clone());
        let record =
            Record { volume, driver, kind: wanted.kind, staging: staging.into(), attached, targets: [].into() };
        record.save()?;
        // The first error is the one to tell.
        self.prepare(&record, wanted, wanted.options.read_only).map(drop).inspect_err(|_| _ = self.unstage(staging))
    }

    pub fn unstage(&self, staging: &Path) -> Result<()> {
        let Some(record) = self.staged_at(staging)? else { return Ok(()) };
        self.check_unpublished(&record, "must first be unpublished from")?;
        self.release(&record)?;
        Record::remove(&self.name)
    }

    pub fn publish(
        &self,
        staging: &Path,
        target: &Path,
        wanted: &Capability,
        read_only: bool,
        attached: Attached,
    ) -> Result<()> {
        let unstaged = || Status::failed_precondition(self.says("is not staged for this use at", staging));
        let mut record = self.staged_at(staging)?.ok_or_else(unstaged)?;
        let read_only = read_only || wanted.options.read_only;
        if let Some(published) = record.targets.get(target) {
            let is_same = *published == read_only && record.kind == wanted.kind;
            ensure!(is_same, Status::already_exists(self.says("is published in another way at", target)));
        } else {
            ensure!(record.kind == wanted.kind, unstaged());
            self.check_vacant(target)?;
            if !wanted.is_shared {
                self.check_unpublished(&record, "is for a single pod, and is published at")?;
            }
        }
        self.adopt(&mut record, attached)?;
        let source = self.prepare(&record, wanted, read_only)?;
        record.targets.insert(target.into(), read_only);
        record.save()?;
        // A pod can connect to a socket on a read-only mount, but cannot fill the daemon's directory.
        bind(&source, target, read_only || record.kind == Kind::Socket)
    }

    pub fn unpublish(&self, target: &Path) -> Result<()> {
        if let Some(mut record) = Record::load(&self.name)? {
            if record.targets.remove(target).is_some() {
                table::unmount(target)?;
            }
            record.save()?;
        }
        if table::at(target)?.is_some() {
            // It belongs to another volume.
            return Ok(());
        }
        let removed = match if_exists(target.symlink_metadata())? {
            Some(found) if found.is_dir() => fs::remove_dir(target),
            Some(found) if found.is_file() && found.len() == 0 => fs::remove_file(target),
            _ => Ok(()),
        };
        removed.with_context(|| format!("cannot remove {}", target.display()))
    }

    /// Lets the device and the file system follow the volume's size. A guest is told by the storage daemon.
    pub fn grow(&self, path: &Path, staging: &Path, size: u64) -> Result<()> {
        // For a block claim, the kubelet may name a path that it has not created yet.
        let kind = if self.staged_at(staging)?.is_some_and(|it| it.kind == Kind::Block) {
            Kind::Block
        } else {
            self.kind_at(path)?
        };
        if let Some(target) = Record::load(&self.name)?.and_then(|record| record.attached.iscsi_target) {
            return Target::named(&target)?.grow(size);
        }
        if kind == Kind::Socket { Ok(()) } else { self.lock()?.grow().map(drop) }
    }

    /// `None` unless it is used as a file system.
    pub fn usage(&self, path: &Path) -> Result<Option<Vec<VolumeUsage>>> {
        if self.kind_at(path)? != Kind::FileSystem {
            return Ok(None);
        }
        let found = nix::sys::statvfs::statvfs(path).with_context(|| self.says("cannot be measured at", path))?;
        let usage = |unit: Unit, size: u64, counts: [u64; 3]| {
            let [total, free, available] = counts.map(|count| count.saturating_mul(size).cast_signed());
            VolumeUsage { unit: unit.into(), total, used: total.saturating_sub(free), available }
        };
        Ok(Some(vec![
            usage(Unit::Bytes, found.fragment_size(), [found.blocks(), found.blocks_free(), found.blocks_available()]),
            usage(Unit::Inodes, 1, [found.files(), found.files_free(), found.files_available()]),
        ]))
    }

    /// After a new attachment, nothing of the old one may be used: another node may have written in between.
    fn adopt(&self, record: &mut Record, attached: Attached) -> Result<()> {
        if !record.attached.recorded().lasts_until(attached.recorded()) {
            self.host.fence(record)?;
            self.check_unpublished(record, "was detached while it was in use: delete the pod that uses")?;
            self.release(record)?;
        }
        record.attached = attached;
        record.save()
    }

    fn release(&self, record: &Record) -> Result<()> {
        if record.kind == Kind::Socket {
            return socket::unshare(&record.attached.socket);
        }
        if let Some(target) = &record.attached.iscsi_target {
            return Target::named(target)?.log_out();
        }
        let volume = self.lock()?;
        if record.kind == Kind::FileSystem && self.host.mapping(record)?.is_some() {
            volume.unmount(&record.staging)?;
        }
        table::unmount(&record.staging)?;
        volume.unmap()
    }

    /// Returns the source of the pods' bind mounts, after setting up what it lacks.
    fn prepare(&self, record: &Record, wanted: &Capability, read_only: bool) -> Result<PathBuf> {
        if record.kind == Kind::Socket {
            ensure!(!read_only, Status::failed_precondition("the mode vhost-user cannot be used read-only"));
            return socket::share(&record.attached.socket, self.host.socket_owner);
        }
        if let Some(login) = &self.login {
            ensure!(!read_only, Status::failed_precondition("the mode iscsi cannot be used read-only"));
            return self.session_device(record, login);
        }
        let volume = self.lock()?;
        let is_served = volume.device()?.is_some();
        match self.host.mapping(record)?.filter(|_| is_served) {
            None => {
                self.check_unpublished(record, "has lost its device: delete the pod that uses")?;
                table::unmount(&record.staging)?;
                table::drop_copies(&record.staging)?;
            }
            // A read-only mount does not keep anybody from writing to a device on it.
            Some(mapping) if record.kind == Kind::Block && mapping.read_only != read_only => {
                self.check_unpublished(record, "cannot be both a read-only and a writable device, and is in use at")?;
                volume.unmap()?;
            }
            Some(_) => {}
        }
        let source = match record.kind {
            Kind::Block => volume.map(read_only, wanted.is_multi_node)?,
            _ => {
                if let Some(why) = volume.mount(&record.staging, &wanted.options)?.not_grown {
                    warn!("the file system of '{}' keeps its old size: {why}", self.name);
                }
                record.staging.clone()
            }
        };
        let mapping = self.host.mapping(record)?.filter(|mapping| mapping.pid.is_some());
        let Mapping { pid, standby_pid, .. } = mapping.with_context(|| self.says("has lost its device at", &source))?;
        pid.into_iter().chain(standby_pid).try_for_each(|pid| self.host.move_to_cgroups(pid))?;
        Ok(source)
    }

    /// A new session has a new device, so one that pods use is never replaced.
    fn session_device(&self, record: &Record, login: &IscsiLogin) -> Result<PathBuf> {
        let target = Target::named(&login.target)?;
        if let Some(device) = target.device() {
            return Ok(device);
        }
        self.check_unpublished(record, "has lost its iSCSI session: restore the portal, or delete the pod that uses")?;
        target.log_in(self.host.iscsi_portal, login)
    }

    fn lock(&self) -> Result<Volume<'_>> {
        Volume::lock(&self.host.levee, &self.name)
    }

    fn staged_at(&self, staging: &Path) -> Result<Option<Record>> {
        Ok(Record::load(&self.name)?.filter(|record| record.staging == staging))
    }

    fn kind_at(&self, path: &Path) -> Result<Kind> {
        match Record::load(&self.name)? {
            Some(record) if record.staging == path || record.targets.contains_key(path) => Ok(record.kind),
            Some(record) if path.is_absolute() && leads_to(path, &record) => Ok(record.kind),
            _ => bail!(Status::not_found(self.says("is neither staged nor published at", path))),
        }
    }

    fn check_vacant(&self, path: &Path) -> Result<()> {
        ensure!(table::at(path)?.is_none(), Status::already_exists(self.says("would hide another mount at", path)));
        Ok(())
    }

    fn check_unpublished(&self, record: &Record, problem: &str) -> Result<()> {
        let Some(target) = record.targets.keys().next() else { return Ok(()) };
        bail!(Status::failed_precondition(self.says(problem, target)))
    }

    fn says(&self, what: &str, path: &Path) -> String {
        format!("volume '{}' {what} {}", self.name, path.display())
    }
}

/// Whether a path that the driver has not created leads to the volume. The kubelet makes its own links and bind mounts
/// of a device, and keeps them in a directory for each volume.
fn leads_to(path: &Path, record: &Record) -> bool {
    let identity = |path: &Path| {
        let found = path.metadata().ok()?;
        match record.kind {
            Kind::Block => found.file_type().is_block_device().then(|| found.rdev()),
            Kind::FileSystem => Some(found.dev()),
            Kind::Socket => None,
        }
    };
    let own = record.targets.keys().find_map(|target| identity(target));
    let entries = fs::read_dir(path).into_iter().flatten().flatten().filter(|_| record.kind == Kind::Block);
    own.is_some() && (identity(path) == own || entries.take(MAX_PODS).any(|entry| identity(&entry.path()) == own))
}

fn bind(source: &Path, target: &Path, read_only: bool) -> Result<()> {
    if table::at(target)?.is_none() {
        let created = match source.is_dir() {
            true => fs::create_dir_all(target),
            false => File::options().create(true).append(true).open(target).map(drop),
        };
        created.with_context(|| format!("cannot create {}", target.display()))?;
        run(Command::new("mount").arg("--bind").arg(source).arg(target))?;
    }
    if read_only {
        // As a step of its own, this keeps flags such as nosuid.
        run(Command::new("mount").arg("-oremount,bind,ro").arg(target))?;
    }
    Ok(())
}
