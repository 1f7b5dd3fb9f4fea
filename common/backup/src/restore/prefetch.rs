//! Downloads in the background what a guest is likely to read next. A booting guest waits for one read at a time, so
//! each miss costs it a round trip to the repository. Errors are left to the read that needs the data.

use super::object::{Frames, Object, frames_in, runs};
use super::source::{ObjectRef, Source};
use crate::crew;
use crate::hash::Hash;
use crate::limits::{FETCHED_FRAMES, PREFETCH_CREDIT, PREFETCHED_HEADERS, PREFETCHED_MAPS};
use crate::map::Map;
use crate::repository::unless_damaged;
use anyhow::Result;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The frames that are fetched along with these: whole aligned groups, since guests read backwards, too.
fn groups_of(frames: Frames) -> Frames {
    let groups =
        (0..Frames::BITS as usize).step_by(FETCHED_FRAMES).map(|first| frames_in(first..first + FETCHED_FRAMES));
    groups.filter(|group| group & frames != 0).fold(0, |all, group| all | group)
}

pub struct Prefetcher {
    source: Source,
    state: Mutex<State>,
    /// One map at a time: headers share the store's connections with reads.
    headers_turn: Arc<tokio::sync::Mutex<()>>,
}

struct State {
    /// The stored bytes that it may still download. Guests earn them by reading, so scattered reads prefetch little.
    credit: usize,
    /// The maps for which headers were fetched.
    maps: BTreeSet<Hash>,
}

impl Prefetcher {
    pub fn new(source: Source) -> Prefetcher {
        let state = Mutex::new(State { credit: PREFETCH_CREDIT, maps: BTreeSet::new() });
        Prefetcher { source, state, headers_turn: Arc::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn note_read(&self, len: usize) {
        let mut state = self.state();
        state.credit = PREFETCH_CREDIT.min(state.credit + len);
    }

    /// Fetches the headers of a map's objects, so that a miss in any of them takes one request instead of two.
    pub fn fetch_headers(&self, name: Hash, map: &Map) {
        let mut state = self.state();
        if state.maps.len() == PREFETCHED_MAPS || !state.maps.insert(name) {
            return;
        }
        let mut seen = BTreeSet::new();
        let objects = map.regions().flat_map(|(_, runs)| runs).map(ObjectRef::of);
        let objects = objects.filter(|of| !of.is_small() && seen.insert(*of)).take(PREFETCHED_HEADERS);
        let fetch = |of| {
            let source = self.source.clone();
            async move {
                let object = source.cached(of);
                source.account(of, false);
                // Damage concerns one object. After any other error, the rest would fail too.
                unless_damaged(source.header(of, &object).await).map(drop)
            }
        };
        let (requests, turn) = (objects.map(fetch).collect(), self.headers_turn.clone());
        tokio::spawn(async move {
            let _turn = turn.lock().await;
            crew::all(requests).await
        });
    }

    /// Returns once the `needed` frames are cached. A miss fetches the rest of the object too, if the credit allows.
    pub async fn fetch(&self, of: ObjectRef, object: &Arc<Object>, needed: Frames) -> Result<()> {
        if of.is_small() || object.has(needed) {
            return self.source.fetch(of, object, needed, || Frames::MAX).await;
        }
        let header = self.source.header(of, object).await;
        self.source.account(of, false);
        let header = header?;
        let extra = || {
            let rest = runs(object.unclaimed() & of.all_frames()).filter_map(|run| header.locate(&run));
            let (cost, mut state) = (rest.map(|place| place.len()).sum(), self.state());
            let Some(left) = state.credit.checked_sub(cost) else { return groups_of(needed) };
            state.credit = left;
            Frames::MAX
        };
        self.source.fetch(of, object, needed, extra).await
    }
}
