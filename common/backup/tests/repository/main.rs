//! Backups of disks that only exist as a model, in a folder.

use levee_backup::*;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::sync::mpsc::channel;
use uuid::Uuid;

mod failures;

const GIB: u64 = 1 << 30;
const SIZE: u64 = 2 * GIB + 2 * REGION;

/// What each block holds, as the number that fills it; absent: zeros.
type Model = BTreeMap<u64, u8>;

struct Place {
    dir: TempDir,
    repository: Repository,
}

async fn place() -> Place {
    let dir = tempfile::tempdir().unwrap();
    let repository = Repository::create(&dir.path().join("backups").to_string_lossy(), None).await.unwrap();
    Place { dir, repository }
}

fn disk(version: u64, size: u64) -> Disk {
    Disk { volume: 1, version, size, created_ms: version, ..Disk::default() }
}

/// Changes as a volume would tell them: of whole regions, or of the blocks in `parts`.
fn changes(model: &Model, parts: impl IntoIterator<Item = Range<u64>>) -> Vec<Change> {
    let block = BLOCK as u64;
    let blocks: BTreeSet<u64> = parts.into_iter().flat_map(|part| part.start / block..part.end / block).collect();
    let mut changes: BTreeMap<u64, Change> = BTreeMap::new();
    for number in blocks {
        let region = number * block / REGION;
        let change = changes.entry(region).or_insert(Change { region, changed: vec![], data: vec![] });
        let at = (number % u64::from(REGION_BLOCKS)) as u16;
        change.changed.push(at..at + 1);
        change.data.extend(model.get(&number).map(|byte| (at, vec![*byte; BLOCK])));
    }
    changes.into_values().collect()
}

async fn write(repository: &Repository, name: &str, disk: Disk, since: Option<&Backup>, all: Vec<Change>) -> Written {
    let (sender, receiver) = channel(1);
    let sending = async {
        for change in all {
            sender.send(change).await.unwrap();
        }
        drop(sender);
    };
    tokio::join!(repository.write(NewBackup::plain(name, disk), since, receiver), sending).0.unwrap()
}

async fn read(repository: &Repository, backup: &Backup) -> Model {
    let (sender, mut receiver) = channel(4);
    let reading = async {
        let mut model = Model::new();
        while let Some(Piece { offset, bytes }) = receiver.recv().await {
            for (number, block) in (offset / BLOCK as u64..).zip(bytes.chunks(BLOCK)) {
                assert!(block.iter().all(|byte| *byte == block[0]) && block.len() == BLOCK);
                assert_eq!(model.insert(number, block[0]), None, "block {number} came twice");
            }
        }
        model
    };
    let (read, model) = tokio::join!(repository.read_backup(backup, OnDamage::Fail, sender), reading);
    read.unwrap();
    model
}

const AT_ONCE: CleanOptions = CleanOptions { grace: Duration::ZERO, allow_empty: true, allow_missing: false };

/// Marks and deletes. Returns how many objects are deleted.
async fn clean(repository: &Repository) -> anyhow::Result<u64> {
    Ok(repository.clean(AT_ONCE).await?.deleted.objects + repository.clean(AT_ONCE).await?.deleted.objects)
}

async fn backups(repository: &Repository) -> Vec<Backup> {
    let inventory = repository.inventory().await.unwrap();
    assert!(inventory.unreadable.is_empty(), "{:?}", inventory.unreadable);
    inventory.backups
}

async fn problems(repository: &Repository, backup: &Backup) -> Vec<String> {
    repository.verify(std::slice::from_ref(backup)).await.unwrap().findings.into_iter().map(|it| it.problem).collect()
}

async fn begin_restore(repository: &Repository, name: &str) -> Restore {
    let BegunRestore { id, backup, unrecorded } = repository.begin_restore(name).await.unwrap();
    assert!(unrecorded.is_none());
    repository.restore(id, &backup.content().unwrap(), Arc::default()).await.unwrap()
}

