//! A medium that fails to keep what was written, and what a start makes of it.

use super::*;
use levee_meta_state::LEVEL;
use redb::{BackendError, StorageBackend};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// A file as the system shows it, and what of it is on the medium. A failed sync is told once; what it was about can be
/// read as before, and is never written.
#[derive(Clone, Debug, Default)]
struct Medium {
    shown: Arc<Mutex<Vec<u8>>>,
    kept: Arc<Mutex<Vec<u8>>>,
    fails: Arc<AtomicBool>,
}

impl StorageBackend for Medium {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.shown.lock().unwrap().len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let at = offset as usize;
        out.copy_from_slice(&self.shown.lock().unwrap()[at..at + out.len()]);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.shown.lock().unwrap().resize(len as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        if self.fails.load(Ordering::Relaxed) {
            return Err(io::Error::other("the medium does not take it").into());
        }
        let shown = self.shown.lock().unwrap().clone();
        *self.kept.lock().unwrap() = shown;
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let at = offset as usize;
        self.shown.lock().unwrap()[at..at + data.len()].copy_from_slice(data);
        Ok(())
    }
}

fn create(medium: &Medium) -> redb::Database {
    redb::Database::builder().create_with_backend(medium.clone()).expect("a database")
}

fn save_vote(file: &redb::Database, term: u64) -> Result<(), redb::Error> {
    commit(file, |tx| put(tx, VOTE, &Vote::new(term, 1)))
}

/// The vote in a file with this content.
fn vote_in(content: &[u8]) -> Option<Vote> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join(NAME), content).unwrap();
    let file = open_file(dir.path(), NAME).unwrap();
    let table = file.begin_read().unwrap().open_table(META).unwrap();
    table.get(VOTE).unwrap().map(|bytes| serde_json::from_slice(bytes.value()).unwrap())
}

#[test]
fn after_a_write_that_did_not_last_nothing_is_written_and_what_is_read_may_not_last() {
    let medium = Medium::default();
    let file = create(&medium);
    save_vote(&file, 1).expect("a vote");
    medium.fails.store(true, Ordering::Relaxed);
    save_vote(&file, 2).expect_err("it does not last");
    medium.fails.store(false, Ordering::Relaxed);
    save_vote(&file, 3).expect_err("nothing is trusted after that: openraft hears of it, and the member ends");
    drop(file);
    let (shown, kept) = (medium.shown.lock().unwrap().clone(), medium.kept.lock().unwrap().clone());
    assert_eq!(vote_in(&kept).map(|vote| vote.leader_id.term), Some(1));
    // Why a start writes anew what it reads: this vote would be answered for, and gone after a loss of power.
    assert!(shown != kept && vote_in(&shown).is_some());
}

#[test]
fn a_start_trusts_only_what_it_has_written_itself() {
    let dir = tempfile::tempdir().unwrap();
    let first = Database::open(dir.path(), 1, LEVEL).expect("new");
    save_vote(&first.file, 7).expect("a vote");
    let folder = first.folder();
    drop(first);
    let path = dir.path().join(NAME);
    let before = std::fs::metadata(&path).unwrap().ino();
    let again = Database::open(dir.path(), 1, LEVEL).expect("as it was");
    assert_ne!(std::fs::metadata(&path).unwrap().ino(), before, "the file was written anew");
    assert_eq!(again.get::<Vote>(VOTE).unwrap(), Some(Vote::new(7, 1)));
    assert_eq!(again.folder(), folder);
}

