//! Who works on a repository: several at a time, but nobody beside a clean-up.
//!
//! Everybody leaves a mark before looking for the marks of others, so of two that exclude each other at least one sees
//! the other. Marks are renewed; the repository's own clock tells how old they are. Whoever was stopped for so long
//! that his may count as stale does not complete his work. Of a process that was killed on this machine it is known at
//! once that it has gone.

use crate::limits::{MAX_MARK, RENEWAL, STALE, VALID};
use crate::process::Process;
use crate::repository::Repository;
use anyhow::{Context, Result, ensure};
use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};
use tokio::task::JoinHandle;
use uuid::Uuid;

const MARKS: &str = "users/";
const FORMAT: u32 = 1;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Mark {
    /// For a person.
    by: String,
    /// Nobody else may work beside it.
    alone: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    process: Option<Process>,
}

/// Somebody at work. Who does not [leave](User::leave) counts as gone after a while.
pub struct User {
    repository: Repository,
    path: String,
    renewed: Arc<AtomicU64>,
    renewal: JoinHandle<()>,
}

/// Seconds of a clock that goes on while the machine sleeps.
fn now() -> u64 {
    clock_gettime(ClockId::CLOCK_BOOTTIME).map_or(0, |time| time.tv_sec().unsigned_abs())
}

fn age(renewed: &AtomicU64) -> Duration {
    Duration::from_secs(now().saturating_sub(renewed.load(Ordering::Relaxed)))
}

impl Repository {
    pub(crate) async fn enter(&self, alone: bool) -> Result<User> {
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let mark =
            Mark { by: format!("process {} on {}", std::process::id(), host.trim()), alone, process: Process::own() };
        let path = format!("{MARKS}{}", Uuid::new_v4());
        let bytes = serde_json::to_vec(&levee_format::versioned(&mark, FORMAT))?;
        let renewed = Arc::new(AtomicU64::new(now()));
        self.save(&path, bytes.clone()).await?;
        let renewal = tokio::spawn(renew(self.clone(), path.clone(), bytes, renewed.clone()));
        let user = User { repository: self.clone(), path, renewed, renewal };
        match user.others(alone).await {
            Ok(()) => Ok(user),
            Err(e) => {
                user.leave().await;
                Err(e)
            }
        }
    }

    /// Works on the repository, and leaves it whatever comes of that.
    pub(crate) async fn work<T>(&self, alone: bool, work: impl AsyncFnOnce(&User) -> Result<T>) -> Result<T> {
        let user = self.enter(alone).await?;
        let outcome = work(&user).await;
        user.leave().await;
        outcome
    }

    pub(crate) async fn marked_at(&self, path: &str) -> Result<Option<SystemTime>> {
        match self.operator.stat(path).await {
            Ok(found) => {
                Ok(Some(found.last_modified().context("the repository does not tell when it was written")?.into()))
            }
            Err(e) if e.kind() == opendal::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(self.failed(&e)),
        }
    }
}

async fn renew(repository: Repository, path: String, bytes: Vec<u8>, renewed: Arc<AtomicU64>) {
    loop {
        tokio::time::sleep(RENEWAL).await;
        let begun = now();
        // A mark that has expired stays so: a clean-up may have run meanwhile.
        if repository.save(&path, bytes.clone()).await.is_ok() && age(&renewed) < VALID {
            renewed.store(begun, Ordering::Relaxed);
        }
    }
}

impl User {
    /// Looks for somebody beside whom one cannot work, and takes away the marks of those who are gone.
    async fn others(&self, alone: bool) -> Result<()> {
        let repository = &self.repository;
        let marks = async { repository.operator.list(MARKS).await.map_err(|e| repository.failed(&e)) };
        let (now, marks) = tokio::try_join!(self.now(), marks)?;
        for entry in marks {
            let path = entry.path();
            if path == self.path || path.ends_with('/') {
                continue;
            }
            let Some(at) = repository.marked_at(path).await? else { continue };
            let Some(bytes) = repository.read(path, MAX_MARK).await? else { continue };
            let mark = match levee_format::from_json::<Mark>(repository.shown(path), &bytes, FORMAT) {
                // A newer release may have other rules for expiry.
                Err(error) if error.is_newer() => return Err(error.into()),
                mark => mark,
            };
            let process = mark.as_ref().ok().and_then(|mark| mark.process.as_ref());
            if now.duration_since(at).is_ok_and(|age| age > STALE) || process.is_some_and(Process::has_ended) {
                repository.operator.delete(path).await.map_err(|e| repository.failed(&e))?;
                continue;
            }
            let mark = mark.context("a lock of the repository cannot be read")?;
            ensure!(!mark.alone, "the repository is being cleaned up (by {}): try again later", mark.by);
            ensure!(!alone, "the repository is in use (by {}): try again later", mark.by);
        }
        Ok(())
    }

    /// The time, by the repository's clock.
    pub async fn now(&self) -> Result<SystemTime> {
        self.repository
            .marked_at(&self.path)
            .await?
            .context("this command's lock on the repository was removed: try again")
    }

    /// Fails if the mark was removed, or may have counted as stale at any time.
    pub async fn check(&self) -> Result<()> {
        self.now().await?;
        ensure!(age(&self.renewed) < VALID, "the repository was unreachable for over {} s: try again", VALID.as_secs());
        Ok(())
    }

    pub async fn leave(self) {
        self.renewal.abort();
        // It becomes stale otherwise.
        let _ = self.repository.operator.delete(&self.path).await;
    }
}

impl Drop for User {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}