/// A manifest as 0.2.0 wrote it, without a version and a checksum.
fn unversioned(manifest: &str) -> String {
    let mut fields: serde_json::Map<_, _> = serde_json::from_str(manifest).unwrap();
    fields.retain(|name, _| name != "format" && name != "sha256");
    serde_json::to_string(&fields).unwrap()
}

fn files(dir: &Path) -> Vec<std::path::PathBuf> {
    std::fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}

#[tokio::test]
async fn an_ordered_read_sends_whole_regions_in_order() {
    let Place { repository, .. } = &place().await;
    let (size, blocks) = (SIZE - BLOCK as u64, u64::from(REGION_BLOCKS));
    // The first region takes longest, and there are more regions than are read at once.
    let regions: Vec<u64> = (0..40).chain([300, size / REGION]).collect();
    let model: Model = (0..blocks).chain(regions.iter().map(|it| it * blocks + 7)).map(|block| (block, 9)).collect();
    let parts = model.keys().map(|block| block * BLOCK as u64..(block + 1) * BLOCK as u64);
    let backup = write(repository, "v@1", disk(1, size), None, changes(&model, parts)).await.commit().await.unwrap();
    let (sender, mut receiver) = channel(1);
    let reading = async {
        let mut found = vec![];
        while let Some(Piece { offset, bytes }) = receiver.recv().await {
            found.push((offset, bytes.len() as u64, bytes[7 * BLOCK]));
        }
        found
    };
    let (read, found) = tokio::join!(repository.read_in_order(&backup, OnDamage::Fail, sender), reading);
    assert_eq!(read.unwrap(), []);
    assert_eq!(found, Vec::from_iter(regions.iter().map(|it| (it * REGION, REGION.min(size - it * REGION), 9))));
}

/// A few blocks change from one backup to the next, so often that regions come to be in many objects.
#[tokio::test]
async fn every_backup_of_a_chain_holds_what_the_disk_held() {
    let Place { repository, .. } = &place().await;
    let (mut model, mut since, mut kept) = (Model::new(), None::<Backup>, vec![]);
    for version in 1..=40_u64 {
        let mut parts = vec![];
        for start in [version * 5 % 900, 1020, 262_144 + version, SIZE / BLOCK as u64 - 3] {
            let blocks = start..start + 3;
            let zeros = (version + start) % 3 == 0;
            model.retain(|block, _| !blocks.contains(block));
            model.extend(blocks.clone().filter(|_| !zeros).map(|block| (block, version as u8)));
            parts.push(blocks.start * BLOCK as u64..blocks.end * BLOCK as u64);
        }
        let parts = match &since {
            Some(since) => repository.widen(since, &parts).await.unwrap().unwrap(),
            None => parts,
        };
        let name = format!("vol@{version}");
        let all = changes(&model, parts);
        let backup = write(repository, &name, disk(version, SIZE), since.as_ref(), all).await.commit().await.unwrap();
        kept.push((backup.clone(), model.clone()));
        since = Some(backup);
    }
    assert_eq!(self::backups(repository).await, kept.iter().map(|(backup, _)| backup.clone()).collect::<Vec<_>>());
    for (backup, model) in &kept {
        assert!(read(repository, backup).await == *model, "{}", backup.name);
    }
    // Whatever is deleted, the others keep what they need.
    for (backup, _) in kept.iter().filter(|(backup, _)| backup.disk.version % 3 != 0) {
        repository.delete(&backup.name).await.unwrap();
    }
    assert!(clean(repository).await.unwrap() > 10);
    assert_eq!(clean(repository).await.unwrap(), 0);
    for (backup, model) in kept.iter().filter(|(backup, _)| backup.disk.version % 3 == 0) {
        assert!(read(repository, backup).await == *model, "{}", backup.name);
    }
}

