//! Keeping views short, so that a volume can be rolled back any number of times.
//!
//! Each rollback adds a hidden range to the head's view, and a view has at most [`MAX_HIDDEN`]. A range is *empty* once
//! no live view sees any of it and the gateway has reported that all copies are pruned. Hiding it then has no effect,
//! so a later rollback leaves it out.
//!
//! Invariants:
//! - An empty range stays empty: it is below the head, and every gateway that wrote there is fenced.
//! - Only a rollback leaves ranges out. The views of snapshots, and of a head that has a gateway, never change.

use crate::limits::KEPT_HIDDEN;
use crate::machine::{HISTORIES, State, Volume, conflict};
use levee_proto::api::{Problem, SnapshotName};
use levee_proto::view::MAX_HIDDEN;
use levee_proto::{Version, View};
use std::collections::BTreeSet;

/// The ranges that live views hide, and that are known to be empty.
pub(crate) fn empty_ranges(volume: &Volume) -> BTreeSet<(Version, Version)> {
    let history = volume.history();
    let snapshots = history.snapshots.iter().map(|(version, snapshot)| snapshot.view(*version));
    let views: Vec<View> = snapshots.chain([volume.view()]).collect();
    let mut ranges: BTreeSet<_> = views.iter().flat_map(|view| view.hidden.iter().copied()).collect();
    ranges.retain(|range| {
        history.empty.contains(range) || (history.prune.is_none() && !views.iter().any(|view| view.sees_any(*range)))
    });
    ranges
}

impl State {
    /// The view of the head after a rollback to the snapshot that has this view.
    pub(crate) fn view_after_rollback(
        &self,
        volume: &Volume,
        name: &SnapshotName,
        mut view: View,
    ) -> Result<View, Problem> {
        if self.level() >= HISTORIES {
            let empty = empty_ranges(volume);
            let surplus = (view.hidden.len() + 1).saturating_sub(KEPT_HIDDEN);
            let left_out: BTreeSet<_> = view.hidden.iter().filter(|r| empty.contains(r)).take(surplus).collect();
            view.hidden = view.hidden.iter().filter(|range| !left_out.contains(range)).copied().collect();
        }
        view.rolled_back(volume.version).ok_or_else(|| {
            let reason = match () {
                () if view.hidden.len() < MAX_HIDDEN => "it has used up its versions".into(),
                () if self.level() < HISTORIES => "it was rolled back too often for meta servers before 0.3.0".into(),
                () if volume.history().prune.is_some() => format!(
                    "the data of {MAX_HIDDEN} earlier rollbacks is still being pruned, which needs all copies; bring \
                     back or replace those that `levee doctor` reports missing, and try again when pruning is done"
                ),
                () => format!("other snapshots keep data of {MAX_HIDDEN} earlier rollbacks; delete some of them"),
            };
            let is_point = volume.history().snapshots.values().any(|it| it.is_point && it.name == name.snapshot);
            let other_way = match is_point {
                true => String::new(),
                false => format!(", or clone the snapshot with `levee volume create NAME --from {name}`"),
            };
            conflict(format!("volume '{}' cannot be rolled back: {reason}{other_way}", name.volume))
        })
    }
}
