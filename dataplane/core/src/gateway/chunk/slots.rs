//! The members of a chunk by number, and sets of them.

/// The number of a member within its chunk. It is given again only long after the member has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot(u8);

impl Slot {
    /// As many as a set has bits.
    pub const COUNT: usize = u32::BITS as usize;

    /// # Panics
    /// If `index` is not below [`Slot::COUNT`].
    pub fn new(index: usize) -> Slot {
        assert!(index < Slot::COUNT, "a chunk has no member {index}");
        Slot(index as u8)
    }

    pub fn index(self) -> usize {
        usize::from(self.0)
    }

    fn bit(self) -> u32 {
        1 << self.0
    }
}

/// A set of a chunk's members: a bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Slots(u32);

impl Slots {
    pub const NONE: Slots = Slots(0);

    pub fn contains(self, slot: Slot) -> bool {
        self.0 & slot.bit() != 0
    }

    pub fn insert(&mut self, slot: Slot) {
        self.0 |= slot.bit();
    }

    pub fn with(self, slot: Slot) -> Slots {
        Slots(self.0 | slot.bit())
    }

    pub fn without(self, slot: Slot) -> Slots {
        Slots(self.0 & !slot.bit())
    }

    pub fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether all of `others` are in the set.
    pub fn covers(self, others: Slots) -> bool {
        others.0 & !self.0 == 0
    }

    /// Whether any of `others` is in the set.
    pub fn meets(self, others: Slots) -> bool {
        self.0 & others.0 != 0
    }

    pub fn iter(self) -> impl Iterator<Item = Slot> + Clone {
        let mut left = self.0;
        std::iter::from_fn(move || {
            let next = (left != 0).then(|| Slot(left.trailing_zeros() as u8));
            left &= left.saturating_sub(1);
            next
        })
    }
}

impl FromIterator<Slot> for Slots {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Slots {
        slots.into_iter().fold(Slots::NONE, Slots::with)
    }
}