#[tokio::test]
async fn equal_content_is_stored_once_and_an_attempt_that_broke_off_is_of_use() {
    let Place { dir, repository } = &place().await;
    let model: Model = (0..2000).map(|number| (number, number as u8 | 1)).collect();
    let all = || changes(&model, Some(0..2 * REGION));
    write(repository, "a@1", disk(1, SIZE), None, all()).await.abandon().await;
    assert_eq!(backups(repository).await, []);
    let first = write(repository, "a@1", disk(1, SIZE), None, all()).await.commit().await.unwrap();
    let second = write(repository, "b@1", disk(1, SIZE), None, all()).await.commit().await.unwrap();
    assert_eq!((first.added, second.added, second.read), (0, 0, 2 * REGION));
    assert_eq!(files(&dir.path().join("backups/data")).len(), 2);
    assert!(read(repository, &second).await == model);
    // The name is taken.
    assert!(write(repository, "b@1", disk(2, SIZE), None, vec![]).await.commit().await.is_err());
}

#[tokio::test]
async fn a_disk_that_grows_again_reads_zeros_behind_its_old_end() {
    let Place { repository, .. } = &place().await;
    let size = GIB + REGION + 5 * BLOCK as u64;
    let numbers =
        || [0, 1, 262_144 + 1024 + 4, 262_144 + 1024 + 5, 262_144 + 3000, SIZE / BLOCK as u64 - 1].into_iter();
    let model: Model = numbers().map(|number| (number, 7)).collect();
    let first =
        write(repository, "a@1", disk(1, SIZE), None, changes(&model, Some(0..SIZE))).await.commit().await.unwrap();
    let small = write(repository, "a@2", disk(2, size), Some(&first), vec![]).await.commit().await.unwrap();
    let again = write(repository, "a@3", disk(3, SIZE), Some(&small), vec![]).await.commit().await.unwrap();
    let left: Model = numbers().take(3).map(|number| (number, 7)).collect();
    assert_eq!((read(repository, &small).await, read(repository, &again).await), (left.clone(), left));
}

#[tokio::test]
async fn what_is_missing_or_damaged_is_found() {
    let Place { dir, repository } = &place().await;
    let model: Model = (0..3000).map(|number| (number, number as u8 | 1)).collect();
    let all = changes(&model, Some(0..3 * REGION));
    let backup = write(repository, "a@1", disk(1, SIZE), None, all).await.commit().await.unwrap();
    assert_eq!(problems(repository, &backup).await, [""; 0]);
    let objects = files(&dir.path().join("backups/data"));
    std::fs::remove_file(&objects[0]).unwrap();
    let mut bytes = std::fs::read(&objects[1]).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&objects[1], bytes).unwrap();
    let mut wrong = problems(repository, &backup).await;
    wrong.sort_by_key(|line| line.ends_with("damaged"));
    assert_eq!(wrong.len(), 2, "{wrong:?}");
    assert!(wrong[0].ends_with("is missing") && wrong[1].ends_with("is damaged"), "{wrong:?}");
    let (sender, mut receiver) = channel(4);
    let (read, ()) = tokio::join!(repository.read_backup(&backup, OnDamage::Fail, sender), async {
        while receiver.recv().await.is_some() {}
    });
    assert!(read.is_err());
}

#[tokio::test]
async fn nothing_is_removed_while_somebody_works() {
    let Place { dir, repository } = &place().await;
    let written = write(repository, "a@1", disk(1, SIZE), None, changes(&[(5, 5)].into(), Some(0..REGION))).await;
    let refused = clean(repository).await.unwrap_err().to_string();
    assert!(refused.contains("the repository is in use"), "{refused}");
    let backup = written.commit().await.unwrap();
    assert_eq!(clean(repository).await.unwrap(), 0);
    assert!(read(repository, &backup).await == [(5, 5)].into());
    assert_eq!(files(&dir.path().join("backups/users")), [""; 0].map(std::path::PathBuf::from));
}

/// Its objects may have been removed before anybody knew that they are needed.
#[tokio::test]
async fn nothing_builds_on_a_backup_that_was_deleted() {
    let Place { repository, .. } = &place().await;
    let all = changes(&[(5, 5)].into(), Some(0..REGION));
    let first = write(repository, "a@1", disk(1, SIZE), None, all).await.commit().await.unwrap();
    repository.delete("a@1").await.unwrap();
    clean(repository).await.unwrap();
    let refused =
        repository.write(NewBackup::plain("a@2", disk(2, SIZE)), Some(&first), channel(1).1).await.err().unwrap();
    assert!(refused.to_string().contains("was deleted meanwhile"), "{refused}");
    assert_eq!(clean(repository).await.unwrap(), 0);
}

