//! What a disk in memory holds: its pages, what is not durable yet, and the faults that are armed.

use super::pages::{PAGE, Page, Pages, SECTOR, expand, paged};
use crate::{TestRng, TestRuntime};
use levee_ports::Runtime;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

pub struct State {
    pub size: u64,
    pub pages: Pages,
    /// Cannot be read until they are written.
    pub bad: BTreeSet<u64>,
    /// Completed, not yet durable, in order of completion.
    pub unsynced: Vec<Landed>,
    /// Begun, not completed.
    pub in_flight: BTreeMap<u64, Flight>,
    pub next_id: u64,
    pub rng: TestRng,
    pub counts: Counts,
    pub faults: Faults,
    pub pace: Option<Pace>,
    pub needs_allocation: bool,
    pub zeros_ahead: usize,
    pub can_discard: bool,
}

/// A write: the first page's number, and its pages.
#[derive(Clone)]
pub struct Flight {
    pub first: u64,
    pub pages: Vec<Page>,
}

#[derive(Clone)]
pub struct Landed {
    pub id: u64,
    pub new: Flight,
    pub old: Vec<Page>,
    /// A sync that covered it failed: no later sync makes it durable, as on Linux.
    pub doomed: bool,
}

/// How long operations take.
pub struct Pace {
    pub rt: TestRuntime,
    pub least: Duration,
    pub most: Duration,
    /// None completes before.
    pub stalled_until: Duration,
}

#[derive(Clone, Copy, Default)]
pub struct Counts {
    pub reads: u64,
    pub bad_reads: u64,
    pub writes: u64,
    pub syncs: u64,
    pub bytes_written: u64,
}

#[derive(Default)]
pub struct Faults {
    /// Fail the n-th write from now on (0 is the next), and so on.
    pub write: Option<u64>,
    pub sync: Option<u64>,
    pub read: Option<u64>,
    /// Flip a bit in what the n-th read from now on returns; the disk itself is sound.
    pub flip_read: Option<u64>,
    /// Operations that still begin before the power fails.
    pub power: Option<u64>,
    /// The power fails at a write that matches, after so many others that do.
    pub power_at_write: Option<(u64, WriteFilter)>,
    pub off: bool,
    pub space: Option<Space>,
}

/// Is given the first page of a write.
pub type WriteFilter = Box<dyn Fn(&[u8]) -> bool>;

impl Faults {
    /// A write of these pages begins.
    pub fn note_write(&mut self, pages: &[Page]) {
        if let Some((skip, matches)) = &mut self.power_at_write
            && pages.get(..1).is_some_and(|first| matches(&expand(first)))
        {
            self.off |= *skip == 0;
            *skip = skip.saturating_sub(1);
        }
    }

    /// Nothing strikes any more; the file system below stays as full as it is.
    pub fn clear(&mut self) {
        *self = Faults { space: self.space.take(), ..Faults::default() };
    }
}

/// What may still be written where nothing was written before.
pub struct Space {
    /// Pages.
    pub left: u64,
    /// Pages below have their room.
    pub from: u64,
    pub taken: BTreeSet<u64>,
}

/// Counts a fault down; true when it strikes, which disarms it.
pub fn strikes(countdown: &mut Option<u64>) -> bool {
    match countdown {
        Some(0) => {
            *countdown = None;
            true
        }
        Some(n) => {
            *n -= 1;
            false
        }
        None => false,
    }
}

impl Space {
    /// Whether there is room for these pages; they have it from now on.
    pub fn take(&mut self, pages: std::ops::Range<u64>) -> bool {
        let new: Vec<u64> = pages.filter(|page| *page >= self.from && !self.taken.contains(page)).collect();
        let fits = new.len() as u64 <= self.left;
        if fits {
            self.left -= new.len() as u64;
            self.taken.extend(new);
        }
        fits
    }
}

impl Flight {
    pub fn range(&self) -> std::ops::Range<u64> {
        self.first..self.first + self.pages.len() as u64
    }
}

