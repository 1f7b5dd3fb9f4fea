//! Grants: those that a node holds, and what it needs to judge those of its callers.

use crate::certificate::roots;
use levee_proto::api::{Attachments, Grant, Principal, SignedGrant, Trust};
use levee_proto::{NodeId, VolumeId};
use std::collections::BTreeMap;
use webpki::EndEntityCert;

/// What the meta servers have told a storage daemon about who may do what.
#[derive(Default)]
pub struct Grants {
    /// Those of this node's gateways.
    pub own: BTreeMap<VolumeId, SignedGrant>,
    /// Whose certificate speaks for each node.
    pub nodes: BTreeMap<NodeId, Principal>,
    pub attachments: Attachments,
}

impl Grants {
    /// Keeps a grant of this node, unless it has a later one.
    pub fn add(&mut self, grant: SignedGrant) {
        if self.own.get(&grant.volume).is_none_or(|known| known.order <= grant.order) {
            self.own.insert(grant.volume, grant);
        }
    }
}

/// The prefix keeps a grant from being taken for anything else that an authority signs.
pub(crate) fn signed_bytes(json: &str) -> Vec<u8> {
    [b"levee grant 1\n", json.as_bytes()].concat()
}

/// The grant in a [`SignedGrant::text`], if a trusted authority has signed it.
pub fn verify_grant(text: &[u8], trust: &Trust) -> Option<Grant> {
    let (signature, json) = str::from_utf8(text).ok()?.split_once(' ')?;
    let (signature, message) = (hex::decode(signature).ok()?, signed_bytes(json));
    let roots = roots(&trust.authorities).ok()?;
    let mut keys = roots.iter().filter_map(|root| EndEntityCert::try_from(root).ok());
    keys.find(|key| key.verify_signature(webpki::ring::ECDSA_P256_SHA256, &message, &signature).is_ok())?;
    serde_json::from_str(json).ok()
}
