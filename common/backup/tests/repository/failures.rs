//! What only a real directory shows. The simulation covers the failures of stores in general.

use super::*;
use std::fs;
use std::os::unix::fs::PermissionsExt;

async fn back_up(repository: &Repository, name: &str, model: &Model) -> Backup {
    write(repository, name, disk(1, SIZE), None, changes(model, Some(0..REGION))).await.commit().await.unwrap()
}

fn flip_last_bit(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(path, bytes).unwrap();
}

#[tokio::test]
async fn an_unmounted_disk_does_not_look_like_deleted_backups() {
    let Place { dir, repository } = &place().await;
    let (manifests, away) = (dir.path().join("backups/backups"), dir.path().join("away"));
    let first = back_up(repository, "a@1", &[(5, 5)].into()).await;
    fs::rename(&manifests, &away).unwrap();
    std::os::unix::fs::symlink("/nonexistent", &manifests).unwrap();
    assert!(format!("{:#}", clean(repository).await.unwrap_err()).contains("is it mounted?"));

    // An empty mount point even takes new backups.
    fs::remove_file(&manifests).unwrap();
    back_up(repository, "b@1", &[(6, 6)].into()).await;
    assert!(clean(repository).await.unwrap_err().to_string().contains("a@1.json is missing"));
    assert_eq!(repository.inventory().await.unwrap().unreadable[0].name, "a@1");
    assert!(read(repository, &first).await == [(5, 5)].into());

    assert_eq!(repository.clean(CleanOptions { allow_missing: true, ..AT_ONCE }).await.unwrap().marked.objects, 2);
    assert_eq!(backups(repository).await.len(), 1);
}

#[tokio::test]
async fn deletion_takes_two_runs_a_grace_period_and_a_backup_or_an_option() {
    let Place { repository, .. } = &place().await;
    back_up(repository, "a@1", &[(5, 5)].into()).await;
    repository.delete("a@1").await.unwrap();
    let counts = async |options| {
        let Cleaned { deleted, marked, skipped, .. } = repository.clean(options).await.unwrap();
        (deleted.objects, marked.objects, skipped)
    };
    assert_eq!(counts(CleanOptions { allow_empty: false, ..AT_ONCE }).await, (0, 0, true));
    assert_eq!(counts(AT_ONCE).await, (0, 2, false));
    assert_eq!(counts(CleanOptions { grace: Duration::from_secs(3600), ..AT_ONCE }).await, (0, 2, false));
    assert_eq!(counts(AT_ONCE).await, (2, 0, false));
}

#[tokio::test]
async fn foreign_files_are_ignored_and_kept() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("lost+found")).unwrap();
    let repository = &Repository::create(dir.path().to_str().unwrap(), None).await.unwrap();
    back_up(repository, "a@1", &[(5, 5)].into()).await;
    let mut foreign = vec![];
    for directory in ["backups", "maps", "data", "users", "restores", "log"].map(|name| dir.path().join(name)) {
        fs::create_dir_all(directory.join("lost+found")).unwrap();
        foreign.extend([".DS_Store", "._a@1.json", "notes.json"].map(|name| directory.join(name)));
    }
    foreign.iter().for_each(|path| fs::write(path, [0; 5000]).unwrap());
    let second = back_up(repository, "b@1", &[(6, 6)].into()).await;
    repository.delete("a@1").await.unwrap();
    assert_eq!((clean(repository).await.unwrap(), backups(repository).await), (2, vec![second]));
    assert!(foreign.iter().all(|path| path.exists()));
}

#[tokio::test]
async fn files_are_private_until_the_description_is_shared() {
    let Place { dir, repository } = &place().await;
    let (root, mode) =
        (dir.path().join("backups"), |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777);
    back_up(repository, "a@1", &[(5, 5)].into()).await;
    assert_eq!([mode(&root), mode(&root.join("data")), mode(&files(&root.join("data"))[0])], [0o700, 0o700, 0o600]);
    fs::set_permissions(root.join("levee.json"), fs::Permissions::from_mode(0o640)).unwrap();
    begin_restore(repository, "a@1").await;
    assert_eq!([mode(&root.join("restores")), mode(&files(&root.join("restores"))[0])], [0o750, 0o640]);
}

#[tokio::test]
async fn a_flipped_bit_costs_one_frame_and_the_next_backup_heals_all_that_share_it() {
    let Place { dir, repository } = &place().await;
    let model: Model = (0..1024).map(|number| (number, number as u8 | 1)).collect();
    let first = back_up(repository, "a@1", &model).await;
    flip_last_bit(&files(&dir.path().join("backups/data"))[0]);

    // A lazy restore fetches only the frames that it needs.
    let restore = begin_restore(repository, "a@1").await;
    assert_eq!(restore.read(20 * BLOCK as u64, BLOCK as u64).await.unwrap(), vec![21; BLOCK]);
    let (sender, _pieces) = channel(4);
    let skipped = repository.read_backup(&first, OnDamage::Skip, sender).await.unwrap();
    assert_eq!(skipped, [Range { start: REGION - (64 << 10), end: REGION }]);

    let parts = repository.widen(&first, &[]).await.unwrap().unwrap();
    write(repository, "a@2", disk(2, SIZE), Some(&first), changes(&model, parts)).await.commit().await.unwrap();
    assert!(read(repository, &first).await == model);
    assert_eq!(restore.read(0, REGION).await.unwrap().last(), Some(&255));
    assert_eq!(repository.widen(&first, &[]).await.unwrap(), Some(vec![]));
}