impl State {
    pub fn check_range(&self, pos: u64, len: usize) -> io::Result<()> {
        assert!(pos.is_multiple_of(PAGE as u64) && len.is_multiple_of(PAGE) && len > 0, "unaligned I/O: {pos}+{len}");
        match pos.checked_add(len as u64) {
            Some(end) if end <= self.size => Ok(()),
            _ => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "beyond the end of the disk")),
        }
    }

    /// How long this operation takes, if the disk has a pace.
    pub fn pause(&mut self) -> Option<(TestRuntime, Duration)> {
        let pace = self.pace.as_ref()?;
        let span = (pace.most - pace.least).as_nanos() as u64;
        let time = pace.least + Duration::from_nanos(self.rng.below(span + 1));
        let stalled = pace.stalled_until.saturating_sub(pace.rt.now());
        Some((pace.rt.clone(), time.max(stalled)))
    }

    pub fn land(&mut self, id: u64, new: Flight) {
        let old = self.pages.get(new.first, new.pages.len());
        self.pages.put(new.first, &new.pages);
        if !self.bad.is_empty() {
            self.bad.retain(|page| !new.range().contains(page));
        }
        self.unsynced.push(Landed { id, new, old, doomed: false });
    }

    /// A file gets a hole. A device may also keep the content, or begin with ones. A power failure can undo either.
    pub fn discard(&mut self, pos: u64, len: usize) {
        let mut hole = Flight { first: pos / PAGE as u64, pages: vec![None; len / PAGE] };
        match if self.needs_allocation { 0 } else { self.rng.below(3) } {
            0 => {}
            1 => hole.pages[..2].clone_from_slice(&paged(&[&[0xff; 2 * PAGE][..]])),
            _ => return,
        }
        if let Some(space) = &mut self.faults.space {
            space.left += hole.range().filter(|page| space.taken.remove(page)).count() as u64;
        }
        self.next_id += 1;
        self.land(self.next_id, hole);
    }

    /// Makes the covered writes durable, or dooms them.
    pub fn end_sync(&mut self, covered: &[u64], fail: bool) -> io::Result<()> {
        if fail {
            self.unsynced.iter_mut().filter(|w| covered.contains(&w.id)).for_each(|w| w.doomed = true);
            return Err(io::Error::other("injected sync error"));
        }
        let durable = |w: &Landed| covered.contains(&w.id) && !w.doomed;
        if !self.unsynced.iter().any(|w| w.doomed) {
            self.unsynced.retain(|w| !durable(w));
            return Ok(());
        }
        let ranges: Vec<_> = self.unsynced.iter().filter(|w| durable(w)).map(|w| w.new.range()).collect();
        let overwritten = |w: &Landed| {
            let mine = w.new.range();
            ranges.iter().any(|r| r.start < mine.end && mine.start < r.end)
        };
        let gone = |w: &Landed| durable(w) || (w.doomed && overwritten(w));
        self.unsynced.retain(|w| !gone(w));
        Ok(())
    }

    pub fn land_torn(&mut self, write: &Flight) {
        // Besides sectors at random: all, none, and a clean front part, which are the likely ones.
        let style = self.rng.below(4);
        let sectors = (write.pages.len() * PAGE / SECTOR) as u64;
        let front = self.rng.below(sectors + 1);
        for (i, (page, number)) in write.pages.iter().zip(write.range()).enumerate() {
            let mut torn = expand(&self.pages.get(number, 1));
            let new = expand(std::slice::from_ref(page));
            for at in (0..PAGE).step_by(SECTOR) {
                let keep = match style {
                    0 => true,
                    1 => ((i * PAGE + at) / SECTOR) < front as usize,
                    2 => self.rng.one_in(2),
                    _ => false,
                };
                if keep {
                    torn[at..at + SECTOR].copy_from_slice(&new[at..at + SECTOR]);
                }
            }
            self.pages.put(number, &paged(&[torn]));
        }
    }

    /// Whole pages.
    pub fn get(&self, pos: u64, len: usize) -> Vec<u8> {
        expand(&self.pages.get(pos / PAGE as u64, len / PAGE))
    }
}
