//! Where to start decoding a packed page to find a block. Only pages with many runs that are read often get a table.

use super::limits::PAGE_SLOTS;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::{Rc, Weak};

/// Each has at most 1.1 KiB, and covers 1 MiB of a volume.
const TABLES_PER_CORE: usize = 16_384;
const MAX_POINTS: usize = 32;
const MIN_RUNS_PER_POINT: usize = 8;
/// A table is built once lookups have decoded so many more runs than they would have with it.
const WASTED_RUNS: usize = 1024;

thread_local! {
    /// Owns the tables, oldest first.
    static TABLES: RefCell<VecDeque<Rc<Table>>> = const { RefCell::new(VecDeque::new()) };
}

/// The previous run, relative to which a run is encoded.
#[derive(Clone, Copy)]
pub struct Last {
    pub version: u32,
    pub seq: u64,
    /// The block after it.
    pub end: u32,
}

impl Last {
    pub const NONE: Last = Last { version: u32::MAX, seq: 0, end: 0 };
}

/// The offset of a run in its page, and the decoder's state there.
pub type Point = (usize, Last);

/// Its parts are boxed, so that a weak reference does not keep their memory.
struct Table {
    /// For each block, the last point before its newest entry.
    starts: Box<[u8; PAGE_SLOTS]>,
    points: Box<[Point]>,
}

/// It belongs to the bytes of one page, and is dropped when they change.
#[derive(Default)]
pub struct SeekTable {
    table: Cell<Weak<Table>>,
    wasted: Cell<u16>,
}

impl SeekTable {
    pub fn start_of(&self, block: u32) -> Option<Point> {
        let table = self.table.take().upgrade()?;
        self.table.set(Rc::downgrade(&table));
        Some(table.points[usize::from(table.starts[block as usize])])
    }

    /// Counts a lookup without a table, and returns whether one should be built.
    pub fn note_lookup(&self, decoded_runs: usize) -> bool {
        let wasted = usize::from(self.wasted.get()) + decoded_runs.saturating_sub(2 * MIN_RUNS_PER_POINT);
        self.wasted.set(if wasted < WASTED_RUNS { wasted as u16 } else { 0 });
        wasted >= WASTED_RUNS
    }

    /// `runs`: where each begins, and its blocks. `len`: the bytes of the page.
    pub fn build(&self, runs: &[(Point, Range<u32>)], len: usize) {
        let groups = runs.chunks(runs.len().div_ceil(MAX_POINTS).max(MIN_RUNS_PER_POINT));
        let mut starts = Box::new([groups.len() as u8; PAGE_SLOTS]);
        for (number, group) in groups.clone().enumerate().rev() {
            group.iter().for_each(|(_, blocks)| starts[blocks.start as usize..blocks.end as usize].fill(number as u8));
        }
        let table =
            Rc::new(Table { starts, points: groups.map(|group| group[0].0).chain([(len, Last::NONE)]).collect() });
        self.table.set(Rc::downgrade(&table));
        TABLES.with_borrow_mut(|tables| {
            if tables.len() == TABLES_PER_CORE {
                tables.pop_front();
            }
            tables.push_back(table);
        });
    }
}
