//! Snapshots of the state, each a file in the member's directory.
//!
//! The database names the newest one. A file is written under another name, synced and renamed before the database
//! names it, and only then are others removed: at any moment the one that is named is whole. What is not named is left
//! over from a crash, and goes at the next start. The same bytes are what other members are sent.
//!
//! One is built in the background while the leader may send another, and others read: who names, removes or looks for
//! the named file has its turn ([`Snapshots::turn`]), and the newest one stays named whoever comes last.

use super::database::{self, Database};
use super::snapshot_file::{self, DIRECTORY, SnapshotFile, read_file, write_file};
use super::types::Meta;
use super::validate::is_snapshot_name;
use anyhow::{Context, ensure};
use levee_meta_state::{Frozen, State};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The directory of snapshots.
#[derive(Clone)]
pub struct Snapshots {
    dir: Arc<PathBuf>,
    next: Arc<AtomicU64>,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Snapshots {
    pub fn open(member: &Path) -> anyhow::Result<Snapshots> {
        let dir = member.join(DIRECTORY);
        std::fs::create_dir_all(&dir).with_context(|| format!("cannot create the directory {}", dir.display()))?;
        Ok(Snapshots { dir: Arc::new(dir), next: Arc::default(), turn: Arc::default() })
    }

    pub fn path(&self, id: &str) -> PathBuf {
        snapshot_file::path_in(&self.dir, id)
    }

    /// Writes the state as the snapshot of `meta`; durable when this returns, but without its name.
    pub fn write(&self, meta: &Meta, state: &Frozen) -> anyhow::Result<PathBuf> {
        let partial = self.partial_path();
        let written = write_file(&partial, meta, state);
        if written.is_err() {
            let _ = std::fs::remove_file(&partial);
        }
        written.with_context(|| format!("cannot write a snapshot in {}", self.dir.display()))?;
        Ok(partial)
    }

    /// Makes a whole and durable file the newest snapshot, unless a newer one is.
    pub async fn publish(&self, database: &Database, partial: PathBuf, meta: &Meta) -> anyhow::Result<()> {
        ensure!(is_snapshot_name(&meta.snapshot_id), "no snapshot is called '{}'", meta.snapshot_id.escape_debug());
        let _turn = self.turn.lock().await;
        let newest = database.get::<Meta>(database::SNAPSHOT_META)?;
        if newest.is_some_and(|newest| newest.last_log_id > meta.last_log_id) {
            std::fs::remove_file(&partial)?;
            return Ok(());
        }
        let (dir, path) = (self.dir.clone(), self.path(&meta.snapshot_id));
        let rename = move || std::fs::rename(partial, path).and_then(|()| File::open(dir.as_path())?.sync_all());
        tokio::task::spawn_blocking(rename).await??;
        let named = meta.clone();
        let write = database.write(move |tx| {
            database::put(tx, database::SNAPSHOT_META, &named)?;
            tx.open_table(database::META)?.remove(database::SNAPSHOT)?;
            Ok(())
        });
        write.await?;
        self.tidy(Some(meta), false)?;
        Ok(())
    }

    /// The newest one; none if there is none, or if it is still where earlier versions kept it: the next one will be a
    /// file.
    pub async fn newest(&self, database: &Database) -> anyhow::Result<Option<(Meta, SnapshotFile)>> {
        let _turn = self.turn.lock().await;
        let Some(meta) = database.get::<Meta>(database::SNAPSHOT_META)? else { return Ok(None) };
        match SnapshotFile::open(self.path(&meta.snapshot_id)).await {
            Ok(file) => Ok(Some((meta, file))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Reads and checks a snapshot.
    pub fn read(&self, meta: &Meta) -> anyhow::Result<State> {
        let path = self.path(&meta.snapshot_id);
        read_file(&path, meta).with_context(|| format!("the snapshot {} cannot be read", path.display()))
    }

    /// A file to receive another member's snapshot in.
    pub async fn receive(&self) -> io::Result<SnapshotFile> {
        SnapshotFile::receive(self.partial_path()).await
    }

    /// Removes all but the newest one, and what was begun before this start if `all`.
    pub fn tidy(&self, newest: Option<&Meta>, all: bool) -> io::Result<()> {
        let keep = newest.map(|meta| self.path(&meta.snapshot_id));
        for entry in std::fs::read_dir(self.dir.as_path())? {
            let path = entry?.path();
            let partial = path.extension().is_some_and(|e| e == "partial");
            if Some(&path) != keep.as_ref() && (all || !partial) {
                std::fs::remove_file(&path)?;
            }
        }
        Ok(())
    }

    fn partial_path(&self) -> PathBuf {
        let n = self.next.fetch_add(1, Ordering::Relaxed);
        self.dir.join(format!("{}-{n}.partial", std::process::id()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_meta_state::Found;
    use uuid::Uuid;

    fn state() -> State {
        let mut state = State::default();
        state.apply(&Found { cluster: Uuid::from_u128(7) }).expect("founded");
        state
    }

    fn meta(id: &str) -> Meta {
        Meta { last_log_id: None, last_membership: Default::default(), snapshot_id: id.into() }
    }

    #[test]
    fn what_was_written_is_read_and_every_damage_is_found() {
        let base = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(base.path()).unwrap();
        let partial = snapshots.write(&meta("1-1-5"), &state().freeze()).unwrap();
        std::fs::rename(partial, snapshots.path("1-1-5")).unwrap();
        assert_eq!(snapshots.read(&meta("1-1-5")).unwrap(), state());
        assert!(snapshots.read(&meta("1-1-6")).is_err(), "there is none");
        let path = snapshots.path("1-1-5");
        let good = std::fs::read(&path).unwrap();
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 0x20;
            std::fs::write(&path, bad).unwrap();
            assert!(snapshots.read(&meta("1-1-5")).is_err(), "byte {at}");
            std::fs::write(&path, &good[..at]).unwrap();
            assert!(snapshots.read(&meta("1-1-5")).is_err(), "{at} bytes");
        }
    }

    /// A snapshot of a state that no other index has.
    fn meta_at(index: u64) -> Meta {
        let last = crate::raft::types::log_id(1, 1, index);
        Meta { last_log_id: Some(last), ..meta(&format!("1-1-{index}")) }
    }

    async fn build(snapshots: &Snapshots, database: &Database, index: u64) {
        let partial = snapshots.write(&meta_at(index), &state().freeze()).unwrap();
        snapshots.publish(database, partial, &meta_at(index)).await.unwrap();
    }

    #[tokio::test]
    async fn one_that_was_built_too_slowly_does_not_take_the_place_of_what_the_leader_sent() {
        let base = tempfile::tempdir().unwrap();
        let (database, snapshots) = (Database::open(base.path(), 1, 2).unwrap(), Snapshots::open(base.path()).unwrap());
        let slow = snapshots.write(&meta_at(5), &state().freeze()).unwrap();
        build(&snapshots, &database, 9).await;
        snapshots.publish(&database, slow.clone(), &meta_at(5)).await.unwrap();
        let (newest, _) = snapshots.newest(&database).await.unwrap().expect("a snapshot");
        assert_eq!(newest, meta_at(9), "the log before it may be gone already");
        assert_eq!(snapshots.read(&newest).unwrap(), state());
        assert!(!slow.exists() && !snapshots.path("1-1-5").exists());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn whoever_looks_for_the_newest_while_others_are_made_finds_one() {
        let base = tempfile::tempdir().unwrap();
        let (database, snapshots) = (Database::open(base.path(), 1, 2).unwrap(), Snapshots::open(base.path()).unwrap());
        build(&snapshots, &database, 1).await;
        let (writer, named) = (database.clone(), snapshots.clone());
        let building = tokio::spawn(async move {
            for index in 2..60 {
                build(&named, &writer, index).await;
            }
        });
        while !building.is_finished() {
            assert!(snapshots.newest(&database).await.unwrap().is_some(), "a leader without one would end");
        }
        building.await.unwrap();
    }

    #[test]
    fn only_the_newest_is_kept() {
        let base = tempfile::tempdir().unwrap();
        let snapshots = Snapshots::open(base.path()).unwrap();
        let names = || {
            let files = std::fs::read_dir(base.path().join("snapshots")).unwrap();
            let mut names: Vec<_> = files.map(|f| f.unwrap().file_name().into_string().unwrap()).collect();
            names.sort();
            names
        };
        for id in ["1-1-5", "1-1-9"] {
            let partial = snapshots.write(&meta(id), &state().freeze()).unwrap();
            std::fs::rename(partial, snapshots.path(id)).unwrap();
        }
        std::fs::write(base.path().join("snapshots/7-0.partial"), b"torn").unwrap();
        snapshots.tidy(Some(&meta("1-1-9")), false).unwrap();
        assert_eq!(names(), ["1-1-9.snapshot", "7-0.partial"]);
        snapshots.tidy(Some(&meta("1-1-9")), true).unwrap();
        assert_eq!(names(), ["1-1-9.snapshot"]);
    }
}
