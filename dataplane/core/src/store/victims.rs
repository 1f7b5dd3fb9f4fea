//! Which segment to compact next, and how many are empty, without a scan over all segments.
//!
//! The best victim frees much space for little copying, and has been left alone for long: what is still live in an old
//! segment will stay so, while a young one empties by itself.

use super::limits::PACKED_PERCENT;
use std::collections::BTreeSet;

/// Segments are sorted by age within so many bands of fullness.
const BANDS: usize = 64;
/// Scores are fixed-point numbers.
const SCORE_UNIT: u64 = 1 << 12;

/// What a segment means to compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Class {
    /// Free, open, or a checkpoint's.
    #[default]
    Other,
    /// It becomes free without compaction: by itself, or with the next checkpoint.
    Empty {
        needs_checkpoint: bool,
    },
    /// `closed_at`: how many segments had been opened when it was last written.
    Movable {
        live: u32,
        closed_at: u32,
    },
    Unmovable {
        live: u32,
    },
}

pub struct Victims {
    classes: Vec<Class>,
    /// Live blocks from which on compaction gains nothing.
    packed: u32,
    /// The segments with fewer, oldest first.
    bands: [BTreeSet<(u32, u32)>; BANDS],
    /// Blocks that compacting all of these would free.
    gain: u64,
    unmovable: BTreeSet<(u32, u32)>,
    empty: u32,
    dead: u32,
}

impl Victims {
    /// `blocks`: of a segment, beside its header.
    pub fn new(segments: u32, blocks: u32) -> Victims {
        Victims {
            classes: vec![Class::Other; segments as usize],
            packed: (u64::from(blocks) * PACKED_PERCENT / 100) as u32,
            bands: std::array::from_fn(|_| BTreeSet::new()),
            gain: 0,
            unmovable: BTreeSet::new(),
            empty: 0,
            dead: 0,
        }
    }

    pub fn set(&mut self, segment: u32, new: Class) {
        let old = std::mem::replace(&mut self.classes[segment as usize], new);
        self.gain = self.gain + self.gain_of(new) - self.gain_of(old);
        let (before, after) = (self.band_of(old), self.band_of(new));
        if before != after {
            before.inspect(|(band, closed_at)| _ = self.bands[*band].remove(&(*closed_at, segment)));
            after.inspect(|(band, closed_at)| _ = self.bands[*band].insert((*closed_at, segment)));
        }
        match old {
            Class::Unmovable { live } => _ = self.unmovable.remove(&(live, segment)),
            Class::Empty { needs_checkpoint } => {
                (self.empty, self.dead) = (self.empty - 1, self.dead - u32::from(needs_checkpoint));
            }
            _ => {}
        }
        match new {
            Class::Unmovable { live } => _ = self.unmovable.insert((live, segment)),
            Class::Empty { needs_checkpoint } => {
                (self.empty, self.dead) = (self.empty + 1, self.dead + u32::from(needs_checkpoint));
            }
            _ => {}
        }
    }

    fn gain_of(&self, class: Class) -> u64 {
        if let Class::Movable { live, .. } = class { self.packed.saturating_sub(live).into() } else { 0 }
    }

    fn band_of(&self, class: Class) -> Option<(usize, u32)> {
        let Class::Movable { live, closed_at } = class else { return None };
        (live < self.packed).then(|| (live as usize * BANDS / self.packed as usize, closed_at))
    }

    /// The blocks that compacting a candidate frees.
    fn gain_at(&self, segment: u32) -> u64 {
        crate::probe::add_steps(1);
        self.gain_of(self.classes[segment as usize])
    }

    /// Unless compacting all candidates would free a segment, compaction would go round for ever.
    fn is_worthwhile(&self) -> bool {
        self.gain >= self.packed.into()
    }

    /// The best victim. `now`: how many segments have been opened.
    pub fn best(&self, now: u32) -> Option<u32> {
        let score = |(closed_at, segment): &(u32, u32)| {
            let (gain, age) = (self.gain_at(*segment), u64::from(now.wrapping_sub(*closed_at)) + 1);
            // The whole segment is read, and its live blocks are written.
            let cost = 2 * u64::from(self.packed) - gain;
            (gain * age * SCORE_UNIT) / cost
        };
        let oldest = self.bands.iter().filter_map(BTreeSet::first).filter(|_| self.is_worthwhile());
        oldest.max_by_key(|victim| score(victim)).map(|(_, segment)| *segment)
    }

    /// The victim with the fewest live blocks.
    pub fn emptiest(&self) -> Option<u32> {
        let band = self.bands.iter().find(|band| !band.is_empty()).filter(|_| self.is_worthwhile())?;
        band.iter().rev().map(|(_, segment)| *segment).max_by_key(|segment| self.gain_at(*segment))
    }

    /// Of the segments that compaction could not empty, the one with the fewest live blocks.
    pub fn least_unmovable(&self) -> Option<u32> {
        self.unmovable.first().map(|(_, segment)| *segment)
    }

    /// Segments that only a newer checkpoint keeps from being free.
    pub fn dead(&self) -> u32 {
        self.dead
    }

    /// Whether some segments will be free without compaction.
    pub fn some_come_free(&self) -> bool {
        self.empty > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_segment_goes_before_a_young_one_that_is_a_little_emptier() {
        let mut victims = Victims::new(4, 1000);
        for (segment, (live, closed_at)) in (0..).zip([(600, 10), (500, 70), (960, 0), (601, 50)]) {
            victims.set(segment, Class::Movable { live, closed_at });
        }
        assert_eq!((victims.best(100), victims.emptiest()), (Some(0), Some(1)));
        victims.set(1, Class::Movable { live: 50, closed_at: 70 });
        assert_eq!(victims.best(100), Some(1));
        victims.set(1, Class::Empty { needs_checkpoint: true });
        assert_eq!((victims.best(100), victims.dead()), (None, 1), "the others would not fit into fewer segments");
    }
}
