//! Which keys a volume needs, and which of them its gateway gets.
//!
//! Invariants: a clone of an encrypted volume is encrypted, and a data key that is not deleted belongs to a project
//! that has the key which wraps it.

use crate::machine::admission::Operation;
use crate::machine::records::encryption::{ProjectKey, VolumeKey};
use crate::machine::records::volumes::Volume;
use crate::machine::refusals::{no_volume, not_found};
use crate::machine::state::State;
use levee_proto::api::{Encryption, KeyInfo, OpenedEncryption, Problem};
use levee_proto::{Epoch, VolumeId};
use std::collections::BTreeMap;

/// A data key, and whose it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnedKey {
    pub volume: VolumeId,
    pub project: String,
    pub key: VolumeKey,
}

impl State {
    pub fn project_keys(&self) -> &BTreeMap<String, ProjectKey> {
        &self.tables.project_keys
    }

    pub fn project_key(&self, project: &str) -> Result<&ProjectKey, Problem> {
        self.check_project(project)?;
        let none = || format!("project '{project}' has no key: `levee key create {project}` makes one");
        self.tables.project_keys.get(project).ok_or_else(|| not_found(none()))
    }

    /// In order of project. What is known about providers is for the caller to fill in.
    pub fn key_infos(&self) -> Vec<KeyInfo> {
        let mut counts = BTreeMap::<&str, u64>::new();
        self.live_keys().for_each(|(_, project, _)| *counts.entry(project).or_default() += 1);
        let info = |(project, key): (&String, &ProjectKey)| KeyInfo {
            project: project.clone(),
            fingerprint: key.current.fingerprint.clone(),
            provider: key.current.provider.clone(),
            created_ms: key.created_ms,
            encrypt_by_default: key.encrypt_by_default,
            volumes: counts.get(project.as_str()).copied().unwrap_or(0),
            rotating: key.previous.is_some(),
            provider_failing: false,
        };
        self.tables.project_keys.iter().map(info).collect()
    }

    /// All data keys that are not deleted, each with its volume and project.
    pub(crate) fn live_keys(&self) -> impl Iterator<Item = (VolumeId, &str, &VolumeKey)> {
        let all = self.tables.volumes.iter().filter_map(|(id, v)| Some((*id, v.owner(), v.key.as_deref()?)));
        all.filter(|(.., key)| **key != VolumeKey::Deleted)
    }

    /// The data keys that the project's previous key still wraps.
    pub fn keys_to_rewrap(&self, project: &str) -> Vec<OwnedKey> {
        let Some(old) = self.tables.project_keys.get(project).and_then(|key| key.previous.as_ref()) else {
            return Vec::new();
        };
        let left = self.live_keys().filter(|(_, of, key)| *of == project && key.wrapped_by() == Some(&old.fingerprint));
        left.filter_map(|(id, ..)| self.key_for(id)).collect()
    }

    /// The key of the blocks in a volume's own chunks.
    fn key_for(&self, id: VolumeId) -> Option<OwnedKey> {
        let id = self.tables.volumes.get(&id)?.history().mirror.map_or(id, |snapshot| snapshot.volume);
        let owner = self.tables.volumes.get(&id)?;
        Some(OwnedKey { key: owner.key.as_deref()?.clone(), volume: id, project: owner.owner().into() })
    }

    /// Those of a volume and its ancestors that are encrypted, each with its key.
    pub(crate) fn key_chain(&self, id: VolumeId) -> impl Iterator<Item = (VolumeId, OwnedKey)> + '_ {
        let chain = std::iter::successors(Some(id), |id| Some(self.tables.volumes.get(id)?.parent?.volume));
        chain.filter_map(|id| Some((id, self.key_for(id)?)))
    }

    pub(crate) fn encryption(&self, id: VolumeId) -> Option<Encryption> {
        let is_deleted = self.key_chain(id).map(|(_, one)| one.key == VolumeKey::Deleted).max()?;
        Some(if is_deleted { Encryption::KeyDeleted } else { Encryption::Encrypted })
    }

    pub(crate) fn opened_encryption(&self, id: VolumeId) -> Option<Box<OpenedEncryption>> {
        let volumes: Vec<_> = self.key_chain(id).map(|(id, _)| id).collect();
        (!volumes.is_empty()).then(|| Box::new(OpenedEncryption { volumes, ..OpenedEncryption::default() }))
    }

    /// The keys for the gateway of an epoch, in the order of [`OpenedEncryption::volumes`]. One that the cluster has
    /// chosen for a repair gets none, unless it has to copy from ancestors or from a backup.
    pub fn keys_of_gateway(&self, id: VolumeId, epoch: Epoch) -> Result<Vec<OwnedKey>, Problem> {
        let volume = self.tables.volumes.get(&id).ok_or_else(|| no_volume(id))?;
        if volume.holder(epoch)?.repair && !volume.history().flatten {
            return Ok(Vec::new());
        }
        self.admit(id, Operation::Read)?;
        Ok(self.key_chain(id).map(|(_, key)| key).collect())
    }

    /// Whether the invariants of this module hold for a volume.
    pub(crate) fn has_sound_key(&self, volume: &Volume) -> bool {
        let of_project = self.tables.project_keys.get(volume.owner());
        match volume.key.as_deref() {
            None if volume.read_only || volume.history().mirror.is_some() => true,
            None => volume.parent.is_none_or(|parent| self.key_for(parent.volume).is_none()),
            Some(VolumeKey::Pending) => of_project.is_some(),
            Some(VolumeKey::Wrapped { by, .. }) => of_project.is_some_and(|key| key.find(by).is_some()),
            Some(VolumeKey::Deleted) => volume.user().is_none(),
        }
    }
}
