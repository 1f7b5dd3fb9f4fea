//! What this host knows about its mapped volumes: a record, a log and a link for each.
//!
//! The serving process holds a POSIX lock on the record. So the kernel tells whether that process lives, and its id.
//! Closing any descriptor of the file would release the lock: its holder must not open the record a second time.

use anyhow::{Context, Result, ensure};
use levee_export::device::Device;
use levee_file::if_exists;
use levee_host::service::ClusterConfig;
use levee_proto::api::Scope;
use nix::fcntl::{FcntlArg, fcntl};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Not below `/run/levee`, which the storage daemon can write to.
const RECORDS: &str = "/run/levee-map";
const LINKS: &str = "/dev/levee";
const FORMAT: u32 = 1;
const WHOLE_FILE: libc::flock = libc::flock { l_type: libc::F_WRLCK as _, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };

#[derive(Clone, Serialize, Deserialize)]
pub struct Record {
    pub device: Device,
    pub read_only: bool,
    /// The attachment that ends with the mapping, and the meta servers that know it by this number.
    pub attachment: Option<u64>,
    pub cluster: Vec<String>,
    /// Absent in the records of 0.2.0, and once the device has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<Session>,
}

/// What a new process needs to continue a mapping, and to prove that nobody else has used the volume meanwhile.
#[derive(Clone, Serialize, Deserialize)]
pub struct Session {
    /// The process that has served the device last, and its standby.
    pub process: u32,
    pub standby: Option<u32>,
    /// With the project, even if only the token has named that.
    pub full_name: String,
    pub volume_id: u64,
    pub tenure: Option<u64>,
    pub seizures: Option<u32>,
    /// The node on this host, and its socket for the volume.
    pub node: u32,
    pub socket: String,
    /// The id of the last front end, and the last writer that it has seen.
    pub front_end: Option<(u64, u64)>,
    pub exclusive: bool,
    pub migratable: bool,
}

impl Record {
    /// The session of a device whose requests wait for a new process when theirs dies.
    pub fn recoverable(&self) -> Option<&Session> {
        self.session.as_ref().filter(|_| self.device.is_recoverable() && self.device.exists())
    }
}

/// Checks the privilege that everything here needs, and creates the directories.
pub fn prepare() -> Result<()> {
    ensure!(nix::unistd::geteuid().is_root(), "only root can manage block devices: use sudo");
    [(RECORDS, 0o700), (LINKS, 0o755)].into_iter().try_for_each(|(dir, mode)| {
        fs::DirBuilder::new().recursive(true).mode(mode).create(dir).with_context(|| format!("cannot create {dir}"))
    })
}

/// The same, and returns the name under which the volume is mapped.
pub fn prepare_for(volume: &str, config: &dyn ClusterConfig) -> Result<String> {
    prepare()?;
    Ok(Scope(config.project()).full_name(volume))
}

pub fn file(name: &str, extension: &str) -> PathBuf {
    Path::new(RECORDS).join(format!("{name}.{extension}"))
}

pub fn link(name: &str) -> String {
    format!("{LINKS}/{name}")
}

pub fn names() -> Result<Vec<String>> {
    let files = fs::read_dir(RECORDS).with_context(|| format!("cannot read {RECORDS}"))?.flatten();
    let mut names: Vec<_> =
        files.filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(".json")?.to_string())).collect();
    names.sort();
    Ok(names)
}

/// `None` until the device exists.
pub fn read(name: &str) -> Result<Option<Record>> {
    let path = file(name, "json");
    match File::open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        file => read_from(&path, &file.with_context(|| format!("cannot read {}", path.display()))?),
    }
}

fn read_from(path: &Path, file: &File) -> Result<Option<Record>> {
    let mut bytes = vec![];
    file.take(levee_file::MAX_TEXT)
        .read_to_end(&mut bytes)
        .with_context(|| format!("cannot read {}", path.display()))?;
    decode(path, &bytes)
}

/// The file is written in place, so it is empty or incomplete until its device is published.
fn decode(path: &Path, bytes: &[u8]) -> Result<Option<Record>> {
    match levee_format::from_json(path.display(), bytes, FORMAT) {
        Err(error) if error.is_damage() => Ok(None),
        record => Ok(Some(record?)),
    }
}

