//! Views: which entries of a block's versions a reader sees, and which entries nobody sees any more.
//!
//! Each block of a replica has a chain of entries, at most one per version. A [`View`] reads each block as the newest
//! entry that it sees. Snapshots freeze a version: the volume goes on at the next. A rollback hides the versions
//! between the snapshot and the head. Views that come into being later see nothing that no view of today sees; so what
//! is not seen by any of those that are to be kept can be dropped: [`Keep`].
//!
//! Invariant of a valid view: the hidden ranges are sorted, disjoint, and below its version.

pub use crate::readers::Keep;

use crate::ids::Version;
use levee_buffer::List;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::SmallVec;
use utoipa::ToSchema;

/// Most ranges that a view hides: one per rollback. The meta servers remove those whose entries were pruned.
pub const MAX_HIDDEN: usize = 32;

/// Which versions of a volume a reader sees: those up to `version` but the hidden ones.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct View {
    pub version: Version,
    /// Ranges, both ends included: what was written in them has been rolled back.
    #[serde(default, skip_serializing_if = "SmallVec::is_empty")]
    #[serde(serialize_with = "write_hidden", deserialize_with = "read_hidden")]
    #[schema(value_type = Vec<(Version, Version)>)]
    pub hidden: Hidden,
}

/// Every read has a copy of its view.
type Hidden = List<(Version, Version), 2>;

fn write_hidden<S: Serializer>(hidden: &Hidden, to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(hidden)
}

fn read_hidden<'de, D: Deserializer<'de>>(from: D) -> Result<Hidden, D::Error> {
    Vec::deserialize(from).map(List::from)
}

impl Default for View {
    /// That of the head of a volume that was never snapshotted.
    fn default() -> View {
        View::of(Version::FIRST)
    }
}

impl View {
    /// Everything up to `version`: the view of a volume that was never rolled back.
    pub fn of(version: Version) -> View {
        View { version, hidden: List::new() }
    }

    /// What was written at exactly this version.
    pub fn only(version: Version) -> View {
        let below = version.0.checked_sub(1).map(|last| (Version(0), Version(last)));
        View { version, hidden: below.into_iter().collect() }
    }

    /// Whether the ranges are sorted, disjoint, not too many, and below the version.
    pub fn is_valid(&self) -> bool {
        let in_order = self.hidden.iter().all(|(first, last)| first <= last);
        let disjoint = self.hidden.windows(2).all(|w| w[0].1 < w[1].0);
        let below = self.hidden.last().is_none_or(|(_, last)| *last < self.version);
        self.hidden.len() <= MAX_HIDDEN && in_order && disjoint && below
    }

    /// Whether an entry of this version is visible.
    #[inline]
    pub fn sees(&self, version: Version) -> bool {
        version <= self.version && (self.hidden.is_empty() || self.hiding(version).is_none())
    }

    /// Whether any version of a range is visible. Both ends are included.
    pub fn sees_any(&self, (first, last): (Version, Version)) -> bool {
        first <= self.version && self.hiding(first).is_none_or(|(_, end)| end < last)
    }

    /// The head version at the time of the latest rollback, or 0. It grows with every rollback.
    pub fn last_hidden(&self) -> Version {
        self.hidden.last().map_or(Version(0), |(_, last)| *last)
    }

    /// The view of the head after a volume, whose head was at `head`, was rolled back to this snapshot. `None` if that
    /// would hide too many ranges, if the numbers are used up, or if this is no snapshot of a volume with that head.
    pub fn rolled_back(&self, head: Version) -> Option<View> {
        let (first, version) = (Version(self.version.0.checked_add(1)?), Version(head.0.checked_add(1)?));
        if first > head {
            return None;
        }
        let mut hidden = self.hidden.clone();
        match hidden.last_mut() {
            Some(last) if last.1.0 + 1 == first.0 => last.1 = head,
            _ => hidden.push((first, head)),
        }
        Some(View { version, hidden }).filter(View::is_valid)
    }

    fn hiding(&self, version: Version) -> Option<(Version, Version)> {
        let at = self.hidden.partition_point(|(_, last)| *last < version);
        self.hidden.get(at).copied().filter(|(first, _)| *first <= version)
    }
}

#[cfg(test)]
#[path = "view_tests.rs"]
mod tests;
