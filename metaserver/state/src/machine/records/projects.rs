//! Projects, and what they have used.

use crate::machine::ordered_table::{Editable, Table};
use levee_proto::NodeId;
use levee_proto::api::{IoTotals, Resource};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

impl Editable for Project {}

/// By name. The default project has a record only once projects or quotas are used; until then nothing is metered.
pub(crate) type Projects = Table<String, Project>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Project {
    pub quotas: BTreeMap<Resource, u64>,
    /// The record stays for the last bill, and so that nobody inherits events, backups or OIDC groups by the name.
    pub deleted: bool,
    /// Bytes on disks, as last measured.
    pub stored: u64,
    pub accrued: Accrued,
    pub io: IoTotals,
    /// The counters of each node's process that are part of `io` already.
    pub counted: BTreeMap<NodeId, (Uuid, IoTotals)>,
}

/// Bytes times milliseconds. It is brought up to date before either number of bytes changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Accrued {
    pub until_ms: u64,
    pub provisioned: u128,
    pub stored: u128,
}

impl Project {
    pub fn new(now_ms: u64) -> Project {
        Project { accrued: Accrued { until_ms: now_ms, ..Accrued::default() }, ..Project::default() }
    }

    /// What has accrued by `now_ms`, with `provisioned` bytes since the last change.
    pub fn accrued_at(&self, now_ms: u64, provisioned: u128) -> Accrued {
        let until_ms = now_ms.max(self.accrued.until_ms);
        let elapsed = u128::from(until_ms - self.accrued.until_ms);
        let add = |sum: u128, bytes: u128| sum.saturating_add(bytes.saturating_mul(elapsed));
        Accrued {
            until_ms,
            provisioned: add(self.accrued.provisioned, provisioned),
            stored: add(self.accrued.stored, self.stored.into()),
        }
    }
}
