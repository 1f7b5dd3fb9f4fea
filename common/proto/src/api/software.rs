//! Which release a daemon runs, and which features it has.
//!
//! A feature names a disk or wire format that not every release supports. The cluster enables it once all nodes have
//! it. Nodes may use it from then on, and daemons without it can no longer register.

use super::{Condition, ConditionWord, EventKind, Severity};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use utoipa::ToSchema;

/// Version 2 of the link protocol.
pub const FEATURE_LINK_2: &str = "link-2";
/// Version 2 of the disk format, which records the histories of volumes.
pub const FEATURE_DISK_2: &str = "disk-2";
/// Version 3 of the disk format, for disks that are full or were enlarged.
pub const FEATURE_DISK_3: &str = "disk-3";
/// Gateways follow a change of their volume's number of copies.
pub const FEATURE_SET_COPIES: &str = "set-copies";
/// Version 1 of the format of packs. A daemon without it would read packed data as zeros.
pub const FEATURE_PACK_1: &str = "pack-1";
/// Gateways can confirm their reads. A daemon without it would ignore that a volume needs this.
pub const FEATURE_CONFIRMED_READS: &str = "confirmed-reads";
/// Daemons obey [`super::AttachIntent::private_socket`]. An upgrade from one without it would move the socket.
pub const FEATURE_PRIVATE_SOCKETS: &str = "private-sockets";
/// Gateways report [`super::Findings`], also when they stop, and release retired replicas.
pub const FEATURE_FINDINGS: &str = "findings";
/// Daemons show guests the serial number that the meta servers name.
pub const FEATURE_SERIALS: &str = "serials";
/// Gateways follow the write quorum of each chunk, and distrust copies that are older than their volume's baseline.
pub const FEATURE_WRITE_QUORUMS: &str = "write-quorums";
/// Flattening and lazy restores obey [`super::HeartbeatAck::space`].
pub const FEATURE_SPACE_GRANTS: &str = "space-grants";
/// The features of this build. New ones are appended.
pub const FEATURES: &[&str] = &[
    FEATURE_LINK_2,
    FEATURE_DISK_2,
    FEATURE_SET_COPIES,
    FEATURE_PACK_1,
    FEATURE_CONFIRMED_READS,
    FEATURE_PRIVATE_SOCKETS,
    FEATURE_FINDINGS,
    FEATURE_DISK_3,
    FEATURE_SERIALS,
    FEATURE_WRITE_QUORUMS,
    FEATURE_SPACE_GRANTS,
];
/// The features of release 0.4.0, the oldest whose storage daemons can join.
const REQUIRED_FEATURES: &[&str] = FEATURES.split_at(9).0;

/// The subject of the condition about mixed versions.
pub const VERSIONS: &str = "versions";

/// Daemons of one version that a condition names before it only counts the others.
const MAX_NAMED: usize = 5;

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// The release that a daemon runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Software {
    pub version: String,
    /// The git commit that it was built from, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The disk and wire features that it supports.
    #[serde(default)]
    pub features: BTreeSet<String>,
}

impl Software {
    /// Sets the commit of this program. Called once, at its start.
    pub fn set_commit(commit: Option<&'static str>) {
        // The meta servers would reject a daemon whose commit is not a short word.
        let is_word = |commit: &&str| (1..=64).contains(&commit.len()) && commit.bytes().all(|b| b.is_ascii_graphic());
        if let Some(commit) = commit.filter(is_word) {
            COMMIT.get_or_init(|| commit);
        }
    }

    /// This program.
    pub fn current() -> Software {
        let features = FEATURES.iter().map(ToString::to_string).collect();
        Software { version: env!("CARGO_PKG_VERSION").into(), commit: COMMIT.get().map(ToString::to_string), features }
    }

    /// Whether a storage daemon with this software can join.
    pub fn is_supported(&self) -> bool {
        REQUIRED_FEATURES.iter().all(|feature| self.features.contains(*feature))
    }
}

/// The condition of a cluster whose daemons run these versions, as `(name, version)`; `None` if all run the same.
pub fn version_condition(daemons: impl IntoIterator<Item = (String, String)>) -> Option<Condition> {
    let mut by_version: BTreeMap<String, Vec<String>> = BTreeMap::new();
    daemons.into_iter().for_each(|(name, version)| by_version.entry(version).or_default().push(name));
    if by_version.len() < 2 {
        return None;
    }
    let groups: Vec<String> =
        by_version.iter().map(|(version, names)| format!("{version} on {}", list(names))).collect();
    Some(Condition {
        kind: EventKind::Cluster,
        subject: VERSIONS.into(),
        word: ConditionWord::Running,
        severity: Severity::Info,
        since_ms: None,
        text: format!("an upgrade is under way: {}", groups.join("; ")),
        doing: vec!["continue with the next daemon; `levee version` lists them all".into()],
    })
}

fn list(names: &[String]) -> String {
    match names.len().checked_sub(MAX_NAMED) {
        None | Some(0) => names.join(", "),
        Some(more) => format!("{} and {more} more", names[..MAX_NAMED].join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn condition(versions: &[&str]) -> Option<Condition> {
        version_condition(versions.iter().enumerate().map(|(i, version)| (format!("n{i}"), version.to_string())))
    }

    #[test]
    fn mixed_versions_are_a_note() {
        assert_eq!(condition(&["0.5.0", "0.5.0"]), None);
        let upgrade = condition(&["0.5.0", "0.4.0", "0.4.0", "0.4.0", "0.4.0", "0.4.0", "0.4.0", "0.4.0"]).unwrap();
        assert_eq!(upgrade.text, "an upgrade is under way: 0.4.0 on n1, n2, n3, n4, n5 and 2 more; 0.5.0 on n0");
        assert_eq!(upgrade.severity, Severity::Info);
    }
}
