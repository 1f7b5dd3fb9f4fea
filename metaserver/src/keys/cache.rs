//! The projects' keys in this member's memory.
//!
//! Every member unwraps all of them in advance and keeps them, so that neither a gateway's restart nor a change of
//! leader needs a provider. It asks the provider again now and then, to report an outage before a restart meets it.

use super::provider::ProviderArgs;
use crate::limits::{KEY_WAIT, PROVIDER_CHECK};
pub use levee_leader::health::KeyReport;
use levee_meta_state::{ProjectKey, ProviderKey};
use levee_proto::api::{Problem, ProblemKind};
use levee_trust::WrappingKey;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;
use tokio::time::timeout;

/// By project and fingerprint. Dropping an entry ends the task that fills it.
type Entries = BTreeMap<(String, String), watch::Receiver<Entry>>;

#[derive(Default)]
struct Entry {
    key: Option<WrappingKey>,
    /// Why the last call of the provider has failed.
    problem: Option<String>,
}

pub struct ProjectKeys {
    pub providers: Arc<ProviderArgs>,
    entries: Mutex<Entries>,
    /// While this member leads: the other members whose last report had failures.
    failing_members: Mutex<BTreeMap<u64, KeyReport>>,
}

impl ProjectKeys {
    pub fn new(providers: ProviderArgs) -> ProjectKeys {
        ProjectKeys { providers: Arc::new(providers), entries: Mutex::default(), failing_members: Mutex::default() }
    }

    /// Unwraps these keys in the background, and forgets all others.
    pub fn follow(&self, keys: &BTreeMap<String, ProjectKey>) {
        self.entries().retain(|(project, print), _| keys.get(project).is_some_and(|key| key.find(print).is_some()));
        for (project, key) in keys {
            key.all().for_each(|key| drop(self.entry(project, key)));
        }
    }

    /// The refusal reaches the project's users, so it does not describe the provider.
    pub async fn get(&self, project: &str, key: &ProviderKey) -> Result<WrappingKey, Problem> {
        let mut entry = self.entry(project, key);
        let tried = timeout(KEY_WAIT, entry.wait_for(|entry| entry.key.is_some() || entry.problem.is_some())).await;
        tried.ok().and_then(|entry| entry.ok()?.key.clone()).ok_or_else(|| {
            let detail = format!("key provider '{}' does not unwrap the key: `levee doctor` says why", key.provider);
            Problem::new(ProblemKind::Conflict, detail)
        })
    }

    /// The projects whose provider fails, and why.
    pub fn problems(&self) -> BTreeMap<String, String> {
        self.entries()
            .iter()
            .filter_map(|((of, _), entry)| Some((of.clone(), entry.borrow().problem.clone()?)))
            .collect()
    }

    pub fn report(&self) -> KeyReport {
        let mut report = KeyReport::default();
        for ((project, fingerprint), entry) in self.entries().iter() {
            let entry = entry.borrow();
            if let Some(problem) = &entry.problem {
                report.failing.insert(project.clone());
                report.reason.get_or_insert_with(|| problem.clone());
            } else if entry.key.is_some() {
                report.usable.insert(fingerprint.clone());
            }
        }
        report
    }

    pub fn failing_members(&self) -> MutexGuard<'_, BTreeMap<u64, KeyReport>> {
        self.failing_members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many keys are unwrapped.
    pub fn loaded(&self) -> usize {
        self.entries().values().filter(|entry| entry.borrow().key.is_some()).count()
    }

    fn entry(&self, project: &str, key: &ProviderKey) -> watch::Receiver<Entry> {
        let begin = || {
            let (sender, entry) = watch::channel(Entry::default());
            tokio::spawn(keep_unwrapped(self.providers.clone(), project.into(), key.clone(), sender));
            entry
        };
        self.entries().entry((project.into(), key.fingerprint.clone())).or_insert_with(begin).clone()
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn keep_unwrapped(providers: Arc<ProviderArgs>, project: String, key: ProviderKey, entry: watch::Sender<Entry>) {
    loop {
        let pause = match providers.unwrap_key(&project, &key).await {
            Ok(plain) => {
                entry.send_replace(Entry { key: Some(plain), problem: None });
                PROVIDER_CHECK.1
            }
            Err(e) => {
                let why = format!("key provider {} fails for project {project}: {e:#}", key.provider);
                if entry.borrow().problem.is_none() {
                    tracing::warn!("{why}");
                }
                entry.send_modify(|entry| entry.problem = Some(why));
                PROVIDER_CHECK.0
            }
        };
        if timeout(pause, entry.closed()).await.is_ok() {
            return;
        }
    }
}