/// The process that has claimed the name. Its id is 0 if it is in another namespace.
pub fn process(name: &str) -> Option<i32> {
    let mut lock = WHOLE_FILE;
    fcntl(File::open(file(name, "json")).ok()?, FcntlArg::F_GETLK(&mut lock)).ok()?;
    (i32::from(lock.l_type) != libc::F_UNLCK).then_some(lock.l_pid)
}

/// The sole right to map or unmap a name.
pub struct Claim {
    name: String,
    file: File,
    pub record: Option<Record>,
}

impl Claim {
    pub fn take(name: &str) -> Result<Claim> {
        let path = file(name, "json");
        let file = File::options().read(true).write(true).create(true).truncate(false).open(&path);
        let file = file.with_context(|| format!("cannot write {}", path.display()))?;
        let is_ours = fcntl(&file, FcntlArg::F_SETLK(&WHOLE_FILE)).is_ok() && file.metadata()?.nlink() > 0;
        ensure!(is_ours, "'{name}' is mapped by another process: see `levee mapped`");
        Ok(Claim { name: name.into(), record: read_from(&path, &file)?, file })
    }

    /// The link comes first, so that whoever finds the record can use it.
    pub fn publish(&mut self, record: Record) -> Result<()> {
        let (record, link) = (self.record.insert(record), link(&self.name));
        std::os::unix::fs::symlink(record.device.path(), &link).with_context(|| format!("cannot create {link}"))?;
        record.device.announce();
        self.save()
    }

    pub fn update(&mut self, change: impl FnOnce(&mut Session)) -> Result<()> {
        if let Some(session) = self.record.as_mut().and_then(|record| record.session.as_mut()) {
            change(session);
        }
        self.save()
    }

    /// Makes the device's requests fail for good. The record stays, so that its mounts can be recognized.
    pub fn fail_device(&mut self) -> Result<()> {
        let Some(record) = &mut self.record else { return Ok(()) };
        // In this order, a process that is killed in between leaves no device that waits without a record of that.
        if record.recoverable().is_some() {
            record.device.fail()?;
        }
        record.session = None;
        self.save()
    }

    fn save(&self) -> Result<()> {
        let Some(record) = &self.record else { return Ok(()) };
        let mut bytes = serde_json::to_vec(&levee_format::versioned(record, FORMAT))?;
        // One write replaces all of a dead process's record, so that there is a record at every moment.
        bytes.resize(bytes.len().max(usize::try_from(self.file.metadata()?.len())?), b' ');
        self.file.write_all_at(&bytes, 0).with_context(|| format!("cannot write to {RECORDS}"))
    }

    /// Removes the link, and then the device, whose number may be reused at once. The record stays.
    pub fn remove_device(&self) -> Result<()> {
        if_exists(fs::remove_file(link(&self.name))).with_context(|| format!("cannot remove {}", link(&self.name)))?;
        if let Some(record) = &self.record {
            record.device.announce();
            record.device.remove()?;
        }
        Ok(())
    }

    /// Removes the device and the record. Nothing tells afterwards which attachment was the mapping's.
    pub fn clear(&mut self) -> Result<()> {
        self.remove_device()?;
        self.file.set_len(0)?;
        self.record = None;
        Ok(())
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if self.record.is_none() {
            let _ = fs::remove_file(file(&self.name, "json"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_of_0_2_0_is_read_and_one_of_a_newer_release_is_refused() {
        let released = r#"{"device":{"backend":"nbd","number":3,"owner":77,"file":"/run/levee-map/a.disk"},
            "read_only":false,"attachment":5,"cluster":["https://127.0.0.1:7400"]}"#;
        let read = |text: &str| decode(Path::new("a.json"), text.as_bytes());
        assert_eq!(read(released).unwrap().unwrap().device.path(), "/dev/nbd3");
        assert!(read("").unwrap().is_none());
        for newer in [released.replacen('{', r#"{"format":2,"#, 1), released.replace("nbd", "vduse")] {
            let message = read(&newer).err().unwrap().to_string();
            assert!(message.starts_with("a.json was written by a newer Levee"), "{message}");
        }
    }
}
