//! The highest version at which a chunk can have entries. Views that agree up to it read the chunk alike, so
//! differences and pruning skip the chunks that were not written.
//!
//! Invariant: no member and no pack has an entry above it. It starts at the head's version, which covers everything
//! that earlier gateways wrote.

use super::Chunk;
use levee_proto::{Version, View};
use std::collections::BTreeSet;

impl Chunk {
    pub fn newest(&self) -> Version {
        self.newest.get()
    }

    /// Whether both views are known to read the same entries.
    pub fn reads_alike(&self, one: &View, other: &View) -> bool {
        read_alike(one, other, self.newest())
    }
}

/// Whether both views read the same entries of a chunk without entries above `newest`.
pub fn read_alike(one: &View, other: &View, newest: Version) -> bool {
    visible(one, newest) == visible(other, newest)
}

/// In how many different ways `views` read a chunk without entries above `newest`.
pub fn distinct_readings(views: &[View], newest: Version) -> usize {
    views.iter().map(|view| visible(view, newest)).collect::<BTreeSet<_>>().len()
}

/// The ranges of versions up to `newest` that the view sees, both ends included.
fn visible(view: &View, newest: Version) -> Vec<(u32, u32)> {
    let (mut ranges, mut first, end) = (vec![], Version::FIRST.0, view.version.min(newest).0);
    for (hidden, last) in view.hidden.iter().take_while(|(hidden, _)| hidden.0 <= end) {
        ranges.extend((first < hidden.0).then(|| (first, hidden.0 - 1)));
        first = last.0.saturating_add(1);
    }
    ranges.extend((first <= end).then_some((first, end)));
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn views_agree_exactly_where_they_see_the_same_versions() {
        let mut views: Vec<View> = (1..=6).map(|version| View::of(Version(version))).collect();
        for head in [3, 5, 7, 9] {
            views.extend(views.clone().iter().filter_map(|view| view.rolled_back(Version(head))));
        }
        for (one, other) in views.iter().flat_map(|one| views.iter().map(move |other| (one, other))) {
            for newest in 1..12 {
                let agree = (1..=newest).all(|version| one.sees(Version(version)) == other.sees(Version(version)));
                let readings = distinct_readings(&[one.clone(), other.clone()], Version(newest));
                assert_eq!(readings == 1, agree, "{one:?} and {other:?} up to {newest}");
            }
        }
    }
}
