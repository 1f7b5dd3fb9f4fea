//! Locks: several backups are written at a time, but none during a clean-up. Readers take no lock.
//!
//! Everybody writes and announces a lock before looking for others, so of two that exclude each other at least one sees
//! the other. Locks are renewed. A holder that could not renew its lock in time does not complete its work, long before
//! others count the lock as stale. The lock of a process on this machine is stale exactly when the process has ended.

use crate::catalog::{Catalog, Event};
use crate::crew;
use crate::document::{self, Versions};
use crate::host::Moment;
use crate::limits::{MAX_MARK, RENEWAL, STALE, VALID};
use crate::process::Process;
use crate::repository::{Repository, is_damage};
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::task::JoinHandle;
use uuid::Uuid;

const MARKS: &str = "users/";
const FORMAT: u32 = 1;
const VERSIONS: Versions = Versions { newest: FORMAT, checked_from: FORMAT + 1 };

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Mark {
    /// For a person.
    by: String,
    /// Nobody else may work beside it.
    alone: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    process: Option<Process>,
    /// By the holder's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    renewed_ms: Option<u64>,
}

/// What a lock is taken for.
#[derive(Clone, Copy)]
pub enum Purpose<'a> {
    Backup(&'a str),
    CleanUp,
}

/// A lock that is held. Without [`User::leave`], it stays until it is stale.
pub struct User {
    repository: Repository,
    id: Uuid,
    /// Seconds of uptime at which the last successful renewal began.
    renewed: Arc<AtomicU64>,
    renewal: JoinHandle<()>,
}

fn path_of(id: Uuid) -> String {
    format!("{MARKS}{id}")
}

impl Repository {
    /// Takes a lock. The catalog is as of a moment at which no conflicting lock was left.
    pub(crate) async fn enter(&self, purpose: Purpose<'_>) -> Result<(User, Catalog)> {
        let (id, alone) = (self.host.new_id(), matches!(purpose, Purpose::CleanUp));
        let mark = Mark { by: self.host.name(), alone, process: self.host.process(), renewed_ms: None };
        let renewed = Arc::new(AtomicU64::new(self.host.uptime().as_secs()));
        let renewal = tokio::spawn(self.clone().renew(id, mark.clone(), renewed.clone()));
        let user = User { repository: self.clone(), id, renewed, renewal };
        let mut events = vec![Event::Locked { lock: id, exclusive: alone }];
        if let Purpose::Backup(name) = purpose {
            events.push(Event::Writing(name.into()));
        }
        let entered = async {
            let announce = || async {
                self.write_mark(id, mark.clone()).await?;
                self.record(events.clone()).await
            };
            if alone { self.with_reserve(announce).await } else { announce().await }?;
            self.check_others(Some(&user), alone).await
        };
        match entered.await {
            Ok(catalog) => Ok((user, catalog)),
            Err(e) => {
                user.leave().await;
                Err(e)
            }
        }
    }

    async fn write_mark(&self, id: Uuid, mark: Mark) -> Result<()> {
        let mark = Mark { renewed_ms: Some(self.host.now_ms()), ..mark };
        self.store.write(&path_of(id), document::encode(&mark, FORMAT)?.into()).await
    }

    async fn renew(self, id: Uuid, mark: Mark, renewed: Arc<AtomicU64>) {
        loop {
            self.host.sleep(RENEWAL).await;
            let begun = self.host.uptime().as_secs();
            // A lock that has expired stays so: a clean-up may have run meanwhile.
            if self.is_valid(&renewed) && self.write_mark(id, mark.clone()).await.is_ok() && self.is_valid(&renewed) {
                renewed.store(begun, Ordering::Relaxed);
            }
        }
    }

    fn is_valid(&self, renewed: &AtomicU64) -> bool {
        self.host.uptime().as_secs().saturating_sub(renewed.load(Ordering::Relaxed)) < VALID.as_secs()
    }

