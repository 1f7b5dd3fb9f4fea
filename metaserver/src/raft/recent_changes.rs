//! What changed lately: a bounded ring that every member fills as it applies the log.
//!
//! A revision is the index of a log entry, so it means the same to all members. What a member cannot know, because it
//! lies before its start, before a snapshot that it was given, or beyond the ring, it says it does not know; it never
//! leaves a change out.

use crate::limits::MAX_CHANGES_KEPT;
use levee_meta_state::Thing;
use levee_proto::api::{Change, Changes};
use std::collections::VecDeque;

/// The changes of one member's state.
#[derive(Default)]
pub struct Ring {
    /// Changes above this revision are all in the ring.
    floor: u64,
    newest: u64,
    kept: VecDeque<Change>,
}

impl Ring {
    /// Nothing is known of what was before `revision`.
    pub fn begin(revision: u64) -> Ring {
        Ring { floor: revision, newest: revision, kept: VecDeque::new() }
    }

    /// An entry of the log was applied. Entries come in order.
    pub fn note(&mut self, revision: u64, things: Vec<Thing>) {
        self.newest = self.newest.max(revision);
        self.kept.extend(things.into_iter().map(|(kind, name, change)| Change { revision, kind, name, change }));
        // A revision goes as a whole.
        while self.kept.len() > MAX_CHANGES_KEPT {
            let Some(oldest) = self.kept.front().map(|change| change.revision) else { return };
            self.floor = oldest;
            while self.kept.front().is_some_and(|change| change.revision == oldest) {
                self.kept.pop_front();
            }
        }
    }

    /// The wanted changes after a revision; at most `limit`, but for those of one revision.
    pub fn after(&self, after: Option<u64>, is_wanted: impl Fn(&Change) -> bool, limit: usize) -> Changes {
        let Some(after) = after.filter(|after| (self.floor..=self.newest).contains(after)) else {
            return Changes { revision: self.newest, reset: true, changes: Vec::new() };
        };
        let begin = self.kept.partition_point(|change| change.revision <= after);
        let mut answer = Changes { revision: self.newest, reset: false, changes: Vec::new() };
        for change in self.kept.range(begin..).filter(|change| is_wanted(change)) {
            let last = answer.changes.last().map(|last| last.revision);
            if answer.changes.len() >= limit && last.is_some_and(|last| last != change.revision) {
                answer.revision = last.unwrap_or(after);
                break;
            }
            answer.changes.push(change.clone());
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_proto::api::{ChangeKind, ThingKind};

    fn volumes(names: &[&str]) -> Vec<Thing> {
        names.iter().map(|name| (ThingKind::Volume, name.to_string(), ChangeKind::Created)).collect()
    }

    fn is_volume(change: &Change) -> bool {
        change.kind == ThingKind::Volume
    }

    fn names(changes: &Changes) -> Vec<&str> {
        changes.changes.iter().map(|change| change.name.as_str()).collect()
    }

    #[test]
    fn changes_are_told_once_and_in_order() {
        let mut ring = Ring::begin(10);
        ring.note(11, volumes(&["a", "b"]));
        ring.note(12, vec![(ThingKind::Disk, "1".into(), ChangeKind::Changed)]);
        ring.note(13, volumes(&["c"]));
        let all = ring.after(Some(10), is_volume, 100);
        assert_eq!((names(&all), all.revision, all.reset), (vec!["a", "b", "c"], 13, false));
        assert_eq!(names(&ring.after(Some(11), is_volume, 100)), ["c"]);
        let first = ring.after(Some(10), is_volume, 1);
        assert_eq!((names(&first), first.revision), (vec!["a", "b"], 11), "a revision is not cut");
        assert_eq!(names(&ring.after(Some(first.revision), is_volume, 1)), ["c"]);
        assert!(ring.after(Some(13), is_volume, 1).changes.is_empty());
    }

    #[test]
    fn what_is_not_known_is_said_to_be() {
        let mut ring = Ring::begin(10);
        ring.note(11, Vec::new());
        for after in [None, Some(9), Some(12)] {
            assert_eq!(ring.after(after, is_volume, 1), Changes { revision: 11, reset: true, changes: Vec::new() });
        }
        for revision in 12..12 + MAX_CHANGES_KEPT as u64 + 5 {
            ring.note(revision, volumes(&["v"]));
        }
        assert_eq!(ring.kept.len(), MAX_CHANGES_KEPT);
        assert!(ring.after(Some(16 - 1), is_volume, 1).reset);
        assert!(!ring.after(Some(16), is_volume, 1).reset);
    }
}
