use super::recover::{DaemonShard, STALLED};
use super::slot::{MAX_ATTEMPTS, PATIENCE, RETRY_AFTER};
use super::*;
use crate::args::FormatArgs;
use crate::disks::OwnedDisk;
use crate::ports::DirectDisk;
use levee_core::ports::Disk as _;
use std::os::unix::fs::FileExt;

const LOOK: Duration = Duration::from_millis(10);

/// Makes a disk with one shard.
fn format(path: &Path) {
    let (path, size) = (path.to_path_buf(), Some(256 << 20));
    let args = FormatArgs { path, size, cores: None, no_discard: false, power_safe_cache: false, force: false };
    crate::disks::format(&args).unwrap();
}

/// Runs on an executor as the daemon's cores do, with one shard of one disk.
fn test<F: Future<Output = ()> + 'static>(story: impl FnOnce(Shards) -> F + Send + 'static) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("disk");
    format(&path);
    let owned = OwnedDisk::open(&path, Duration::ZERO).map_err(|e| e.why).unwrap();
    let superblock = owned.superblock.clone();
    let core = crate::executor::spawn("test", move || async move {
        let shards = Shards::new(0, 1, ShardOptions::default());
        shards.add(0, path, superblock, None).await.unwrap();
        story(shards).await
    });
    core.unwrap().join().unwrap();
}

fn live(shards: &Shards) -> (DaemonShard, DaemonDisk) {
    live_of(shards, 0)
}

fn live_of(shards: &Shards, position: usize) -> (DaemonShard, DaemonDisk) {
    let disk = shards.disks.borrow()[&position].clone();
    let standing = disk.mine[&0].standing.borrow();
    let (shard, disk) = standing.shard.as_ref().unwrap();
    (shard.clone(), disk.clone())
}

async fn until_due(shards: &Shards) {
    while shards.due().is_empty() {
        glommio::timer::sleep(LOOK).await;
    }
}

#[test]
fn a_shard_that_failed_is_recovered_in_place_again_and_again() {
    test(|shards| async move {
        for _ in 0..2 {
            let (shard, disk) = live(&shards);
            assert!(!shards.look() && shards.due().is_empty());
            disk.watch().fail("a test");
            // The shard has ended already when it is looked at, and when it has not.
            let _ = shard.checkpoint().await;
            assert!(shards.look() && !shards.look());
            assert!(!shards.report()[&0].shards[0].in_service);
            assert_eq!(shards.report()[&0].failed, None, "not before it has been tried again");
            until_due(&shards).await;
            assert!(shards.try_again((0, 0)).await);
            assert!(shards.report()[&0].shards[0].in_service);
            assert!(live(&shards).0.checkpoint().await.is_ok());
        }
        shards.close().await;
    });
}

#[test]
fn a_shard_whose_disk_hangs_is_not_recovered_before_the_disk_has_answered() {
    test(|shards| async move {
        let (_, disk) = live(&shards);
        let probe = disk.clone();
        // Begun, and given up before it can complete.
        let read = glommio::spawn_local(async move { probe.probe(0).await });
        disk.watch().fail("a test");
        assert!(shards.look());
        read.await;
        until_due(&shards).await;
        assert!(!disk.watch().is_busy());
        assert!(shards.try_again((0, 0)).await);
        shards.close().await;
    });
}

#[test]
fn a_disk_that_hangs_in_a_discard_gets_no_more_of_them() {
    test(|shards| async move {
        for is_discarding in [false, true] {
            let (of_core, (_, disk)) = (shards.disks.borrow()[&0].clone(), live(&shards));
            let mut discard = None;
            // A discard runs in another thread, which can finish before this one looks.
            while is_discarding && !disk.watch().is_discarding() {
                let disk = disk.clone();
                discard = Some(glommio::spawn_local(async move { disk.discard(200 << 20, 4096).await }));
            }
            of_core.mine[&0].fail_stalled(disk.watch());
            assert_eq!(disk.watch().failed().unwrap().contains("discard"), is_discarding);
            if let Some(discard) = discard {
                let _ = discard.await;
            }
            assert!(shards.look());
            until_due(&shards).await;
            assert!(shards.try_again((0, 0)).await);
            assert_eq!(live(&shards).1.can_discard(), !is_discarding);
        }
        shards.close().await;
    });
}

#[test]
fn a_file_lists_what_is_allocated_and_never_written() {
    test(|shards| async move {
        let (disk, mib) = (live(&shards).1, |n: u64| n << 20);
        disk.allocate(mib(200), mib(8) as usize).await.unwrap();
        disk.discard(mib(202), mib(1) as usize).await.unwrap();
        match disk.allocated(mib(201)..mib(220)).await {
            Err(e) if e.kind() == std::io::ErrorKind::Unsupported => {
                eprintln!("skipped: the file system has no FIEMAP")
            }
            listed => {
                let listed = listed.unwrap();
                let is_allocated = |n: &u64| listed.iter().any(|extent| extent.contains(&mib(*n)));
                assert_eq!((201..220).filter(is_allocated).collect::<Vec<_>>(), [201, 203, 204, 205, 206, 207]);
            }
        }
        shards.close().await;
    });
}

