//! Where volumes are staged and published on this host.
//!
//! A record is written before its mounts and removed after them, so a driver that is killed forgets none. Like the
//! mounts, it ends with a reboot. The mount table alone cannot tell our mounts from their propagated copies.

use crate::capability::Kind;
use anyhow::{Context, Result};
use levee_file::if_exists;
use levee_host::tenure::Recorded;
use levee_mount::table;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

const RECORDS: &str = "/run/levee-csi";
/// Version 2 adds `iscsi_target`.
const FORMAT: u32 = 2;

/// An attachment to this host.
#[derive(Serialize, Deserialize)]
pub struct Attached {
    pub tenure: u64,
    pub socket: PathBuf,
    /// Present if this host logs in to the volume instead. It then has no socket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iscsi_target: Option<String>,
}

impl Attached {
    pub fn recorded(&self) -> Recorded {
        Recorded(self.tenure)
    }
}

#[derive(Serialize, Deserialize)]
pub struct Record {
    pub volume: String,
    /// The endpoint of its driver. Drivers of several clusters or projects may share a host.
    pub driver: PathBuf,
    pub kind: Kind,
    pub staging: PathBuf,
    pub attached: Attached,
    /// Where it is published, and whether read-only.
    pub targets: BTreeMap<PathBuf, bool>,
}

impl Record {
    /// Leaves out targets that are not mounted.
    pub fn load(volume: &str) -> Result<Option<Record>> {
        let Some(mut record) = Record::read(&file(volume))? else { return Ok(None) };
        record.targets.retain(|target, _| !matches!(table::at(target), Ok(None)));
        Ok(Some(record))
    }

    /// Whether the volume is still staged with this attachment. It looks at no mount, which might hang.
    pub fn is_current(&self) -> Result<bool> {
        Ok(Record::read(&file(&self.volume))?
            .is_some_and(|now| self.attached.recorded().lasts_until(now.attached.recorded())))
    }

    /// All that can be read.
    pub fn all() -> impl Iterator<Item = Record> {
        let paths = fs::read_dir(RECORDS).into_iter().flatten().flatten().map(|entry| entry.path());
        paths.filter(|path| path.extension() == Some("json".as_ref())).filter_map(|path| Record::read(&path).ok()?)
    }

    fn read(path: &Path) -> Result<Option<Record>> {
        let bytes =
            if_exists(levee_file::read_text(path)).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(bytes.map(|text| levee_format::from_json(path.display(), text.as_bytes(), FORMAT)).transpose()?)
    }

    pub fn save(&self) -> Result<()> {
        let write = || {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(RECORDS)?;
            levee_file::replace(&file(&self.volume), &serde_json::to_vec(&levee_format::versioned(self, FORMAT))?)
        };
        write().with_context(|| format!("cannot write to {RECORDS}"))
    }

    pub fn remove(volume: &str) -> Result<()> {
        fs::remove_file(file(volume)).with_context(|| format!("cannot write to {RECORDS}"))
    }
}

fn file(volume: &str) -> PathBuf {
    Path::new(RECORDS).join(format!("{volume}.json"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_of_0_2_0_is_read_and_one_of_a_newer_release_is_refused() {
        let released = r#"{"volume":"a","driver":"/csi.sock","kind":"Block","staging":"/staging",
            "attached":{"tenure":5,"socket":"/run/levee/a.sock"},"targets":{"/target":true}}"#;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.json");
        fs::write(&path, released).unwrap();
        assert_eq!(Record::read(&path).unwrap().unwrap().attached.tenure, 5);
        fs::write(&path, released.replacen('{', r#"{"format":3,"#, 1)).unwrap();
        let message = Record::read(&path).err().unwrap().to_string();
        assert!(message.contains("a.json was written by a newer Levee"), "{message}");
    }
}
