//! The file `contents` of a fixture: what the release stored, and which raw file has the expected bytes.

use serde_json::Value;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Volume,
    Snapshot,
    Image,
}

/// Something that can be exported.
#[derive(Clone)]
pub struct Disk {
    pub kind: Kind,
    pub name: String,
    pub model: PathBuf,
}

pub struct Backup {
    pub snapshot: Disk,
    /// The options that name the repository and its key.
    pub options: Vec<String>,
}

pub struct Setting {
    pub command: String,
    /// Into the JSON document of the command.
    pub pointer: String,
    pub value: Value,
}

impl Setting {
    fn new(command: &str, pointer: &str, json: &str) -> Setting {
        Setting { command: command.into(), pointer: pointer.into(), value: serde_json::from_str(json).unwrap() }
    }
}

pub struct Iscsi {
    pub volume: String,
    /// The input of `scsi.py`, and its output with the release's target.
    pub logins: PathBuf,
    pub responses: PathBuf,
}

pub struct MetaBackup {
    pub cluster_id: String,
    /// The options that name the repository and its key.
    pub options: [String; 4],
}

#[derive(Default)]
pub struct Contents {
    pub disks: Vec<Disk>,
    /// Those of `disks` that were left attached, and their nodes.
    pub attached: Vec<(Disk, String)>,
    pub trash: Vec<Disk>,
    pub backups: Vec<Backup>,
    /// Streams that follow each other, and the model of the volume after each.
    pub diffs: Vec<(PathBuf, PathBuf)>,
    /// Token files, and the only volume that each may see.
    pub tokens: Vec<(String, String)>,
    pub settings: Vec<Setting>,
    /// Settings that are only in the meta servers' log: neither in their snapshot, nor in the metadata backup.
    pub logged: Vec<Setting>,
    /// A replication group, and the bytes that were written after its newest recovery point.
    pub group: Option<(String, u64)>,
    /// The group's volumes, as the primary has them.
    pub replicated: Vec<Disk>,
    /// The same at that recovery point.
    pub point: Vec<Disk>,
    /// The second site's own volumes.
    pub standby: Vec<Disk>,
    pub iscsi: Option<Iscsi>,
    pub meta_backup: Option<MetaBackup>,
}

impl Contents {
    pub fn read(root: &Path) -> Contents {
        let disk = |kind, name: &str, model: &str| Disk { kind, name: name.into(), model: root.join(model) };
        let path = |name: &str| root.join(name).display().to_string();
        let mut all = Contents::default();
        for line in std::fs::read_to_string(root.join("contents")).unwrap().lines() {
            match line.split('\t').collect::<Vec<_>>()[..] {
                ["volume", name, model] => all.disks.push(disk(Kind::Volume, name, model)),
                ["snapshot", name, model] => all.disks.push(disk(Kind::Snapshot, name, model)),
                ["image", name, model] => all.disks.push(disk(Kind::Image, name, model)),
                ["attached", name, model, node] => {
                    all.disks.push(disk(Kind::Volume, name, model));
                    all.attached.push((disk(Kind::Volume, name, model), node.into()));
                }
                ["trash", name, model] => all.trash.push(disk(Kind::Volume, name, model)),
                ["backup", name, model, repository, ref key @ ..] => {
                    let mut options = vec!["--repository".into(), path(repository)];
                    options.extend(key.iter().flat_map(|key| ["--key-file".into(), path(key)]));
                    all.backups.push(Backup { snapshot: disk(Kind::Snapshot, name, model), options });
                }
                ["diff", stream, model] => all.diffs.push((root.join(stream), root.join(model))),
                ["token", file, volume] => all.tokens.push((path(file), volume.into())),
                ["setting", command, pointer, value] => all.settings.push(Setting::new(command, pointer, value)),
                ["logged", command, pointer, value] => all.logged.push(Setting::new(command, pointer, value)),
                ["group", name, unsent_bytes] => all.group = Some((name.into(), unsent_bytes.parse().unwrap())),
                ["replicated", name, model, point] => {
                    all.replicated.push(disk(Kind::Volume, name, model));
                    all.point.push(disk(Kind::Volume, name, point));
                }
                ["standby", name, model] => all.standby.push(disk(Kind::Volume, name, model)),
                ["iscsi", volume, logins, responses] => {
                    let (logins, responses) = (root.join(logins), root.join(responses));
                    all.iscsi = Some(Iscsi { volume: volume.into(), logins, responses });
                }
                ["meta-backup", cluster_id, repository, key] => {
                    let options = ["--repository".into(), path(repository), "--key-file".into(), path(key)];
                    all.meta_backup = Some(MetaBackup { cluster_id: cluster_id.into(), options });
                }
                _ => panic!("unknown line in the fixture's contents: {line}"),
            }
        }
        assert!(!all.disks.is_empty(), "the fixture lists no data");
        all
    }
}