#[tokio::test]
async fn only_repositories_are_opened_and_only_new_ones_are_made() {
    let Place { dir, .. } = &place().await;
    let at = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    let said = |refused: anyhow::Result<Repository>| refused.err().map(|e| format!("{e:#}")).unwrap_or_default();
    assert!(said(Repository::create(&at("backups"), None).await).contains("is not empty"));
    assert!(said(Repository::open(&at("other"), None).await).contains("there is no repository"));
    assert!(!dir.path().join("other").exists());
    assert!(said(Repository::open("ftp://somewhere", None).await).contains("is not known"));
    std::fs::write(dir.path().join("backups/levee.json"), "{}").unwrap();
    assert!(Repository::open(&at("backups"), None).await.is_ok());
    std::fs::write(dir.path().join("backups/levee.json.copy"), "{}").unwrap();
    assert!(!said(Repository::open(&at("backups"), None).await).is_empty());
}

#[tokio::test]
async fn an_encrypted_repository_tells_nothing_without_its_key() {
    let dir = tempfile::tempdir().unwrap();
    let (path, file) = (dir.path().join("backups"), dir.path().join("key"));
    let location = path.to_string_lossy().into_owned();
    let repository = Repository::create(&location, Some(Key::create(&file).unwrap())).await.unwrap();
    let model: Model = (0..1500).map(|number| (number, number as u8 | 1)).collect();
    let all = changes(&model, Some(0..2 * REGION));
    let backup = write(&repository, "secret@1", disk(1, SIZE), None, all.clone()).await.commit().await.unwrap();

    let again = Repository::open(&location, Some(Key::read(&file).unwrap())).await.unwrap();
    assert!(read(&again, &again.backup("secret@1").await.unwrap()).await == model);
    assert_eq!(write(&again, "secret@2", disk(2, SIZE), None, all).await.commit().await.unwrap().added, 0);
    assert_eq!(problems(&again, &backup).await, [""; 0]);
    // Neither contents nor what is known of the disk can be read.
    for folder in ["backups", "maps", "data", "log"] {
        for file in files(&path.join(folder)) {
            let bytes = std::fs::read(&file).unwrap();
            assert!(zstd::bulk::decompress(&bytes, 16 << 20).is_err(), "{file:?}: {:?}", &bytes[..20]);
            assert!(serde_json::from_slice::<serde_json::Value>(&bytes).is_err(), "{file:?}");
        }
    }
    let refused = |opened: anyhow::Result<Repository>| opened.err().map(|e| e.to_string()).unwrap_or_default();
    assert!(refused(Repository::open(&location, None).await).contains("is encrypted: name its key"));
    let other = Key::create(&dir.path().join("other")).unwrap();
    assert!(refused(Repository::open(&location, Some(other)).await).contains("with another key"));
}

/// What is read here and there is what the disk held, also when the backup is gone.
#[tokio::test]
async fn a_backup_can_be_read_anywhere_as_long_as_a_volume_is_restored_from_it() {
    let Place { repository, .. } = &place().await;
    let (mut model, mut since) = (Model::new(), None::<Backup>);
    for version in 1..=3_u64 {
        let blocks: Vec<u64> = (0..900).map(|i| (i * 37 + version * 11) % 5000).collect();
        model.extend(blocks.iter().map(|block| (*block, version as u8)));
        let parts = blocks.iter().map(|block| block * BLOCK as u64..(block + 1) * BLOCK as u64);
        let all = changes(&model, parts);
        let written = write(repository, &format!("vol@{version}"), disk(version, SIZE), since.as_ref(), all).await;
        since = Some(written.commit().await.unwrap());
    }
    let backup = since.unwrap();
    let (id, content) = (repository.begin_restore(&backup.name).await.unwrap().id, backup.content().unwrap());
    for version in 1..=3 {
        repository.delete(&format!("vol@{version}")).await.unwrap();
    }
    clean(repository).await.unwrap();
    let restore = repository.restore(id, &content, Arc::new(Cache::default())).await.unwrap();
    for (first, count) in [(0, 1), (1000, 100), (1023, 2), (0, 4096), (4990, 20), (SIZE / BLOCK as u64 - 1, 1)] {
        let mut bytes = restore.read(first * BLOCK as u64, count * BLOCK as u64).await.unwrap().to_vec();
        assert_eq!(bytes.is_empty(), (first..first + count).all(|block| !model.contains_key(&block)));
        bytes.resize(count as usize * BLOCK, 0);
        for (block, bytes) in (first..first + count).zip(bytes.chunks(BLOCK)) {
            let expected = model.get(&block).copied().unwrap_or(0);
            assert!(bytes.iter().all(|byte| *byte == expected), "block {block}");
        }
    }
    for (offset, len) in [(SIZE, 4096), (1, 4096), (0, 1), (0, u64::MAX), (u64::MAX, 4096), (0, 32 << 20)] {
        assert!(restore.read(offset, len).await.is_err(), "{len} at {offset}");
    }
    restore.end().await.unwrap();
    assert!(clean(repository).await.unwrap() > 0);
    assert!(repository.restore(id, &content, Arc::default()).await.is_err());
}

