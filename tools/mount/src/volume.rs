//! Maps, mounts, grows and unmounts one volume, under a lock that all processes of the host respect.

use crate::command::MountCommand;
use crate::file_system::FileSystem;
use crate::limits::{GROW_CHECKS, GROW_PAUSE};
use crate::program::{Failure, Levee};
use crate::{format, partition, table};
use anyhow::{Context, Result, bail, ensure};
use levee_proto::api::{Scope, SnapshotName, VolumeUsage, is_valid_full_name};
use nix::libc::{EBUSY, O_EXCL};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::fs::{self, File};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const LOCKS: &str = "/run/levee-mount";

#[derive(Default)]
pub struct Options {
    /// `None` accepts what the volume has, and gives a blank one ext4.
    pub file_system: Option<FileSystem>,
    pub read_only: bool,
    /// As for `mount -o`.
    pub flags: Vec<String>,
}

pub struct Mounted {
    pub device: PathBuf,
    pub file_system: FileSystem,
    pub formatted: bool,
    /// Why the file system is smaller than its volume.
    pub not_grown: Option<String>,
}

/// An entry of `levee mapped`.
#[derive(Deserialize)]
pub struct Mapping {
    pub name: String,
    device: PathBuf,
    pub read_only: bool,
    /// Absent if the process has died.
    pub pid: Option<i32>,
    /// The process that takes over if that one dies.
    pub standby_pid: Option<i32>,
    #[serde(default)]
    pub recoverable: bool,
}

impl Mapping {
    /// Whether requests are served, or wait until they are.
    pub fn is_usable(&self) -> bool {
        self.pid.is_some() || self.recoverable
    }

    /// `name` includes the project.
    pub fn find(levee: &Levee, name: &str) -> Result<Option<Mapping>> {
        Ok(levee.run::<Vec<Mapping>>(&["mapped"])?.into_iter().find(|mapping| mapping.name == name))
    }

    fn carries(&self, mount: &table::Entry) -> bool {
        match self.device.metadata() {
            Ok(device) => device.rdev() == mount.device || partition::is_on(mount.device, device.rdev()),
            // A ublk device disappears with its process.
            Err(_) => {
                let rest = mount.source.strip_prefix(&*self.device.to_string_lossy());
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('p'))
            }
        }
    }

    fn is_claimed(&self) -> bool {
        is_claimed(&self.device)
    }
}

/// Whether the device or one of its partitions is mounted. Unlike the mount table, this includes containers.
fn is_claimed(device: &Path) -> bool {
    let claim = File::options().read(true).custom_flags(O_EXCL).open(device);
    claim.is_err_and(|error| error.raw_os_error() == Some(EBUSY))
}

/// From `levee volume show`.
#[derive(Deserialize)]
struct Shown {
    size: u64,
    restoring: Option<String>,
    usage: Option<VolumeUsage>,
    usage_unknown: Option<String>,
}

/// The name of the volume that is mounted at a path. Any other mount there is an error.
pub fn mounted_at(levee: &Levee, target: &Path) -> Result<Option<String>> {
    let Some(mount) = table::at(target)? else { return Ok(None) };
    let mapping = levee.run::<Vec<Mapping>>(&["mapped"])?.into_iter().find(|mapping| mapping.carries(&mount));
    Ok(Some(mapping.ok_or_else(|| occupied(&mount))?.name))
}

fn occupied(mount: &table::Entry) -> Failure {
    let table::Entry { source, target, file_system, .. } = mount;
    let access = if mount.read_only { "read-only" } else { "read-write" };
    Failure::new("exists", format!("{} has another mount: {source} ({file_system}, {access})", target.display()))
}

pub struct Volume<'a> {
    levee: &'a Levee,
    name: String,
    _lock: File,
}

