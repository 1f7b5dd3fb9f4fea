//! Grants on a secured link. The caller presents each once per connection, in front of the first request that needs it.
//! The other end verifies the signature then, and afterwards only looks the volume up.

use crate::limits::MAX_PRESENTED;
use levee_proto::api::{Grant, Secret};
use levee_proto::wire::Need;
use levee_proto::{NodeId, Version, VolumeId};
use levee_trust::{Keyring, verify_grant};
use std::collections::BTreeMap;

/// What a caller has presented, and at which generation of its keyring that was last found to be current.
#[derive(Default)]
pub(crate) struct Presented(BTreeMap<VolumeId, (u64, Secret)>);

impl Presented {
    /// The grant of this volume's gateway, unless the other end has it already.
    pub fn due(&mut self, keyring: &Keyring, volume: VolumeId) -> Option<Secret> {
        let generation = keyring.generation();
        if self.0.get(&volume).is_some_and(|(checked, _)| *checked == generation) {
            return None;
        }
        let text = keyring.grants(|grants| grants.own.get(&volume).map(|grant| grant.text.clone()))?;
        if self.0.len() >= MAX_PRESENTED {
            self.0.clear();
        }
        let before = self.0.insert(volume, (generation, text.clone()));
        before.is_none_or(|(_, before)| before != text).then_some(text)
    }
}

/// What the caller on one connection may do. Its size is bounded by the volumes that are attached to the caller.
#[derive(Default)]
pub(crate) struct Rights {
    grants: BTreeMap<VolumeId, Grant>,
    /// The newest version of each volume that one of the grants may read.
    reads: BTreeMap<VolumeId, Version>,
    /// Of the keyring, when grants that have ended were last dropped.
    generation: u64,
}

impl Rights {
    /// Takes a grant; false if it is forged, or another node's.
    pub fn accept(&mut self, keyring: &Keyring, caller: NodeId, text: &[u8]) -> bool {
        let grant = keyring.keys().and_then(|keys| verify_grant(text, keys.trust()));
        let Some(grant) = grant.filter(|grant| grant.node == caller) else { return false };
        if !keyring.grants(|grants| grants.attachments.has_ended(grant.attachment)) {
            add_reads(&mut self.reads, &grant);
            self.grants.insert(grant.volume, grant);
        }
        true
    }

    pub fn allow(&mut self, keyring: &Keyring, need: Need) -> bool {
        let generation = keyring.generation();
        if std::mem::replace(&mut self.generation, generation) != generation {
            keyring.grants(|grants| self.grants.retain(|_, grant| !grants.attachments.has_ended(grant.attachment)));
            self.reads.clear();
            self.grants.values().for_each(|grant| add_reads(&mut self.reads, grant));
        }
        match need {
            Need::Gateway(volume, era, epoch) => {
                self.grants.get(&volume).is_some_and(|grant| era <= grant.era && epoch <= grant.epoch)
            }
            Need::Creator(volume, epoch, chunk, replica) => self
                .grants
                .get(&volume)
                .is_some_and(|grant| epoch <= grant.epoch && chunk <= grant.last.0 && replica <= grant.last.1),
            Need::Reader(volume, version) => {
                self.reads.get(&volume).is_some_and(|newest| version <= *newest) || self.grants.contains_key(&volume)
            }
        }
    }
}

fn add_reads(reads: &mut BTreeMap<VolumeId, Version>, grant: &Grant) {
    for (volume, version) in &grant.reads {
        let newest = reads.entry(*volume).or_default();
        *newest = *version.max(newest);
    }
}