/// Reads of a volume complete in any order.
#[tokio::test]
async fn equal_content_is_stored_once_in_whatever_order_it_was_read() {
    let Place { repository, .. } = &place().await;
    let model: Model = (0..9).map(|number| (number, number as u8 + 1)).collect();
    let mut all = changes(&model, Some(0..REGION));
    write(repository, "a@1", disk(1, SIZE), None, all.clone()).await.commit().await.unwrap();
    all[0].data.reverse();
    let second = write(repository, "b@1", disk(1, SIZE), None, all).await.commit().await.unwrap();
    assert_eq!(second.added, 0);
    assert!(read(repository, &second).await == model);
}

#[tokio::test]
async fn a_region_is_not_fetched_again_while_it_is_in_use() {
    let Place { dir, repository } = &place().await;
    let model: Model = (0..36 * 1024).map(|number| (number, (number / 1024) as u8 + 1)).collect();
    let all = changes(&model, Some(0..36 * REGION));
    write(repository, "a@1", disk(1, SIZE), None, all).await.commit().await.unwrap();
    let restore = begin_restore(repository, "a@1").await;
    let in_use = restore.read(0, REGION).await.unwrap();
    for region in 1..36 {
        restore.read(region * REGION, REGION).await.unwrap();
    }
    std::fs::remove_dir_all(dir.path().join("backups/data")).unwrap();
    assert_eq!(restore.read(0, BLOCK as u64).await.unwrap(), in_use[..BLOCK]);
    assert!(restore.read(REGION, BLOCK as u64).await.is_err(), "the cache is bounded");
}

#[tokio::test]
async fn a_manifest_with_absurd_numbers_is_refused() {
    let Place { dir, repository } = &place().await;
    let all = changes(&[(5, 5)].into(), Some(0..REGION));
    write(repository, "a@1", disk(1, SIZE), None, all).await.commit().await.unwrap();
    let path = dir.path().join("backups/backups/a@1.json");
    let text = unversioned(&std::fs::read_to_string(&path).unwrap());
    std::fs::write(&path, text.replace("\"0\":", &format!("\"{}\":", u64::MAX))).unwrap();
    assert!(repository.backup("a@1").await.is_err());
}