    /// By the store's clock. `None`: there is no such file.
    pub(crate) async fn modified_ms(&self, path: &str) -> Result<Option<u64>> {
        let Some(found) = self.store.stat(path).await? else { return Ok(None) };
        found.modified_ms.context("the repository does not report when files were written").map(Some)
    }

    /// Fails if this lock conflicts with the caller's, and removes it if it is stale. Returns its id if it is gone.
    /// Without the store's time, only the lock of an ended process is stale.
    async fn check_lock(self, id: Uuid, now: Option<Moment>, alone: bool) -> Result<Option<Uuid>> {
        let path = path_of(id);
        let Some(store_ms) = self.modified_ms(&path).await? else { return Ok(Some(id)) };
        let mark = match self.read(&path, MAX_MARK).await {
            Ok(None) => return Ok(Some(id)),
            Ok(Some(bytes)) => document::decode::<Mark>(&self.shown(&path), &bytes, VERSIONS).map_err(Into::into),
            Err(error) => Err(error),
        };
        let mark = match mark {
            // A newer release may have other rules for expiry.
            Err(error) if !is_damage(&error) => return Err(error),
            mark => mark,
        };
        let renewed = Moment { store_ms, host_ms: mark.as_ref().ok().and_then(|mark| mark.renewed_ms) };
        let has_ended = mark.as_ref().ok().and_then(|mark| mark.process.as_ref()?.has_ended());
        if has_ended.unwrap_or_else(|| now.is_some_and(|now| now.is_apart(&renewed, STALE))) {
            return self.remove(&path).await.map(|()| Some(id));
        }
        let mark = mark.context("a lock of the repository cannot be read")?;
        ensure!(!mark.alone, "the repository is being cleaned up (by {}): try again later", mark.by);
        ensure!(!alone, "the repository is in use (by {}): try again later", mark.by);
        Ok(None)
    }

    /// Fails if a lock conflicts with that of `user`. Returns the catalog, without the locks that are gone.
    pub(crate) async fn check_others(&self, user: Option<&User>, alone: bool) -> Result<Catalog> {
        let now = async {
            match user {
                Some(user) => user.now().await.map(Some),
                None => Ok(None),
            }
        };
        let (now, mut catalog, listed) = tokio::try_join!(biased; now, self.catalog(), self.store.list(MARKS))?;
        let known = catalog.locks.iter().filter(|(_, exclusive)| alone || **exclusive).map(|(id, _)| *id);
        let known = known.filter(|_| !mutant!("the listing of locks is trusted"));
        let mut others: BTreeSet<Uuid> =
            listed.iter().filter_map(|entry| entry.name.parse().ok()).chain(known).collect();
        others.retain(|id| user.is_none_or(|user| user.id != *id));
        let checks: Vec<_> = others.into_iter().map(|id| self.clone().check_lock(id, now, alone)).collect();
        for gone in crew::all(checks).await?.into_iter().flatten() {
            catalog.locks.remove(&gone);
        }
        Ok(catalog)
    }
}

impl User {
    pub fn path(&self) -> String {
        path_of(self.id)
    }

    /// The store's time is that of the last renewal.
    pub async fn now(&self) -> Result<Moment> {
        let store_ms = self.repository.modified_ms(&path_of(self.id)).await?;
        let store_ms = store_ms.context("this command's lock on the repository was removed: try again")?;
        Ok(Moment { store_ms, host_ms: Some(self.repository.host.now_ms()) })
    }

    /// Whether nobody can have counted the lock as stale so far.
    pub fn is_valid(&self) -> bool {
        self.repository.is_valid(&self.renewed)
    }

    /// Fails if the lock was removed, or may have counted as stale at any time.
    pub async fn check(&self) -> Result<()> {
        self.now().await?;
        ensure!(self.is_valid(), "the repository was unreachable for over {} s: try again", VALID.as_secs());
        Ok(())
    }

    pub async fn leave(self) {
        self.renewal.abort();
        // It becomes stale otherwise.
        let _ = self.repository.remove(&path_of(self.id)).await;
    }
}

impl Drop for User {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}
