//! Authorities, certificates, tokens and the audit log.

use crate::machine::ordered_table::{Editable, Table};
use levee_proto::NodeId;
use levee_proto::api::{AuditRecord, CERTIFICATE_LIFE_MS, Principal, Secret, TokenInfo, Trust};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

impl Editable for TokenInfo {}
impl Editable for AuditRecord {}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Security {
    pub trust: Trust,
    /// The private key of each trusted authority, by its id.
    pub keys: BTreeMap<String, Secret>,
    pub issued: BTreeMap<Principal, Issued>,
    /// By the hash of the secret.
    pub tokens: Table<String, TokenInfo>,
    /// By the hash of the secret.
    pub invitations: BTreeMap<String, Invitation>,
    pub audit: AuditLog,
}

/// The newest certificate of a daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Issued {
    /// The time of its issue.
    pub serial: u64,
    /// The version of the trust settings that the daemon has confirmed.
    pub trust: u64,
}

/// See [`crate::security::expiries`]. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Expiries {
    /// By the id of the CA.
    pub authorities: BTreeMap<String, u64>,
    /// By the node of the replicator.
    pub sites: BTreeMap<NodeId, SiteExpiry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SiteExpiry {
    pub expires_ms: u64,
    pub reported_ms: u64,
}

impl Expiries {
    pub fn is_empty(&self) -> bool {
        self.authorities.is_empty() && self.sites.is_empty()
    }
}

/// A join token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Invitation {
    pub principal: Principal,
    pub expires_ms: u64,
    /// The public key that it was used for. Only a repetition of that request is answered again.
    pub used_for: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AuditLog {
    pub last: u64,
    pub changes: Table<u64, AuditRecord>,
    pub refusals: Table<u64, AuditRecord>,
}

impl Security {
    /// Versions follow the clock, so that they still grow after the state was restored from a backup.
    pub fn trust_changed(&mut self, now_ms: u64) {
        self.trust.version = now_ms.max(self.trust.version.saturating_add(1));
    }

    pub fn revoke(&mut self, principal: &Principal, earliest_ms: u64, now_ms: u64) {
        let newest = self.issued.remove(principal).map_or(1, |issued| issued.serial);
        let revoked = &mut self.trust.revoked;
        revoked.retain(|_, serial| serial.saturating_add(2 * CERTIFICATE_LIFE_MS) > earliest_ms);
        let last = revoked.entry(principal.clone()).or_default();
        *last = newest.max(now_ms).max(*last);
        self.invitations.retain(|_, invitation| invitation.principal != *principal);
        self.trust_changed(now_ms);
    }
}