/// A backup that was suspended for long loses its mark, and then its objects, to a clean-up.
#[tokio::test]
async fn a_backup_that_has_lost_its_mark_is_not_completed() {
    let Place { dir, repository } = &place().await;
    let written = write(repository, "a@1", disk(1, SIZE), None, changes(&[(5, 5)].into(), Some(0..REGION))).await;
    let mark = &files(&dir.path().join("backups/users"))[0];
    std::fs::write(mark, r#"{"by":"a process on another host","alone":false,"renewed_ms":0}"#).unwrap();
    std::fs::File::open(mark).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    assert!(clean(repository).await.unwrap() > 0);
    assert!(written.commit().await.is_err());
}

#[tokio::test]
async fn a_password_in_an_address_is_refused_and_not_repeated() {
    for address in ["sftp://me:hunter2@host", "ftp://me:hunter2@host/p"] {
        let refused = format!("{:#}", Repository::open(address, None).await.err().unwrap());
        assert!(refused.contains("credentials") && !refused.contains("hunter2"), "{refused}");
    }
}

fn assert_newer(error: impl std::fmt::Display, file: &str) {
    let message = format!("{error:#}");
    assert!(message.contains(&format!("{file} was written by a newer Levee")), "{message}");
}

#[tokio::test]
async fn files_of_a_newer_release_are_refused_and_nothing_is_deleted() {
    let Place { dir, repository } = &place().await;
    let root = dir.path().join("backups");
    let mut backups = vec![];
    for (version, name) in [(1, "a@1"), (2, "a@2"), (3, "a@3")] {
        let all = changes(&[(5, version as u8)].into(), Some(0..REGION));
        backups.push(write(repository, name, disk(version, SIZE), None, all).await.commit().await.unwrap());
    }
    // This leaves objects for a clean-up to delete.
    repository.delete("a@3").await.unwrap();
    let text = |path: &str| std::fs::read_to_string(root.join(path)).unwrap();
    let (manifest, newer) = (text("backups/a@2.json"), r#"{"format":3}"#);
    let objects = || (files(&root.join("maps")).len(), files(&root.join("data")).len());

    std::fs::create_dir_all(root.join("restores")).unwrap();
    std::fs::create_dir_all(root.join("users")).unwrap();
    for path in
        [&format!("restores/{}", Uuid::nil()), &format!("users/{}", Uuid::nil()), "garbage.json", "backups/a@2.json"]
    {
        std::fs::write(root.join(path), newer).unwrap();
        std::fs::File::open(root.join(path)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_newer(clean(repository).await.unwrap_err(), path);
        assert_eq!((text(path).as_str(), objects()), (newer, (3, 3)));
        std::fs::remove_file(root.join(path)).unwrap();
    }

    std::fs::write(root.join("backups/a@2.json"), newer).unwrap();
    assert_newer(repository.delete("a@2").await.unwrap_err(), "a@2.json");
    let Inventory { backups: readable, unreadable } = repository.inventory().await.unwrap();
    assert_eq!((&readable[..], unreadable.len()), (&backups[..1], 1));
    assert_newer(&unreadable[0].error, "a@2.json");

    // A damaged manifest can be deleted, and 0.2.0 wrote no version.
    std::fs::write(root.join("backups/a@2.json"), &manifest[..20]).unwrap();
    repository.delete("a@2").await.unwrap();
    std::fs::write(root.join("backups/a@2.json"), unversioned(&manifest)).unwrap();
    assert_eq!(self::backups(repository).await, backups[..2]);

    std::fs::write(root.join("levee.json"), newer).unwrap();
    assert_newer(Repository::open(&root.to_string_lossy(), None).await.err().unwrap(), "levee.json");
}

#[tokio::test]
async fn a_flipped_bit_in_a_key_does_not_block_the_repository() {
    let Place { dir, repository } = &place().await;
    let root = dir.path().join("backups");
    let all = changes(&[(5, 1)].into(), Some(0..REGION));
    write(repository, "a@1", disk(1, SIZE), None, all).await.commit().await.unwrap();
    let manifest = std::fs::read_to_string(root.join("backups/a@1.json")).unwrap().replace("\"added\"", "\"addee\"");
    std::fs::write(root.join("backups/a@1.json"), &manifest).unwrap();
    assert!(clean(repository).await.is_err());
    repository.delete("a@1").await.unwrap();

    std::fs::create_dir_all(root.join("restores")).unwrap();
    for (directory, text) in [("restores", manifest.as_str()), ("users", r#"{"by":"a process","alond":false}"#)] {
        let path = &format!("{directory}/{}", Uuid::nil());
        std::fs::write(root.join(path), text).unwrap();
        assert!(clean(repository).await.is_err(), "{path} may still be in use");
        std::fs::File::open(root.join(path)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        clean(repository).await.unwrap();
        assert!(!root.join(path).exists());
    }
}
