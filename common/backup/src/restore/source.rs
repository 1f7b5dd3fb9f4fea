//! Downloads maps and the frames of data objects into the cache.

use super::cache::Cache;
use super::object::{Claim, Frames, Object, frames_in, runs};
use crate::crew;
use crate::frames::{Header, header_len};
use crate::hash::Hash;
use crate::limits::{FETCHED_FRAMES, MAX_FRAMES};
use crate::map::{Map, Run};
use crate::objects::{DATA, compute};
use crate::repository::Repository;
use crate::store::{Extent, Progress};
use anyhow::Result;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A data object, as a map describes it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectRef {
    pub name: Hash,
    /// 0 for an object of 0.2.0, which can only be fetched as a whole.
    pub frames: usize,
}

impl ObjectRef {
    pub fn of(run: &Run) -> ObjectRef {
        ObjectRef { name: run.object, frames: run.frames.into() }
    }

    /// Whether it is fetched as a whole, because a request for its header would cost more than it saves.
    pub fn is_small(self) -> bool {
        self.frames <= FETCHED_FRAMES
    }

    pub fn all_frames(self) -> Frames {
        frames_in(0..if self.frames == 0 { MAX_FRAMES } else { self.frames })
    }
}

/// A repository behind a cache.
#[derive(Clone)]
pub struct Source {
    pub repository: Repository,
    pub cache: Arc<Cache>,
}

impl Source {
    /// Copies of a repository share no entries: a restore from a good one must not wait for a download from a dead one.
    fn cache_key(&self, name: Hash) -> Hash {
        Hash::of(&[name.bytes(), self.repository.address.as_bytes()].concat())
    }

    pub async fn map(&self, name: Hash) -> Result<Arc<Map>> {
        self.cache.maps.get(self.cache_key(name), self.repository.map(name)).await
    }

    pub fn cached(&self, of: ObjectRef) -> Arc<Object> {
        self.cache.object(self.cache_key(of.name))
    }

    pub fn account(&self, of: ObjectRef, is_copied: bool) {
        self.cache.account(self.cache_key(of.name), is_copied);
    }

    /// Returns once the `needed` frames are cached. If it has to download any, it takes those along that `extra` names,
    /// without waiting for them.
    pub async fn fetch(
        &self,
        of: ObjectRef,
        object: &Arc<Object>,
        needed: Frames,
        extra: impl Fn() -> Frames,
    ) -> Result<()> {
        loop {
            let changed = object.changed.notified();
            if object.has(needed) {
                return Ok(());
            }
            let wanted = || needed | of.all_frames() & if of.frames == 0 { Frames::MAX } else { extra() };
            let Some(claim) = (object.unclaimed() & needed != 0).then(|| object.claim(needed, wanted())).flatten()
            else {
                changed.await;
                continue;
            };
            let awaited = needed & claim.frames;
            let download = tokio::spawn(self.clone().download(of, claim, awaited));
            tokio::select! {
                biased;
                () = object.wait_for(awaited) => {}
                ended = download => if !object.has(awaited) {
                    ended??;
                    return Err(self.repository.damaged_data(of.name));
                }
            }
        }
    }

    /// Damaged frames stay missing, which is an error only for those who need them.
    async fn download(self, of: ObjectRef, claim: Claim, awaited: Frames) -> Result<()> {
        let claim = Arc::new(claim);
        let is_whole = claim.frames == of.all_frames() && (awaited == claim.frames || of.is_small());
        let outcome = if is_whole {
            self.repository.salvage_data(of.name).await.map(|decoded| claim.fill(0..MAX_FRAMES, decoded))
        } else {
            self.download_runs(of, &claim, awaited).await
        };
        if !claim.object.has(claim.frames) {
            // Once the object is healed, its frames may be at other offsets.
            *claim.object.header.lock().await = None;
        }
        self.account(of, false);
        outcome
    }

    async fn download_runs(&self, of: ObjectRef, claim: &Arc<Claim>, awaited: Frames) -> Result<()> {
        let header = self.header(of, &claim.object).await?;
        // The awaited frames are at the start of a request, and so arrive first.
        let before = frames_in(0..awaited.trailing_zeros() as usize);
        let runs = runs(claim.frames & !before).chain(runs(claim.frames & before));
        let download = |run| {
            let run = self.clone().download_run(of.name, header.clone(), run, claim.clone());
            // The failure of one must not cancel the others.
            async move { Ok(run.await) }
        };
        crew::all(runs.map(download).collect()).await?.into_iter().collect()
    }

    /// Caches each frame as soon as it has arrived.
    async fn download_run(self, name: Hash, header: Arc<Header>, run: Range<usize>, claim: Arc<Claim>) -> Result<()> {
        let place = header.locate(&run).filter(|place| !place.is_empty());
        let place = place.ok_or_else(|| self.repository.damaged_data(name))?;
        let (key, base) = (self.repository.key.clone(), place.start);
        let decode = move |frames: Range<usize>, header: &Header, stored: &[u8]| {
            let Some(place) = header.locate(&frames) else { return Ok(()) };
            let stored = stored.get(place.start - base..).unwrap_or_default();
            header.decode_frames(key.as_deref(), frames.clone(), stored).map(|decoded| claim.fill(frames, decoded))
        };
        let next = AtomicUsize::new(run.start);
        let progress = |stored: &[u8]| {
            let frames = next.load(Relaxed)..run.end.min(header.frames_before(base + stored.len()));
            if !frames.is_empty() && decode(frames.clone(), &header, stored).is_ok() {
                next.store(frames.end, Relaxed);
            }
        };
        let stored = self.read_range(name, place, &progress).await?;
        let rest = next.into_inner()..run.end;
        compute(if rest.is_empty() { 0 } else { stored.len() }, move || decode(rest, &header, &stored)).await?
    }

    pub async fn header(&self, of: ObjectRef, object: &Object) -> Result<Arc<Header>> {
        let mut cached = object.header.lock().await;
        if let Some(header) = &*cached {
            return Ok(header.clone());
        }
        let key = self.repository.key.as_deref();
        let stored = self.read_range(of.name, 0..header_len(key, of.frames), &|_| {}).await?;
        let header = Header::decode(key, of.name, &stored).ok_or_else(|| self.repository.damaged_data(of.name))?;
        Ok(cached.insert(Arc::new(header)).clone())
    }

    async fn read_range(&self, name: Hash, range: Range<usize>, progress: Progress<'_>) -> Result<Vec<u8>> {
        let path = format!("{DATA}{name}");
        let extent = Extent::Range(range.start as u64..range.end as u64);
        let found = self.repository.store.read_gradually(&path, extent, progress).await?;
        found.ok_or_else(|| self.repository.damaged(&path, "is missing"))
    }
}
