//! The state of a mapped volume, as its record and the kernel show it.

use super::record::{self, Record};
use anyhow::{Context, Result};
use levee_api_client::wait_for;
use levee_export::device::{Backend, Device};
use levee_host::limits::HOLD_PATIENCE;
use serde::Serialize;
use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

#[derive(Serialize)]
pub struct Mapping {
    pub name: String,
    pub path: String,
    pub device: String,
    /// Absent if the record is unreadable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backend: Option<Backend>,
    pub read_only: bool,
    /// Absent if the process has died.
    pub pid: Option<i32>,
    /// The process that takes over if that one dies.
    #[serde(skip_serializing_if = "Option::is_none")]
    standby_pid: Option<u32>,
    /// Without a process, its requests wait instead of failing.
    pub recoverable: bool,
    /// Why the record is unreadable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl Mapping {
    pub fn new(name: &str, record: &Record, pid: Option<i32>) -> Mapping {
        let (path, device, session) = (record::link(name), &record.device, record.recoverable());
        Mapping {
            name: name.into(),
            path,
            device: device.path(),
            backend: Some(device.backend),
            read_only: record.read_only,
            pid,
            standby_pid: pid.and(session).and_then(|session| session.standby),
            recoverable: session.is_some(),
            error: None,
        }
    }

    /// What the link and the kernel show. The volume must stay listed, or integrations would detach it while in use.
    pub fn unreadable(name: &str, error: &anyhow::Error) -> Mapping {
        let path = record::link(name);
        let device = fs::read_link(&path).unwrap_or_default().display().to_string();
        let flag = fs::read_to_string(device.replace("/dev/", "/sys/block/") + "/ro");
        let (read_only, pid) = (flag.is_ok_and(|flag| flag.trim() == "1"), record::process(name));
        let (name, error) = (name.into(), Some(format!("{error:#}")));
        Mapping { name, path, device, backend: None, read_only, pid, standby_pid: None, recoverable: false, error }
    }

    pub fn find(name: &str) -> Result<Option<Mapping>> {
        let Some(record) = record::read(name)? else { return Ok(None) };
        // The successor of a dead process holds the lock before it has replaced the record.
        let server = record.session.as_ref().map_or(record.device.owner, |session| session.process);
        let pid = record::process(name).filter(|pid| *pid == 0 || pid.cast_unsigned() == server);
        Ok(Some(Mapping::new(name, &record, pid)))
    }
}

/// Waits a moment, because udev opens a device after every writer.
pub async fn wait_unused(name: &str, device: &Device) -> Result<()> {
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