#[test]
fn a_shard_stops_when_both_copies_of_its_superblock_are_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    format(&dir.path().join("other"));
    let mut other = vec![0; 8192];
    std::fs::File::open(dir.path().join("other")).unwrap().read_exact_at(&mut other, 0).unwrap();
    for (bytes, reason) in [(vec![0; 8192], "superblock"), (other, "formatted again")] {
        test(move |shards| async move {
            let (of_core, (_, disk)) = (shards.disks.borrow()[&0].clone(), live(&shards));
            let file = std::fs::File::options().write(true).open(&of_core.path).unwrap();
            let (superblock, reads) = (&of_core.superblock, disk.watch().totals().reads);
            file.write_all_at(&[0xff; 4096], 0).unwrap();
            check(&disk, superblock).await;
            assert_eq!((disk.watch().failed(), disk.watch().totals().reads), (None, reads), "one copy is enough");
            file.write_all_at(&bytes, 0).unwrap();
            check(&disk, superblock).await;
            assert!(disk.watch().failed().is_some_and(|why| why.contains(reason)) && shards.look());
            until_due(&shards).await;
            assert!(!shards.try_again((0, 0)).await);
        });
    }
}

/// Its operations are as old as they are, by whichever clock the core looks at them.
#[test]
fn a_disk_that_is_added_or_taken_back_late_is_not_given_up_for_what_it_is_doing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("late");
    format(&path);
    let superblock = OwnedDisk::open(&path, Duration::ZERO).map_err(|e| e.why).unwrap().superblock;
    test(move |shards| async move {
        // The daemon has been up for longer than any operation may take.
        assert!(shards.rt.now() > STALLED);
        shards.add(1, path, superblock, None).await.unwrap();
        live(&shards).1.watch().fail("a test");
        assert!(shards.look());
        until_due(&shards).await;
        assert!(shards.try_again((0, 0)).await);
        for position in [0, 1] {
            let (_, disk) = live_of(&shards, position);
            let reading = disk.clone();
            let read = glommio::spawn_local(async move { reading.probe(0).await });
            assert!(disk.watch().is_busy() && !shards.look(), "it is read");
            read.await;
            assert!(disk.watch().failed().is_none());
        }
        shards.close().await;
    });
}

/// Updating it would wait for the file system's journal, in the core's thread.
#[test]
fn a_read_leaves_the_access_time_alone() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("disk");
    format(&path);
    let core = crate::executor::spawn("test", move || async move {
        let disk = DirectDisk::open(&path).await.unwrap();
        let long_ago = std::fs::FileTimes::new().set_accessed(std::time::UNIX_EPOCH);
        std::fs::File::open(&path).unwrap().set_times(long_ago).unwrap();
        levee_core::ports::Disk::read(&disk, 0, 4096).await.unwrap();
        assert_eq!(path.metadata().unwrap().accessed().unwrap(), std::time::UNIX_EPOCH);
    });
    core.unwrap().join().unwrap();
}

/// A write of a killed process may end after its descriptors are closed, and with it the open file: until then the disk
/// is not another's.
#[test]
fn a_disk_is_in_use_as_long_as_one_open_file_can_still_be_written_through() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("disk");
    format(&path);
    let core = crate::executor::spawn("test", move || async move {
        let take = || OwnedDisk::open(&path, Duration::ZERO);
        let owned = take().map_err(|e| e.why).unwrap();
        let first = DirectDisk::open(&path).await.unwrap();
        let second = DirectDisk::open(&path).await.unwrap();
        drop(owned);
        for open in [first, second] {
            assert!(take().is_err_and(|unusable| unusable.is_intact));
            drop(open);
        }
        while take().is_err() {
            glommio::timer::sleep(LOOK).await;
        }
        // And whoever has it lets nobody else open it.
        let lock = std::fs::File::open(&path).unwrap();
        let _lock = crate::disks::lock::exclusively(lock, &path, Duration::ZERO).unwrap();
        assert!(DirectDisk::open(&path).await.is_err());
    });
    core.unwrap().join().unwrap();
}

#[test]
fn attempts_take_longer_and_longer_and_end() {
    let mut attempts = Attempts::default();
    let mut now = Duration::ZERO;
    attempts.failed(now);
    let mut made = 0;
    while let Some(due) = attempts.due {
        assert!(due - now == RETRY_AFTER * 2u32.pow(made) && attempts.lasting == (made >= PATIENCE));
        (now, made) = (due, made + 1);
        attempts.begin();
        attempts.failed(now);
    }
    assert_eq!(made, MAX_ATTEMPTS);
    assert!(attempts.lasting);
}

#[test]
fn outages_that_end_at_once_are_forgotten_unless_they_are_frequent() {
    let is_reported = |pause: Duration, written: u64| {
        let mut attempts = Attempts::default();
        (0..1000).position(|outage| {
            attempts.interrupted(written, pause * outage);
            attempts.begin();
            attempts.lasting
        })
    };
    assert_eq!(is_reported(slot::OUTAGE_PERIOD, 4096), None);
    assert_eq!(is_reported(Duration::from_secs(3), 4096), Some(slot::MAX_OUTAGES as usize - 1));
    assert_eq!(is_reported(slot::OUTAGE_PERIOD, 0), Some(PATIENCE as usize), "it recovers, but cannot be written");
}
