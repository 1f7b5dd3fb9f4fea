use super::*;
use crate::host::System;
use crate::manifest::Disk;
use crate::store::{Call, Entry, Extent, Progress, Stat, Store};
use crate::write::{Change, NewBackup};
use ring::rand::{SecureRandom, SystemRandom};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Records the sizes of the downloads of data. They arrive in parts, begin a second time, and may lack their last byte
/// for ever.
struct Observed {
    inner: Arc<dyn Store>,
    downloads: std::sync::Mutex<Vec<usize>>,
    stalls: AtomicBool,
}

impl Store for Observed {
    fn read<'a>(&'a self, path: &'a str, extent: Extent) -> Call<'a, Option<Vec<u8>>> {
        self.read_gradually(path, extent, &|_| {})
    }

    fn read_gradually<'a>(
        &'a self,
        path: &'a str,
        extent: Extent,
        progress: Progress<'a>,
    ) -> Call<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            let found = self.inner.read(path, extent).await?;
            if let Some(bytes) = found.as_ref().filter(|_| path.starts_with("data/")) {
                self.downloads.lock().unwrap().push(bytes.len());
                let len = bytes.len();
                [1, len / 2, len / 3, len - 1].into_iter().for_each(|arrived| progress(&bytes[..arrived]));
                if self.stalls.load(Relaxed) {
                    std::future::pending::<()>().await;
                }
            }
            Ok(found)
        })
    }

    fn stat<'a>(&'a self, path: &'a str) -> Call<'a, Option<Stat>> {
        self.inner.stat(path)
    }

    fn write<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()> {
        self.inner.write(path, bytes)
    }

    fn create<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()> {
        self.inner.create(path, bytes)
    }

    fn list<'a>(&'a self, directory: &'a str) -> Call<'a, Vec<Entry>> {
        self.inner.list(directory)
    }

    fn delete<'a>(&'a self, paths: &'a [String]) -> Call<'a, ()> {
        self.inner.delete(paths)
    }

    fn sync(&self) -> Call<'_, ()> {
        self.inner.sync()
    }
}

/// A repository with one backup of random data.
struct Fixture {
    _dir: tempfile::TempDir,
    repository: Repository,
    data: Vec<u8>,
    cache: Arc<Cache>,
}

impl Fixture {
    async fn new(regions: u64) -> Fixture {
        let (dir, mut data) = (tempfile::tempdir().unwrap(), vec![0; (regions * REGION) as usize]);
        SystemRandom::new().fill(&mut data).unwrap();
        let repository = Repository::create(dir.path().to_str().unwrap(), None).await.unwrap();
        let (sender, changes) = tokio::sync::mpsc::channel(regions as usize);
        for (region, bytes) in (0..).zip(data.chunks(REGION as usize)) {
            let changed = std::iter::once(0..REGION_BLOCKS).collect();
            sender.try_send(Change { region, changed, data: vec![(0, bytes.to_vec())] }).unwrap();
        }
        drop(sender);
        let disk = Disk { volume: 1, version: 1, size: regions * REGION, ..Disk::default() };
        repository.write(NewBackup::plain("a@1", disk), None, changes).await.unwrap().commit().await.unwrap();
        Fixture { _dir: dir, repository, data, cache: Arc::default() }
    }

    /// A restore from the repository, as if it were at this address.
    async fn restore(&self, address: &str) -> (Arc<Restore>, Arc<Observed>) {
        let inner = self.repository.store.clone();
        let store = Arc::new(Observed { inner, downloads: Default::default(), stalls: false.into() });
        let repository = Repository::on(store.clone(), Arc::new(System), address, None);
        let begun = repository.begin_restore("a@1").await.unwrap();
        let restore = repository.restore(begun.id, &begun.backup.content().unwrap(), self.cache.clone()).await;
        (Arc::new(restore.unwrap()), store)
    }

    async fn read_block(&self, restore: &Restore, at: u64) {
        let read = tokio::time::timeout(Duration::from_secs(120), restore.read_for_guest(at, BLOCK as u64));
        assert!(read.await.expect("the read hangs").unwrap() == self.data[at as usize..][..BLOCK]);
    }
}

async fn until(condition: impl Fn() -> bool) {
    let begun = std::time::Instant::now();
    while !condition() {
        assert!(begun.elapsed() < Duration::from_secs(120), "it hangs");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Waits for all prefetches, and returns the sizes of the downloads since the last call, in whole frames.
async fn downloads(store: &Observed) -> Vec<usize> {
    until(|| tokio::runtime::Handle::current().metrics().num_alive_tasks() == 0).await;
    let mut frames: Vec<usize> = store.downloads.lock().unwrap().drain(..).map(|len| len / FRAME).collect();
    frames.sort_unstable();
    frames
}

#[tokio::test]
async fn a_miss_fetches_its_object_from_the_needed_frame_on() {
    let fixture = Fixture::new(3).await;
    let (restore, store) = fixture.restore("here").await;
    fixture.read_block(&restore, 3 * FRAME as u64).await;
    assert_eq!(downloads(&store).await, [0, 0, 0, 3, 61], "three headers, and the frames before and from the miss");
    fixture.read_block(&restore, REGION + 20 * FRAME as u64).await;
    assert_eq!(downloads(&store).await, [20, 44], "the header is cached");
    fixture.read_block(&restore, REGION).await;
    assert!(restore.read(0, 3 * REGION).await.unwrap() == fixture.data);
    assert_eq!(downloads(&store).await, [64], "nothing is fetched twice");
}

#[tokio::test]
async fn scattered_reads_use_up_the_credit_for_prefetching() {
    let regions = 12;
    let fixture = Fixture::new(regions).await;
    let (restore, store) = fixture.restore("here").await;
    let mut fetched = vec![];
    for region in 0..regions {
        fixture.read_block(&restore, region * REGION).await;
        fetched.push(downloads(&store).await.into_iter().sum::<usize>());
    }
    assert_eq!(fetched, [64, 64, 64, 64, 64, 64, 64, 64, 8, 8, 8, 8]);
    // Reading earns it back.
    for at in (0..REGION).step_by(FRAME) {
        restore.read_for_guest(at, FRAME as u64).await.unwrap();
    }
    fixture.read_block(&restore, 11 * REGION + 8 * FRAME as u64).await;
    assert_eq!(downloads(&store).await, [56]);
}

#[tokio::test]
async fn a_download_that_stalls_holds_up_only_the_frames_that_it_has_not_delivered() {
    let fixture = Fixture::new(1).await;
    let (restore, store) = fixture.restore("here").await;
    restore.read(0, BLOCK as u64).await.unwrap();
    store.stalls.store(true, Relaxed);
    let (stuck, frame) = (restore.clone(), |number: u64| number * FRAME as u64);
    let stuck = tokio::spawn(async move { stuck.read(frame(32), frame(32)).await });
    until(|| store.downloads.lock().unwrap().len() == 3).await;
    store.stalls.store(false, Relaxed);

    fixture.read_block(&restore, frame(62)).await;
    fixture.read_block(&restore, frame(16)).await;
    fixture.read_block(&fixture.restore("a copy").await.0, frame(63)).await;
    assert!(!stuck.is_finished());
}