#[test]
fn a_term_without_room_is_told_at_the_start_and_one_that_goes_on_alone_has_room() {
    let dir = tempfile::tempdir().unwrap();
    let database = Database::open(dir.path(), 1, LEVEL).expect("new");
    let id = log_id(4, 1, 0);
    let entry = Entry { log_id: id, payload: EntryPayload::Blank };
    let row = serde_json::to_vec(&entry).unwrap();
    let poison = Vote::new_committed(u64::MAX, 7);
    commit(&database.file, |tx| {
        put(tx, VOTE, &poison)?;
        tx.open_table(LOG)?.insert(0, row.as_slice())?;
        Ok(())
    })
    .expect("what earlier versions took");
    let told = database.check_term().expect_err("no election is possible").to_string();
    assert!(told.contains("levee meta replace") && told.contains("recover"), "{told}");
    let batch = Batch { level: LEVEL, at_ms: 0, commands: vec![] };
    database.begin_alone(1, "http://127.0.0.1:1", database.folder(), batch).expect("alone");
    database.check_term().expect("there is room");
    assert_eq!(database.last_entry().unwrap().expect("the batch").log_id.leader_id.term, 5);
}

/// The content of every file in a member's directory.
fn files(dir: &Path) -> BTreeMap<std::path::PathBuf, Vec<u8>> {
    let entries = [dir.into(), dir.join(snapshot_file::DIRECTORY)].into_iter().flat_map(std::fs::read_dir).flatten();
    let paths = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
    paths.map(|path| (path.clone(), std::fs::read(path).unwrap())).collect()
}

#[track_caller]
fn assert_refused_as_newer(dir: &Path, level: u32, file: &str) {
    let before = files(dir);
    let message = format!("{:#}", Database::open(dir, 1, level).err().expect("a refusal"));
    assert!(message.contains("written by a newer Levee") && message.contains(file), "{message}");
    assert!(!message.contains("damaged") && !message.contains("empty it"), "{message}");
    assert!(files(dir) == before, "the directory has changed");
}

/// A member's directory after one transaction. The writer thread closes the file late, so this is a copy of it.
fn directory_after(work: impl FnOnce(&WriteTransaction) -> Result<(), redb::Error>) -> tempfile::TempDir {
    let (first, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let database = Database::open(first.path(), 1, LEVEL).expect("new");
    commit(&database.file, work).unwrap();
    for name in [NAME, "LOCK"] {
        std::fs::copy(first.path().join(name), copy.path().join(name)).unwrap();
    }
    copy
}

#[test]
fn a_database_of_a_newer_release_is_refused_unchanged() {
    assert_refused_as_newer(directory_after(|tx| put(tx, FORMAT, &2)).path(), LEVEL, NAME);
    for level in [LEVEL + 1, LEVEL] {
        let batch = serde_json::json!({ "level": level, "at_ms": 0, "commands": [{ "unknown-command": {} }] });
        let id = log_id(1, 1, 0);
        let entry = serde_json::json!({ "log_id": id, "payload": { "Normal": batch } }).to_string();
        let dir = directory_after(|tx| Ok(tx.open_table(LOG)?.insert(0, entry.as_bytes()).map(drop)?));
        assert_refused_as_newer(dir.path(), LEVEL, NAME);
    }

    // Each of redb's two commit slots begins with the version of its file format.
    let dir = directory_after(|_| Ok(()));
    let mut bytes = std::fs::read(dir.path().join(NAME)).unwrap();
    (bytes[64], bytes[192]) = (bytes[64] + 1, bytes[192] + 1);
    std::fs::write(dir.path().join(NAME), bytes).unwrap();
    assert_refused_as_newer(dir.path(), LEVEL, NAME);
}

#[test]
fn a_snapshot_of_a_newer_release_is_refused_unchanged() {
    let meta = Meta { last_log_id: None, last_membership: Default::default(), snapshot_id: "1-1-5".into() };
    let dir = directory_after(|tx| put(tx, SNAPSHOT_META, &meta));
    let path = crate::raft::Snapshots::open(dir.path()).unwrap().path("1-1-5");
    snapshot_file::write_file(&path, &meta, &levee_meta_state::State::default().freeze()).unwrap();
    assert_refused_as_newer(dir.path(), LEVEL - 1, "1-1-5.snapshot");
    std::fs::write(&path, b"LVMETA2\nand a layout that is not known").unwrap();
    assert_refused_as_newer(dir.path(), LEVEL, "1-1-5.snapshot");
}