impl<'a> Volume<'a> {
    /// Waits for other operations on this volume.
    pub fn lock(levee: &'a Levee, name: &str) -> Result<Volume<'a>> {
        let is_valid = is_valid_full_name(name) || SnapshotName::parse(name).is_some();
        ensure!(is_valid, Failure::new("invalid", format!("{name:?} is not the name of a volume")));
        ensure!(nix::unistd::geteuid().is_root(), "only root can mount volumes: use sudo");
        let name = Scope(levee.project.as_deref()).full_name(name);
        let cannot_write = || format!("cannot write to {LOCKS}");
        fs::DirBuilder::new().recursive(true).mode(0o700).create(LOCKS).with_context(cannot_write)?;
        loop {
            let lock = File::create(Path::new(LOCKS).join(&name)).with_context(cannot_write)?;
            lock.lock()?;
            // Each holder deletes the file when it is done.
            if lock.metadata()?.nlink() > 0 {
                return Ok(Volume { levee, name, _lock: lock });
            }
        }
    }

    /// `None` unless a live process serves it.
    pub fn device(&self) -> Result<Option<PathBuf>> {
        Ok(self.recovered()?.filter(|mapping| mapping.pid.is_some()).map(|mapping| mapping.device))
    }

    /// A `migratable` volume must be attached or migrating to the node already, and is never detached by its mapping.
    pub fn map(&self, read_only: bool, migratable: bool) -> Result<PathBuf> {
        Ok(self.mapped(read_only, migratable)?.device)
    }

    pub fn unmap(&self) -> Result<()> {
        let Some(mapping) = self.recovered()? else { return Ok(()) };
        ensure!(!mapping.is_claimed(), self.conflict("is still mounted, perhaps in a container: stop using it"));
        self.levee.run::<IgnoredAny>(&["unmap", &self.name]).map(drop)
    }

    pub fn mounts(&self) -> Result<Vec<table::Entry>> {
        let Some(mapping) = self.mapping()? else { return Ok(Vec::new()) };
        Ok(table::entries()?.into_iter().filter(|mount| mapping.carries(mount)).collect())
    }

    /// Formats a blank volume first. The first writable mount also checks and grows the file system.
    pub fn mount(&self, target: &Path, options: &Options) -> Result<Mounted> {
        self.mount_part(None, target, options)
    }

    /// The same, or a partition with this number, which is never formatted.
    pub fn mount_part(&self, partition: Option<u32>, target: &Path, options: &Options) -> Result<Mounted> {
        let target = &std::path::absolute(target)?;
        let was_mapped = self.mapping_for(target)?.is_some_and(|mapping| mapping.is_usable());
        if !was_mapped {
            table::unmount(target)?;
        }
        // Even a read-only mount has to replay the journal after a crash.
        let mounted = self.mount_device(&self.mapped(false, false)?, partition, target, options);
        if mounted.is_err() && !was_mapped {
            // The first error is the one to tell.
            let _ = self.unmap();
        }
        mounted
    }

    /// Lets the device, and a file system that is mounted writable, follow a resize of the volume. Returns the size.
    pub fn grow(&self) -> Result<u64> {
        let name = &self.name;
        let missing = || Failure::new("not-found", format!("volume '{name}' is not mapped on this host"));
        let device = self.device()?.ok_or_else(missing)?;
        let Shown { size, .. } = self.levee.run(&["volume", "show", name])?;
        for _ in 0..GROW_CHECKS {
            if format::size(&device)? >= size {
                if let Some(mount) = self.mounts()?.iter().find(|mount| !mount.read_only) {
                    let grown = file_system_of(mount)?.grow_mounted(&device, &mount.target);
                    grown
                        .with_context(|| format!("the file system of '{name}' grows only when it is mounted again"))?;
                }
                return Ok(size);
            }
            std::thread::sleep(GROW_PAUSE);
        }
        bail!(self.conflict("has grown, but its device has not: unmount it, and mount it again"))
    }

    /// Also unmaps the volume, unless it has other mounts. Returns whether it is unmapped.
    pub fn unmount(&self, target: &Path) -> Result<bool> {
        let Some(mapping) = self.mapping_for(target)? else { return Ok(true) };
        let target = &table::at(target)?.map_or(target.into(), |mount| mount.target);
        table::unmount(target)?;
        if mapping.is_claimed() {
            table::drop_copies(target)?;
        }
        if mapping.is_claimed() { Ok(false) } else { self.unmap().map(|()| true) }
    }

    pub fn unmount_all(&self) -> Result<()> {
        self.mounts()?.iter().rev().try_for_each(|mount| self.unmount(&mount.target).map(drop))?;
        self.unmap()
    }

    /// The mapping, with a new process if its device waits for one: using or unmounting it would hang.
    fn recovered(&self) -> Result<Option<Mapping>> {
        let waits = |mapping: &Option<Mapping>| mapping.as_ref().is_some_and(|it| it.pid.is_none() && it.recoverable);
        let before = self.mapping()?;
        if !waits(&before) {
            return Ok(before);
        }
        let (outcome, now) = (self.levee.run::<IgnoredAny>(&["map", "--restart", &self.name]), self.mapping()?);
        match outcome {
            Err(error) if waits(&now) => Err(error),
            // If the volume was lost meanwhile, the device has failed.
            _ => Ok(now),
        }
    }

    fn mapping(&self) -> Result<Option<Mapping>> {
        Mapping::find(self.levee, &self.name)
    }

    /// Fails if something else is mounted at the target.
    fn mapping_for(&self, target: &Path) -> Result<Option<Mapping>> {
        let mapping = self.recovered()?;
        if let Some(mount) = table::at(target)? {
            ensure!(mapping.as_ref().is_some_and(|mapping| mapping.carries(&mount)), occupied(&mount));
        }
        Ok(mapping)
    }

    fn mapped(&self, read_only: bool, migratable: bool) -> Result<Mapping> {
        let mut args = vec!["map", "--reuse", "--exclusive", &self.name];
        args.extend(read_only.then_some("--read-only"));
        args.extend(migratable.then_some("--migratable"));
        args.extend(self.levee.node.iter().flat_map(|node| ["--node", node]));
        self.levee.run(&args)
    }

    fn partition_device(&self, disk: &Path, number: u32) -> Result<PathBuf> {
        let all = partition::all(disk)?;
        ensure!(!all.is_empty(), self.conflict("has no partitions: leave out --partition"));
        let missing = || self.conflict(&format!("has no partition {number}, but {}", partition::listed(disk, &all)));
        all.iter().find(|partition| partition.number == number).ok_or_else(missing)?.device(disk)
    }

    /// `None`: the whole volume has no known content.
    fn file_system_on(&self, disk: &Path, device: &Path, partition: Option<u32>) -> Result<Option<FileSystem>> {
        let found = FileSystem::on(device);
        if let Some(number) = partition {
            let found = found.with_context(|| format!("cannot mount partition {number} of '{}'", self.name))?;
            ensure!(found.is_some(), self.conflict(&format!("has no known file system in partition {number}")));
            return Ok(found);
        }
        if !matches!(found, Ok(Some(_))) {
            let list = partition::listed(disk, &partition::all(disk)?);
            let choice = format!("has partitions; choose one with `levee mount --partition`: {list}");
            ensure!(list.is_empty(), self.conflict(&choice));
        }
        found.with_context(|| format!("cannot mount volume '{}'", self.name))
    }

    fn mount_device(
        &self,
        mapping: &Mapping,
        partition: Option<u32>,
        target: &Path,
        options: &Options,
    ) -> Result<Mounted> {
        let disk = &mapping.device;
        let device = partition.map_or(Ok(disk.clone()), |number| self.partition_device(disk, number))?;
        let read_only = options.read_only || mapping.read_only || options.flags.iter().any(|flag| flag == "ro");
        let is_wanted = |found| options.file_system.is_none_or(|wanted| wanted == found);
        if let Some(mount) = table::at(target)? {
            let file_system = file_system_of(&mount)?;
            let is_same = device.metadata()?.rdev() == mount.device;
            ensure!(is_same && mount.read_only == read_only && is_wanted(file_system), occupied(&mount));
            return Ok(Mounted { device, file_system, formatted: false, not_grown: None });
        }
        let found = self.file_system_on(disk, &device, partition)?;
        fs::create_dir_all(target).with_context(|| format!("cannot create the directory {}", target.display()))?;
        let file_system = found.or(options.file_system).unwrap_or_default();
        ensure!(is_wanted(file_system), self.conflict(&format!("has another file system: {}", file_system.name())));
        if found.is_none() {
            ensure!(!read_only, self.conflict("has no file system, and a read-only mount does not create one"));
            self.format(&device, file_system)?;
        }
        let norecovery = mapping.read_only;
        let mount = MountCommand { file_system, device: &device, target, flags: &options.flags, read_only, norecovery };
        let not_grown = match () {
            () if is_claimed(&device) => {
                mount.run_beside_others(&Path::new(LOCKS).join(format!(".{}", self.name))).map(|()| None)?
            }
            () if read_only || found.is_none() => mount.run().map(|()| None)?,
            () => mount.run_checked_and_grown()?,
        };
        Ok(Mounted { device, file_system, formatted: found.is_none(), not_grown })
    }

    fn format(&self, device: &Path, file_system: FileSystem) -> Result<()> {
        let is_blank = || {
            let shown: Shown = self.levee.run(&["volume", "show", "--measure", &self.name])?;
            let unknown = || format!("cannot tell whether it is blank: {}", shown.usage_unknown.unwrap_or_default());
            Ok(shown.usage.with_context(unknown)?.written == 0 && shown.restoring.is_none())
        };
        let formatted = format::if_blank(device, file_system, is_blank);
        ensure!(
            formatted.with_context(|| format!("cannot format volume '{}'", self.name))?,
            self.conflict("holds data but no file system or partitions: examine it after `levee map`")
        );
        Ok(())
    }

    fn conflict(&self, what: &str) -> Failure {
        Failure::new("conflict", format!("volume '{}' {what}", self.name))
    }
}

impl Drop for Volume<'_> {
    fn drop(&mut self) {
        let _ = fs::remove_file(Path::new(LOCKS).join(&self.name));
    }
}

fn file_system_of(mount: &table::Entry) -> Result<FileSystem> {
    mount.file_system.parse().map_err(anyhow::Error::msg)
}

/// Creates directories that keep the host's users away from the set-user-ID programs of containers.
pub fn create_private(dir: &Path) -> std::io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
}
