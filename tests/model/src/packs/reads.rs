//! Reads and invariants of the pack model.
//!
//! Reads change nothing, so they are not steps: every possible read is checked in every state, with one fragment lost.

use super::state::{DATA_FRAGMENTS, Entries, Entry, FIRST, State};
use crate::check::Invariant;
use crate::rules::{Rule, Rules};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reader {
    /// The newest gateway, which reads the head.
    Gateway,
    /// A clone, which reads the snapshot without any gateway's help.
    Clone,
}

enum ReadError {
    /// The chunk or its pack was deleted.
    Deleted,
    /// A seal is missing, of the chunk or of too many fragments.
    NotSealed,
}

/// The newest entry up to a version.
fn visible(entries: &Entries, view: u8) -> Option<Entry> {
    entries[..=usize::from(view)].iter().rev().copied().find(|entry| *entry != Entry::Absent)
}

impl State {
    /// The first invariant that this state breaks.
    pub fn broken(&self, rules: Rules) -> Option<Invariant> {
        if self.bad_write.is_some() {
            return self.bad_write;
        }
        let head = self.read(Reader::Gateway, self.gateway(self.newest).chunk, rules);
        if head.ok() != visible(&self.acknowledged, self.head) {
            return Some(Invariant::I1);
        }
        let snapshot = self.snapshot?;
        (snapshot.oldest_map..=self.mapped).find_map(|map| match self.read(Reader::Clone, map, rules) {
            Ok(entry) if entry == snapshot.content && entry == self.acknowledged[usize::from(FIRST)] => None,
            Ok(_) => Some(Invariant::I8),
            Err(_) => Some(Invariant::I12),
        })
    }

    /// Reads with the map that names chunk `map`, and again with the current map if that is out of date.
    fn read(&self, reader: Reader, map: u8, rules: Rules) -> Result<Entry, ReadError> {
        match self.read_once(reader, map) {
            Err(ReadError::Deleted) if rules.on(Rule::ReplacedIsNotEmpty) => self.read_once(reader, self.mapped),
            Err(ReadError::Deleted) => Ok(Entry::Absent),
            result => result,
        }
    }

    fn read_once(&self, reader: Reader, map: u8) -> Result<Entry, ReadError> {
        let view = if reader == Reader::Clone { FIRST } else { self.head };
        let chunk = self.chunk(map);
        let pack = chunk.pack.map(|id| self.pack(id));
        if pack.is_none_or(|pack| view >= pack.version) {
            if chunk.deleted {
                return Err(ReadError::Deleted);
            }
            if reader == Reader::Clone && !chunk.sealed {
                return Err(ReadError::NotSealed);
            }
            if let Some(entry) = visible(&chunk.entries, view) {
                return Ok(entry);
            }
        }
        match pack {
            None => Ok(Entry::Absent),
            Some(pack) if pack.deleted => Err(ReadError::Deleted),
            // One of the sealed fragments is lost.
            Some(pack) if pack.sealed < DATA_FRAGMENTS + 1 => Err(ReadError::NotSealed),
            Some(pack) => Ok(visible(&pack.entries, view).unwrap_or(Entry::Absent)),
        }
    }
}
