//! The keys of projects: creating, rotating and deleting them, and storing the data keys that they wrap.
//!
//! The leader does all cryptography before it proposes. Each change names what it replaces, so that one that comes late
//! or twice can never overwrite a key that is in use.

use crate::limits::{MAX_WRAPPED_KEY, MAX_WRAPS};
use crate::machine::{Change, Operation, ProjectKey, ProviderKey, State, TENANTS, Volume, VolumeKey};
use crate::machine::{conflict, exists, invalid, validate_name};
use levee_proto::VolumeId;
use levee_proto::api::{EventKind, Problem, owner_of};
use levee_proto::units::counted;
use serde::{Deserialize, Serialize};

/// Bytes that a data key takes in the log beside its wrapped form.
const WRAP_WEIGHT: usize = 80;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeKey {
    pub project: String,
    pub change: KeyChange,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyChange {
    Create(ProviderKey),
    /// The present key becomes the previous one.
    Rotate(ProviderKey),
    /// Stores data keys that the present key, with the fingerprint `by`, has wrapped.
    Wrap {
        by: String,
        keys: Vec<Rewrapped>,
    },
    /// Ends a rotation: drops the previous key.
    Retire,
    EncryptByDefault(bool),
    /// Drops the key and all data keys that it wraps; refused if there are any, unless `destroy_data` is set.
    Delete {
        destroy_data: bool,
    },
}

/// A data key with a new wrapping. It is ignored unless the volume's key is still as `before` says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewrapped {
    pub volume: VolumeId,
    /// The fingerprint of the key that has wrapped it so far; none: the data key is new.
    pub before: Option<String>,
    pub wrapped: String,
}

impl Change for ChangeKey {
    type Answer = ();
    const LEVEL: u32 = TENANTS;

    fn validate(&self) -> Result<(), Problem> {
        validate_name("project", &self.project)?;
        match &self.change {
            KeyChange::Create(key) | KeyChange::Rotate(key) => {
                validate_name("key provider", &key.provider)?;
                validate_name("key", &key.fingerprint)?;
                validate_wrapped(&key.wrapped)
            }
            KeyChange::Wrap { keys, .. } if keys.len() > MAX_WRAPS => {
                Err(invalid(format!("{} data keys in one command: at most {MAX_WRAPS} are allowed", keys.len())))
            }
            KeyChange::Wrap { keys, .. } => keys.iter().try_for_each(|key| validate_wrapped(&key.wrapped)),
            _ => Ok(()),
        }
    }

    fn weight(&self) -> usize {
        match &self.change {
            KeyChange::Create(key) | KeyChange::Rotate(key) => key.wrapped.len(),
            KeyChange::Wrap { keys, .. } => keys.iter().map(|key| WRAP_WEIGHT + key.wrapped.len()).sum(),
            _ => 0,
        }
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let ChangeKey { project, change } = self;
        state.check_project(project)?;
        let (old, created_ms) = (state.project_key(project).cloned(), state.clock_ms());
        let is_rotating = || conflict(format!("the key of project '{project}' is being rotated: wait until that ends"));
        let (new, what) = match change {
            KeyChange::Wrap { by, keys } if *by == old.clone()?.current.fingerprint => {
                keys.iter().for_each(|key| state.store_data_key(project, by, key));
                return Ok(());
            }
            KeyChange::Wrap { .. } => return Err(is_rotating()),
            KeyChange::Delete { destroy_data } => return old.and_then(|_| state.delete_key(project, *destroy_data)),
            KeyChange::Create(_) if old.is_ok() => {
                return Err(exists(format!("project '{project}' has a key already: `levee key rotate` replaces it")));
            }
            KeyChange::Create(key) => (
                ProjectKey { current: key.clone(), previous: None, created_ms, encrypt_by_default: false },
                "has created",
            ),
            KeyChange::Rotate(key) => {
                let old = old?;
                if old.previous.is_some() || old.current.fingerprint == key.fingerprint {
                    return Err(is_rotating());
                }
                (ProjectKey { current: key.clone(), previous: Some(old.current), created_ms, ..old }, "is rotating")
            }
            KeyChange::Retire if !state.keys_to_rewrap(project).is_empty() => return Err(is_rotating()),
            KeyChange::Retire => (ProjectKey { previous: None, ..old? }, "has rotated"),
            KeyChange::EncryptByDefault(on) => {
                let what = if *on { "encrypts all new volumes with" } else { "encrypts only on request with" };
                (ProjectKey { encrypt_by_default: *on, ..old? }, what)
            }
        };
        state.tables.project_keys.insert(project.clone(), new);
        state.tell_of_key(project, what);
        Ok(())
    }
}

fn validate_wrapped(text: &str) -> Result<(), Problem> {
    if (1..=MAX_WRAPPED_KEY).contains(&text.len()) {
        return Ok(());
    }
    Err(invalid(format!("a wrapped key has 1 to {MAX_WRAPPED_KEY} bytes")))
}

impl State {
    /// The key of a new volume; none if it is not to be encrypted.
    pub(crate) fn new_key(&self, name: &str, is_wanted: bool) -> Result<Option<Box<VolumeKey>>, Problem> {
        let project = owner_of(name);
        if !is_wanted && !self.tables.project_keys.get(project).is_some_and(|key| key.encrypt_by_default) {
            return Ok(None);
        }
        self.project_key(project).map_err(|problem| conflict(problem.detail))?;
        Ok(Some(Box::new(VolumeKey::Pending)))
    }

    fn store_data_key(&mut self, project: &str, by: &str, new: &Rewrapped) {
        let key = self.volume(new.volume).filter(|volume| volume.owner() == project).and_then(|it| it.key.as_deref());
        if key.is_some_and(|key| *key != VolumeKey::Deleted && key.wrapped_by() == new.before.as_deref()) {
            let key = VolumeKey::Wrapped { by: by.into(), wrapped: new.wrapped.clone() };
            self.update_volume(new.volume, |volume| volume.key = Some(Box::new(key)));
        }
    }

    fn delete_key(&mut self, project: &str, destroy_data: bool) -> Result<(), Problem> {
        let needs_it =
            |id: &VolumeId| self.key_chain(*id).any(|(_, one)| one.project == project && one.key != VolumeKey::Deleted);
        let lost: Vec<VolumeId> = self.volume_ids().filter(needs_it).collect();
        if !lost.is_empty() && !destroy_data {
            let volumes = counted(lost.len() as u64, "volume", "volumes");
            return Err(conflict(format!(
                "deleting the key of project '{project}' destroys the data of {volumes}: confirm it with destroy_data"
            )));
        }
        lost.iter().try_for_each(|id| self.admit(*id, Operation::DeleteKey))?;
        let has_protected = |v: &&Volume| v.history().snapshots.values().any(|s| s.protected);
        if let Some(kept) = lost.iter().map(|id| &self.tables.volumes[id]).find(has_protected) {
            return Err(conflict(format!("a snapshot of volume '{}' is protected: remove that first", kept.name)));
        }
        for id in lost {
            // A gateway that has flattened it has keys, and has to give them up.
            self.drop_attachment(id);
            self.update_volume(id, |volume| volume.key.as_deref_mut().map(|key| *key = VolumeKey::Deleted));
        }
        self.tables.project_keys.remove(project);
        self.tell_of_key(project, "has deleted");
        Ok(())
    }

    fn tell_of_key(&mut self, project: &str, what: &str) {
        self.tell(EventKind::Cluster, "cluster", format!("{what} the key of project '{project}'"));
    }
}
