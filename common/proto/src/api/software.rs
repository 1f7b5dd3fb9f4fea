//! Which release a daemon runs, and which features it has.
//!
//! A feature names a disk or wire format that not every release supports. The cluster enables it once all nodes have
//! it. Nodes may use it from then on, and daemons without it can no longer register.

use super::{Condition, ConditionWord, EventKind, Severity};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use utoipa::ToSchema;

/// Version 2 of the link protocol, which release 0.1.0 lacks.
pub const FEATURE_LINK_2: &str = "link-2";
/// Version 2 of the disk format, which records the histories of volumes. Release 0.2.0 lacks it.
pub const FEATURE_DISK_2: &str = "disk-2";
/// Version 3 of the disk format, for disks that are full or were enlarged. Release 0.3.0 lacks it.
pub const FEATURE_DISK_3: &str = "disk-3";
/// Gateways follow a change of their volume's number of copies. Release 0.2.0 lacks it.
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
/// The features of this build.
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
];

/// The subject of the condition about mixed versions.
pub const VERSIONS: &str = "versions";

const RELEASE_0_1: &str = "0.1.0";
const RELEASE_0_2: &str = "0.2.0";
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
        Software::new(env!("CARGO_PKG_VERSION"), COMMIT.get().copied(), FEATURES)
    }

    fn new(version: &str, commit: Option<&str>, features: &[&str]) -> Software {
        let features = features.iter().map(ToString::to_string).collect();
        Software { version: version.into(), commit: commit.map(Into::into), features }
    }

    pub fn release_0_1() -> Software {
        Software::new(RELEASE_0_1, Some("4fcff952"), &[])
    }

    pub fn release_0_2() -> Software {
        Software::new(RELEASE_0_2, Some("1f50b89e"), &[FEATURE_LINK_2])
    }

    /// From the status of a daemon, which does not list features. Release 0.1.0 reports no version, and 0.2.0 calls
    /// itself 0.1.0.
    pub fn from_status(version: Option<&str>, commit: Option<&str>) -> Software {
        match version {
            None => Software::release_0_1(),
            Some(RELEASE_0_1) => Software::release_0_2(),
            Some(version) => Software::new(version, commit, &[]),
        }
    }

    /// From a registration or heartbeat. Releases before 0.3.0 do not name themselves; only 0.2.0 reports its locks.
    pub fn from_report(reported: Option<Software>, locks: &[String]) -> Software {
        reported.unwrap_or_else(|| if locks.is_empty() { Software::release_0_1() } else { Software::release_0_2() })
    }

    /// Whether a storage daemon reports the [`Writer`](super::Writer)s of its volumes.
    pub fn reports_writers(&self) -> bool {
        self.is_after_0_2()
    }

    /// Whether it merges damaged copies as a gateway, and lets them be read for that as a replica.
    pub fn can_salvage(&self) -> bool {
        self.is_after_0_2()
    }

    fn is_after_0_2(&self) -> bool {
        ![RELEASE_0_1, RELEASE_0_2].contains(&self.version.as_str())
    }

    /// Whether two storage daemons have a link protocol in common.
    pub fn can_link(&self, other: &Software) -> bool {
        self.features.contains(FEATURE_LINK_2) == other.features.contains(FEATURE_LINK_2)
    }
}

/// The condition of a cluster whose daemons run these versions, as `(name, version)`; `None` if all run the same.
///
/// It reuses existing condition words, because release 0.2.0 cannot parse new ones.
pub fn version_condition(daemons: impl IntoIterator<Item = (String, String)>) -> Option<Condition> {
    let mut by_version: BTreeMap<String, Vec<String>> = BTreeMap::new();
    daemons.into_iter().for_each(|(name, version)| by_version.entry(version).or_default().push(name));
    if by_version.len() < 2 {
        return None;
    }
    let groups: Vec<String> =
        by_version.iter().map(|(version, names)| format!("{version} on {}", list(names))).collect();
    let (word, severity, state, advice) = match by_version.contains_key(RELEASE_0_1) {
        true => (
            ConditionWord::Unfit,
            Severity::Error,
            "version mismatch",
            "daemons of 0.1.0 cannot work with later ones: restart them with the new version; leave their disks alone",
        ),
        false => (
            ConditionWord::Running,
            Severity::Info,
            "an upgrade is under way",
            "continue with the next daemon; `levee version` lists them all",
        ),
    };
    let text = format!("{state}: {}", groups.join("; "));
    let (kind, subject) = (EventKind::Cluster, VERSIONS.into());
    Some(Condition { kind, subject, word, severity, since_ms: None, text, doing: vec![advice.into()] })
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
    fn releases_that_do_not_name_themselves_are_recognized() {
        assert_eq!(Software::from_status(None, None).version, "0.1.0");
        assert_eq!(Software::from_status(Some("0.1.0"), None).version, "0.2.0");
        assert_eq!(Software::from_status(Some("0.4.1"), Some("abc")).commit.as_deref(), Some("abc"));
        assert_eq!(Software::from_report(None, &[]), Software::release_0_1());
        assert_eq!(Software::from_report(None, &["lock".into()]), Software::release_0_2());
        assert!(Software::current().can_link(&Software::release_0_2()));
        assert!(!Software::current().can_link(&Software::release_0_1()));
    }

    #[test]
    fn mixed_versions_are_a_note_unless_they_cannot_work_together() {
        assert_eq!(condition(&["0.3.0", "0.3.0"]), None);
        let upgrade = condition(&["0.3.0", "0.2.0", "0.2.0", "0.2.0", "0.2.0", "0.2.0", "0.2.0", "0.2.0"]).unwrap();
        assert_eq!(upgrade.text, "an upgrade is under way: 0.2.0 on n1, n2, n3, n4, n5 and 2 more; 0.3.0 on n0");
        assert_eq!(upgrade.severity, Severity::Info);
        let mismatch = condition(&["0.3.0", "0.1.0"]).unwrap();
        assert_eq!(mismatch.text, "version mismatch: 0.1.0 on n1; 0.3.0 on n0");
        assert_eq!(mismatch.severity, Severity::Error);
    }
}