#[tokio::test]
async fn a_restore_without_its_record_goes_on_while_the_backup_exists() {
    let Place { dir, repository } = &place().await;
    let content = back_up(repository, "a@1", &[(5, 5)].into()).await.content().unwrap();
    let id = repository.begin_restore("a@1").await.unwrap().id;
    fs::remove_dir_all(dir.path().join("backups/restores")).unwrap();
    let restore = repository.restore(id, &content, Arc::default()).await.unwrap();
    assert_eq!(restore.read(5 * BLOCK as u64, BLOCK as u64).await.unwrap(), vec![5; BLOCK]);
    assert!(repository.restore(id, "another content", Arc::default()).await.is_err());
}

#[tokio::test]
async fn damage_below_a_damaged_map_is_not_reused() {
    let Place { dir, repository } = &place().await;
    let first = back_up(repository, "a@1", &[(5, 5)].into()).await;
    for directory in ["backups/maps", "backups/data"] {
        flip_last_bit(&files(&dir.path().join(directory))[0]);
    }
    assert_eq!(repository.verify(&[first]).await.unwrap().bad_objects, 1);
    let second = back_up(repository, "a@2", &[(5, 5)].into()).await;
    assert!(read(repository, &second).await == [(5, 5)].into());
}

#[tokio::test]
async fn a_lazy_restore_ignores_damage_in_a_frame_that_it_does_not_need() {
    let Place { dir, repository } = &place().await;
    back_up(repository, "a@1", &(0..32).map(|number| (number, 3)).collect()).await;
    flip_last_bit(&files(&dir.path().join("backups/data"))[0]);
    assert_eq!(begin_restore(repository, "a@1").await.read(0, BLOCK as u64).await.unwrap(), vec![3; BLOCK]);
}

#[tokio::test]
async fn a_refused_clean_up_keeps_the_reserve() {
    let Place { dir, repository } = &place().await;
    let running = write(repository, "a@1", disk(1, SIZE), None, vec![]).await;
    let reserve = || fs::read(dir.path().join("backups/reserve")).unwrap();
    let before = reserve();
    assert!(clean(repository).await.unwrap_err().to_string().contains("in use"));
    assert!(reserve() == before);
    running.abandon().await;
}

#[tokio::test]
async fn an_unopenable_catalog_stops_clean_ups_but_no_restore() {
    for name in ["catalog.json", "log"] {
        let Place { dir, repository } = &place().await;
        let backup = back_up(repository, "a@1", &[(5, 5)].into()).await;
        let path = dir.path().join("backups").join(name);
        let _ = fs::remove_dir_all(&path);
        // Unlike permissions, a loop also stops root.
        std::os::unix::fs::symlink(name, &path).unwrap();
        let (inventory, doubt) = repository.readable_inventory().await.unwrap();
        assert!(inventory.backups == [backup.clone()] && doubt.is_some());
        assert!(clean(repository).await.is_err());
        // It has no record, as in a read-only repository.
        let restore = repository.restore(uuid::Uuid::nil(), &backup.content().unwrap(), Default::default()).await;
        assert!(restore.is_ok());
    }
}

/// Hides a directory behind an empty one while `work` runs. Also returns how many files the empty one has got.
async fn unmounted<T>(path: &Path, work: impl Future<Output = T>) -> (T, usize) {
    let away = path.with_extension("away");
    fs::rename(path, &away).unwrap();
    fs::create_dir(path).unwrap();
    let result = (work.await, fs::read_dir(path).unwrap().count());
    fs::remove_dir_all(path).unwrap();
    fs::rename(away, path).unwrap();
    result
}

#[tokio::test]
async fn a_bare_mount_point_is_neither_written_nor_taken_for_damage() {
    let Place { dir, repository } = &place().await;
    let (root, model) = (dir.path().join("backups"), Model::from([(5, 5)]));
    let first = back_up(repository, "a@1", &model).await;
    let written = write(repository, "a@2", disk(2, SIZE), None, changes(&model, Some(0..REGION))).await;
    let (committed, strays) = unmounted(&root, written.commit()).await;
    assert!(format!("{:#}", committed.unwrap_err()).contains("is it mounted?"));
    assert_eq!(strays, 0);
    assert!(format!("{:#}", unmounted(&root, repository.data(&first)).await.0.unwrap_err()).contains("is it mounted?"));
    assert!(read(repository, &first).await == model);
}

#[tokio::test]
async fn a_backup_fails_if_its_objects_went_to_a_mount_point() {
    for directory in ["backups/data", "backups/maps"] {
        let Place { dir, repository } = &place().await;
        let (first, model) = (back_up(repository, "a@1", &[(5, 5)].into()).await, Model::from([(6, 6)]));
        let writing = write(repository, "b@1", disk(1, SIZE), None, changes(&model, Some(0..REGION)));
        let (written, _) = unmounted(&dir.path().join(directory), writing).await;
        assert!(written.commit().await.unwrap_err().to_string().contains("was written, but is not there"));
        assert_eq!(backups(repository).await, [first]);
        assert!(read(repository, &back_up(repository, "b@1", &model).await).await == model);
    }
}
