//! The cached frames of a data object. A frame has one download at a time; different frames do not wait for each other.

use crate::frames::{Decoded, Header};
use crate::limits::{FRAME, MAX_FRAMES};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// A set of an object's frames, with one bit for each.
pub type Frames = u64;
const _: () = assert!(MAX_FRAMES == Frames::BITS as usize);

/// The set of these frames, as far as an object can have them.
pub fn frames_in(range: Range<usize>) -> Frames {
    let below = |end: usize| if end < MAX_FRAMES { (1 << end) - 1 } else { Frames::MAX };
    below(range.end) & !below(range.start)
}

/// The frames that hold these bytes of the content.
pub fn frames_of(bytes: &Range<usize>) -> Frames {
    frames_in(bytes.start / FRAME..bytes.end.div_ceil(FRAME))
}

/// The runs of consecutive frames in a set.
pub fn runs(mut frames: Frames) -> impl Iterator<Item = Range<usize>> {
    std::iter::from_fn(move || {
        let start = frames.trailing_zeros();
        let run = start as usize..(start + frames.checked_shr(start)?.trailing_ones()) as usize;
        frames &= !frames_in(run.clone());
        Some(run)
    })
}

#[derive(Default)]
pub struct Object {
    /// Locked while it is downloaded.
    pub header: tokio::sync::Mutex<Option<Arc<Header>>>,
    state: Mutex<State>,
    /// Notified when frames arrive, and at the end of each download.
    pub changed: Notify,
}

#[derive(Default)]
struct State {
    /// By their offset in the content. They do not overlap.
    segments: BTreeMap<usize, Bytes>,
    cached: Frames,
    downloading: Frames,
}

impl Object {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn has(&self, frames: Frames) -> bool {
        frames & !self.state().cached == 0
    }

    /// The frames that are neither cached nor claimed.
    pub fn unclaimed(&self) -> Frames {
        let state = self.state();
        !state.cached & !state.downloading
    }

    pub async fn wait_for(&self, frames: Frames) {
        loop {
            let changed = self.changed.notified();
            if self.has(frames) {
                return;
            }
            changed.await;
        }
    }

    pub fn cached_bytes(&self) -> usize {
        self.state().segments.values().map(Bytes::len).sum()
    }

    /// Claims the download of those `wanted` frames that are neither cached nor claimed, if a `needed` one is among
    /// them.
    pub fn claim(self: &Arc<Self>, needed: Frames, wanted: Frames) -> Option<Claim> {
        let mut state = self.state();
        let frames = wanted & !state.cached & !state.downloading;
        (frames & needed != 0).then(|| {
            state.downloading |= frames;
            Claim { object: self.clone(), frames }
        })
    }

    /// `None` if some of it is not cached.
    pub fn parts(&self, mut range: Range<usize>) -> Option<Vec<Bytes>> {
        let (state, mut parts) = (self.state(), vec![]);
        while !range.is_empty() {
            let (start, segment) = state.segments.range(..=range.start).next_back()?;
            let part = range.start - start..segment.len().min(range.end - start);
            range.start += Some(part.len()).filter(|len| *len > 0)?;
            parts.push(segment.slice(part));
        }
        Some(parts)
    }
}

/// The right to download some frames. Those that are missing when it is dropped can be claimed again.
pub struct Claim {
    pub object: Arc<Object>,
    pub frames: Frames,
}

impl Claim {
    /// Caches the intact ones among these frames.
    pub fn fill(&self, frames: Range<usize>, Decoded { mut content, lost }: Decoded) {
        // Spare capacity would not be counted.
        content.shrink_to_fit();
        let (content, base) = (Bytes::from(content), frames.start * FRAME);
        let damaged = lost.iter().fold(0, |all, bytes| all | frames_of(bytes) << frames.start);
        let intact = frames_in(frames) & self.frames & !damaged;
        let mut state = self.object.state();
        for run in runs(intact) {
            let at = |frame: usize| content.len().min(frame * FRAME - base);
            let part = content.slice(at(run.start)..at(run.end));
            // A slice would keep the damaged frames in memory, uncounted.
            state.segments.insert(run.start * FRAME, if damaged == 0 { part } else { Bytes::copy_from_slice(&part) });
        }
        state.cached |= intact;
        self.object.changed.notify_waiters();
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.object.state().downloading &= !self.frames;
        self.object.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_of_frames_are_split_into_runs() {
        assert_eq!(
            runs(frames_in(0..2) | frames_in(5..6) | frames_in(60..99)).collect::<Vec<_>>(),
            [0..2, 5..6, 60..64]
        );
        assert_eq!((runs(0).next(), runs(Frames::MAX).next()), (None, Some(0..64)));
        assert_eq!(frames_of(&(FRAME - 1..2 * FRAME)), 0b11);
    }

    #[test]
    fn a_frame_is_claimed_once_until_its_download_ends_without_it() {
        let object = Arc::<Object>::default();
        let claim = object.claim(0b0010, 0b1110).unwrap();
        assert!(object.claim(0b0100, 0b1111).is_none());
        assert_eq!(object.claim(0b0011, 0b1111).unwrap().frames, 0b0001);
        let lost = std::iter::once(FRAME..2 * FRAME).collect();
        claim.fill(1..4, Decoded { content: vec![7; 2 * FRAME + 10], lost });
        drop(claim);
        assert_eq!(object.claim(0b1111, 0b1111).unwrap().frames, 0b0101);
        assert_eq!(object.parts(3 * FRAME..3 * FRAME + 10).unwrap().concat(), [7; 10]);
        for missing in [0..1, FRAME..2 * FRAME + 1, 3 * FRAME..3 * FRAME + 11] {
            assert!(object.parts(missing).is_none());
        }
    }
}
