//! The disks that this daemon has served before, remembered in its directory.
//!
//! A disk that cannot be read does not say who it is. What is remembered of it tells the cluster which one is gone.
//!
//! Version 1 of the file is a bare array. A later version is an object with the field `format`.

use anyhow::{Context, Result, ensure};
use levee_proto::DiskId;
use levee_proto::api::DiskClass;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use uuid::Uuid;

const NAME: &str = "disks.json";
const FORMAT: u32 = 1;
/// Longest file that is read, bytes.
const MAX_LEN: u64 = 1 << 20;

/// A disk as the cluster knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownDisk {
    /// Where it was found last: names of devices shift.
    pub path: PathBuf,
    pub cluster: Uuid,
    pub uuid: Uuid,
    pub disk: DiskId,
    /// Bytes usable for data.
    pub capacity: u64,
    pub shards: u16,
    /// It was added while the daemon ran: it is taken at the next start though the command line does not name it.
    #[serde(default)]
    pub added: bool,
    #[serde(default)]
    pub class: DiskClass,
    /// It has left the cluster. The daemon's configuration may still name its path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
}

/// All that are remembered.
#[derive(Debug, Default)]
pub struct KnownDisks {
    file: PathBuf,
    disks: Vec<KnownDisk>,
}

impl KnownDisks {
    /// Reads what is remembered in the daemon's directory; nothing, if it is new.
    pub fn load(dir: &Path) -> Result<KnownDisks> {
        let file = dir.join(NAME);
        let disks = match File::open(&file) {
            Ok(open) => read(open, &file)?,
            Err(e) if e.kind() == io::ErrorKind::NotFound => vec![],
            Err(e) => return Err(e).with_context(|| format!("cannot read {}", file.display())),
        };
        Ok(KnownDisks { file, disks })
    }

    pub fn of(&self, uuid: Uuid) -> Option<&KnownDisk> {
        self.all().find(|d| d.uuid == uuid)
    }

    pub fn all(&self) -> impl Iterator<Item = &KnownDisk> {
        self.disks.iter().filter(|d| !d.removed)
    }

    /// Whether a disk was there that has left the cluster.
    pub fn was_removed_from(&self, path: &Path) -> bool {
        self.disks.iter().any(|d| d.removed && d.path == path)
    }

    /// Disks that were added while the daemon ran.
    pub fn added(&self) -> impl Iterator<Item = &KnownDisk> {
        self.all().filter(|d| d.added)
    }

    /// Remembers of this disk only that it has left the cluster.
    pub fn forget(&mut self, uuid: Uuid) -> Result<()> {
        let mark = |d: &KnownDisk| KnownDisk { removed: d.removed || d.uuid == uuid, ..d.clone() };
        self.write_new(self.disks.iter().map(mark).collect())
    }

    /// Remembers these instead, and those that have left the cluster, as long as no other is in their place.
    pub fn replace(&mut self, mut disks: Vec<KnownDisk>) -> Result<()> {
        let is_over = |old: &KnownDisk| !disks.iter().any(|d| d.path == old.path || d.uuid == old.uuid);
        let removed: Vec<KnownDisk> = self.disks.iter().filter(|d| d.removed && is_over(d)).cloned().collect();
        disks.extend(removed);
        self.write_new(disks)
    }

    fn write_new(&mut self, disks: Vec<KnownDisk>) -> Result<()> {
        if disks != self.disks {
            let text = serde_json::to_vec_pretty(&disks)?;
            levee_file::replace(&self.file, &text).with_context(|| format!("cannot write {}", self.file.display()))?;
            self.disks = disks;
        }
        Ok(())
    }
}

fn read(file: File, path: &Path) -> Result<Vec<KnownDisk>> {
    let (mut text, name) = (vec![], path.display());
    file.take(MAX_LEN + 1).read_to_end(&mut text).with_context(|| format!("cannot read {name}"))?;
    ensure!(text.len() as u64 <= MAX_LEN, levee_format::Error::unexpected(name, "it is too long"));
    Ok(levee_format::from_json(name, &text, FORMAT).map_err(|error| error.if_damaged("delete it"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(path: &str, number: u128) -> KnownDisk {
        KnownDisk {
            path: path.into(),
            cluster: Uuid::from_u128(1),
            uuid: Uuid::from_u128(number),
            disk: DiskId(3),
            capacity: 1 << 30,
            shards: 2,
            added: false,
            class: DiskClass::Ssd,
            removed: false,
        }
    }

    #[test]
    fn what_was_remembered_is_found_by_uuid() {
        let dir = tempfile::tempdir().unwrap();
        let mut known = KnownDisks::load(dir.path()).unwrap();
        let uuid = Uuid::from_u128;
        assert_eq!(known.of(uuid(7)), None);
        known.replace(vec![disk("/a", 7), disk("/b", 8), disk("/b", 9)]).unwrap();
        known.forget(uuid(9)).unwrap();
        known.replace(vec![disk("/a", 8)]).unwrap();
        let mut again = KnownDisks::load(dir.path()).unwrap();
        assert_eq!((again.of(uuid(7)), again.of(uuid(8))), (None, Some(&disk("/a", 8))));
        assert!(again.of(uuid(9)).is_none() && again.was_removed_from(Path::new("/b")));
        again.replace(vec![disk("/b", 10)]).unwrap();
        assert!(!again.was_removed_from(Path::new("/b")), "another is in its place");
    }

    #[test]
    fn a_damaged_memory_is_named() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(NAME), b"[{\"path\":").unwrap();
        let said = format!("{:#}", KnownDisks::load(dir.path()).unwrap_err());
        assert!(said.contains("disks.json is damaged") && said.ends_with("delete it"), "{said}");
    }

    /// As 0.1.0 and 0.2.0 write it. Both reject any other field.
    const RELEASED: &str = r#"[
  {
    "path": "/a",
    "cluster": "00000000-0000-0000-0000-000000000001",
    "uuid": "00000000-0000-0000-0000-000000000007",
    "disk": 3,
    "capacity": 1073741824,
    "shards": 2,
    "added": false,
    "class": "ssd"
  }
]"#;

    #[test]
    fn the_released_form_is_read_and_written() {
        let dir = tempfile::tempdir().unwrap();
        KnownDisks::load(dir.path()).unwrap().replace(vec![disk("/a", 7)]).unwrap();
        assert_eq!(std::fs::read_to_string(dir.path().join(NAME)).unwrap(), RELEASED);
        assert_eq!(KnownDisks::load(dir.path()).unwrap().disks, [disk("/a", 7)]);
    }

    #[test]
    fn a_file_of_a_newer_release_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let versioned = format!(r#"{{"format": 2, "disks": {RELEASED}}}"#);
        for text in [versioned, RELEASED.replace("added", "zoned"), RELEASED.replace("ssd", "tape")] {
            std::fs::write(dir.path().join(NAME), text).unwrap();
            let said = format!("{:#}", KnownDisks::load(dir.path()).unwrap_err());
            assert!(said.contains("disks.json was written by a newer Levee") && !said.contains("delete"), "{said}");
        }
    }
}
