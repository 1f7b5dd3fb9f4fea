//! How the cluster does: every state that wants a word, derived in one place from which all outputs are made.
//!
//! | method and path | request | answer |
//! | --- | --- | --- |
//! | `GET /v1/health` | | [`Health`] |

use super::{EventKind, Severity};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Most conditions of one kind that are named one by one.
pub const MAX_CONDITIONS: usize = 100;

/// The health of the cluster, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// True if there are no warnings and no errors.
    pub healthy: bool,
    /// A one-line summary of nodes, disks and volumes.
    pub summary: String,
    /// Sorted by severity, the worst first.
    pub conditions: Vec<Condition>,
    /// Of all volumes, including the trash and deleted ones that clones read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub degraded_chunks: Option<u64>,
    /// Those of them that lack a quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_chunks: Option<u64>,
}

/// Something is in a state that an operator should know of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Condition {
    pub kind: EventKind,
    /// The name of the volume or node, the number of the disk or meta server, `NODE-NODE` for a link, `versions`,
    /// `replication/GROUP`, `target/NODE`, `targets` or `cluster`.
    pub subject: String,
    pub word: ConditionWord,
    /// `info` marks work in progress and notes, which are not problems.
    pub severity: Severity,
    /// When the condition began, if that is known.
    #[serde(default, rename = "since", with = "super::rfc3339::option")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub since_ms: Option<u64>,
    /// Human-readable description.
    pub text: String,
    /// What the cluster is doing about it, or what the operator should do.
    pub doing: Vec<String>,
}

/// Identifies a condition from its beginning to its end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConditionKey {
    pub kind: EventKind,
    pub subject: String,
    pub word: ConditionWord,
}

impl Condition {
    pub fn key(&self) -> ConditionKey {
        ConditionKey { kind: self.kind, subject: self.subject.clone(), word: self.word }
    }
}

macro_rules! words {
    ($($(#[$doc:meta])* $word:ident),* $(,)?) => {
        /// The kinds of conditions.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
        #[serde(rename_all = "kebab-case")]
        pub enum ConditionWord {
            $($(#[$doc])* $word,)*
        }

        impl ConditionWord {
            /// All of them.
            pub const ALL: &[ConditionWord] = &[$(ConditionWord::$word,)*];
        }
    };
}

words! {
    /// Node: it is unreachable. Volume: the node of its gateway is unreachable.
    Down,
    /// Node: its daemon was shut down gracefully.
    Stopped,
    /// Node: either the meta servers or the other nodes can reach it, but not both.
    Partitioned,
    /// Node: others wait long for it, or one of its disks does not answer. Disk: it is evicted repeatedly.
    Slow,
    /// Node: it became unreachable and returned several times. Volume: it has failed over too often in a row.
    Flapping,
    /// Node: a second daemon with its name was rejected. Cluster: a replication group has two primaries.
    Doubled,
    /// Node: volumes stay offline until it reports its disks. Cluster: until its nodes are confirmed.
    Awaited,
    /// Node, disk: it is being drained.
    Draining,
    /// Node, disk: it is drained, and can be removed.
    Drained,
    /// Link: two nodes that are up do not reach each other.
    Cut,
    /// Disk: its daemon cannot use it. Snapshot: a schedule did not take all that it should.
    /// Member: it cannot unwrap keys.
    Failed,
    /// Disk: its data is treated as lost, and re-replicated.
    Dead,
    /// Disk, cluster: nothing new is put there. Volume: writes wait for space.
    Full,
    /// Cluster: it fills up.
    Filling,
    /// Volume: it cannot be served. Cluster: no iSCSI target can open a volume.
    Unserved,
    /// Volume, disk: it is being opened.
    Opening,
    /// Volume: its guest's requests have waited for more than a second.
    Stalled,
    /// Volume: parts of it cannot be written, or read, until more copies can be reached.
    Waiting,
    /// Volume: parts of it are unreadable in all copies.
    Lost,
    /// Volume: parts of its map were lost with meta servers. Repair: unreachable disks are not declared dead.
    /// Cluster: a replication group is suspended.
    Held,
    /// Volume: an import into it is under way, or was never finished.
    Unfinished,
    /// Volume: it is detached, and its copies are being repaired.
    Repairing,
    /// Repair: chunks have fewer copies than they should.
    Degraded,
    /// Repair: copies are being moved off dead or draining disks.
    Leaving,
    /// Repair: there is no place for copies.
    NoPlace,
    /// Disk: copies on it that the meta servers do not know.
    Unknown,
    /// Members: none leads.
    Leaderless,
    /// Member: it does not answer. Cluster: an iSCSI target does not report.
    Silent,
    /// Member: it lacks much of the log. Snapshot: a schedule is overdue. Cluster: a metadata backup is overdue,
    /// or a replication group lags.
    Behind,
    /// Member: it has lost its data directory, or is too old. Cluster: its daemons' versions cannot work together.
    /// Snapshot: a schedule has followed a rename, and the volume that took over the name is not covered.
    Unfit,
    /// Member: it is a learner that is catching up.
    Learning,
    /// Maintenance: a window is open.
    Open,
    /// Rebalance: it is under way. Cluster: an upgrade is under way.
    Running,
}

impl ConditionWord {
    /// As in JSON.
    pub fn name(self) -> String {
        let mut name = String::new();
        for c in format!("{self:?}").chars() {
            if c.is_ascii_uppercase() && !name.is_empty() {
                name.push('-');
            }
            name.push(c.to_ascii_lowercase());
        }
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_told_apart_by_name() {
        let mut names: Vec<_> = ConditionWord::ALL.iter().map(|w| w.name()).collect();
        assert!(ConditionWord::ALL.iter().all(|w| serde_json::to_value(w).unwrap() == w.name()));
        assert!(names.contains(&"no-place".to_string()));
        names.sort();
        names.dedup();
        assert_eq!(names.len(), ConditionWord::ALL.len());
    }
}
