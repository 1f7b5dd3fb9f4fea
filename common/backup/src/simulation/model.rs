//! What the repository must hold, and the checks of that.

use super::world::{CLOCKS, Client, Faults, World};
use crate::hash::Hash;
use crate::store::Damaged;
use crate::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::mpsc::channel;

/// The stamp of each block that is not zero.
pub type Content = BTreeMap<u64, u8>;

pub const LOCATION: &str = "store";

/// There are few stamps, so that backups often share objects.
pub fn block(stamp: u8) -> Vec<u8> {
    let mut bytes = vec![stamp; BLOCK];
    bytes[..32].copy_from_slice(Hash::of(&[stamp]).bytes());
    bytes
}

/// A backup that was reported as complete.
#[derive(Clone)]
pub struct Complete {
    pub backup: Backup,
    pub content: Content,
}

#[derive(Default)]
pub struct Volume {
    pub content: Content,
    /// Its snapshots, by version.
    pub snapshots: Vec<Content>,
    pub is_busy: bool,
}

/// A restore that has its record in the repository.
pub struct Pinned {
    pub id: uuid::Uuid,
    pub of: Complete,
    pub since_ms: u64,
}

#[derive(Default)]
pub struct Model {
    pub volumes: [Volume; 3],
    /// Without those that somebody has begun to delete.
    pub complete: BTreeMap<String, Complete>,
    pub pinned: Vec<Pinned>,
    /// Of each `verify` in this round: the backups that it has named, and those for certain.
    pub verdicts: Vec<(BTreeSet<String>, BTreeSet<String>)>,
    /// Backups whose deletion has begun, but not succeeded.
    pub unsure: BTreeSet<String>,
    pub has_been_full: bool,
    /// Each running clean-up holds a clone.
    pub clean_ups: Arc<()>,
    pub faults: Faults,
    /// How many commands have succeeded, by name.
    pub successes: BTreeMap<&'static str, u64>,
}

#[derive(Clone)]
pub struct Run {
    pub world: World,
    pub model: Arc<Mutex<Model>>,
    pub is_encrypted: bool,
    /// The catalog is damaged too, so that what it records may be lost.
    pub damages_catalog: bool,
}

impl Run {
    pub fn model(&self) -> MutexGuard<'_, Model> {
        self.model.lock().unwrap()
    }

    pub fn client(&self, is_observer: bool) -> (Repository, Arc<Client>) {
        let clock = 1 + self.world.below(CLOCKS as u64 - 1) as usize;
        let client = Arc::new(Client { world: self.world.clone(), clock, is_observer, resumes_ms: Mutex::new(0) });
        let key = self.is_encrypted.then(|| Key::new(Hash::of(b"key")).unwrap());
        (Repository { reserve: 64 << 10, ..Repository::on(client.clone(), client.clone(), LOCATION, key) }, client)
    }

    pub fn any_complete(&self) -> Option<Complete> {
        let all: Vec<Complete> = self.model().complete.values().cloned().collect();
        (!all.is_empty()).then(|| self.world.pick(&all))
    }

    /// Whatever a restore delivers must be right, and what it neither delivers nor names must be zeros.
    pub async fn restore(&self, repository: &Repository, of: &Complete, on_damage: OnDamage) -> anyhow::Result<()> {
        let (sender, mut receiver) = channel::<Piece>(4);
        let mut left = of.content.clone();
        let receive = async {
            while let Some(Piece { offset, bytes }) = receiver.recv().await {
                for (number, found) in (offset / BLOCK as u64..).zip(bytes.chunks(BLOCK)) {
                    let is_right = left.remove(&number).is_some_and(|stamp| block(stamp) == found);
                    self.world.require(is_right, || format!("{} has a wrong block {number}", of.backup.name));
                }
            }
        };
        let skipped = tokio::join!(biased; repository.read_backup(&of.backup, on_damage, sender), receive).0?;
        left.retain(|number, _| !skipped.iter().any(|range| range.contains(&(number * BLOCK as u64))));
        self.world.require(left.is_empty(), || format!("{} silently lacks the blocks {left:?}", of.backup.name));
        Ok(())
    }

    /// The file that an error reports as lost.
    pub fn lost_file(error: &anyhow::Error) -> Option<String> {
        Some(error.downcast_ref::<Damaged>()?.file.strip_prefix(LOCATION)?.strip_prefix(": ")?.into())
    }

    fn require_injected(&self, path: Option<String>, what: &str, error: &anyhow::Error) {
        let is_injected = path.is_some_and(|path| self.world.state().hit.contains(&path));
        self.world.require(is_injected, || format!("{what} is lost: {error:#}"));
    }

    /// Restores everything from a read-only view. Returns the backups that injected damage has broken.
    pub async fn check_all(&self) -> BTreeSet<String> {
        let (observer, mut broken) = (self.client(true).0, BTreeSet::new());
        let all: Vec<Complete> = self.model().complete.values().cloned().collect();
        for of in all {
            let name = &of.backup.name;
            let (path, error) = match observer.backup(name).await {
                Err(error) => (Some(format!("backups/{name}.json")), error),
                Ok(found) => {
                    self.world.require(found == of.backup, || format!("the manifest of {name} has changed"));
                    let Err(error) = self.restore(&observer, &of, OnDamage::Fail).await else { continue };
                    (Run::lost_file(&error), error)
                }
            };
            self.require_injected(path, name, &error);
            broken.insert(name.clone());
        }
        let pinned: Vec<_> = self.model().pinned.iter().map(|it| (it.id, it.of.clone())).collect();
        for (id, of) in pinned {
            if let Err(error) = self.read_lazily(&observer, id, &of).await {
                self.require_injected(Run::lost_file(&error), &format!("the restore of {}", of.backup.name), &error);
            }
        }
        broken
    }

    /// Reads a few blocks around each that has data.
    pub async fn read_lazily(&self, repository: &Repository, id: uuid::Uuid, of: &Complete) -> anyhow::Result<()> {
        let restore = repository.restore(id, &of.backup.content()?, Arc::default()).await?;
        for first in of.content.keys().step_by(7).map(|number| number.saturating_sub(2)).collect::<Vec<_>>() {
            let mut bytes = restore.read_for_guest(first * BLOCK as u64, 5 * BLOCK as u64).await?.to_vec();
            bytes.resize(5 * BLOCK, 0);
            let expected = (first..first + 5).map(|at| of.content.get(&at).map_or(vec![0; BLOCK], |it| block(*it)));
            let is_right = bytes == expected.collect::<Vec<_>>().concat();
            self.world.require(is_right, || format!("a lazy restore of {} reads wrongly at {first}", of.backup.name));
        }
        Ok(())
    }

    /// `before` and `after` are the broken backups around a round, in which backups may heal but do not break.
    pub fn check_verdicts(&self, before: &BTreeSet<String>, after: &BTreeSet<String>, existed: &BTreeSet<String>) {
        let mut model = self.model();
        for (named, certain) in std::mem::take(&mut model.verdicts) {
            for name in model.complete.keys().filter(|name| existed.contains(*name)) {
                let (was, is) = (before.contains(name), after.contains(name));
                self.world.require(was || !certain.contains(name), || format!("verify names {name}, which is intact"));
                self.world.require(!was || !is || named.contains(name), || format!("verify does not name {name}"));
            }
        }
    }
}
