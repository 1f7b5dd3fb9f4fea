//! Ranges of versions that no live view tells apart.
//!
//! A pack stores an entry at the first version of its range. Otherwise each deleted snapshot would leave its boundary
//! behind, and neighbouring blocks would no longer share a run or a compressed frame.
//!
//! No later view tells them apart either: a snapshot has at least the head's version, and a rollback hides everything
//! after a live snapshot.

use levee_proto::{Version, View};

pub struct Spans {
    /// Ascending.
    starts: Vec<Version>,
}

impl Spans {
    pub fn new(views: &[View]) -> Spans {
        let after = |version: Version| Version(version.0.saturating_add(1));
        let hidden = views.iter().flat_map(|view| view.hidden.iter()).flat_map(|(first, last)| [*first, after(*last)]);
        let hidden = hidden.filter(|_| !crate::mutant!("a pack merges versions across a rollback"));
        let mut starts: Vec<_> =
            views.iter().map(|view| after(view.version)).chain(hidden).chain([Version::FIRST]).collect();
        starts.sort_unstable();
        starts.dedup();
        Spans { starts }
    }

    pub fn first_of(&self, version: Version) -> Version {
        let is_unknown = self.starts.last().is_some_and(|last| version >= *last);
        let start = self.starts[..self.starts.partition_point(|start| *start <= version)].last();
        start.filter(|_| !is_unknown).copied().unwrap_or(version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_view_sees_a_version_exactly_if_it_sees_the_first_of_its_span() {
        let head = View { version: Version(12), hidden: [(Version(4), Version(8))].into_iter().collect() };
        let views = [3, 6].map(|version| View { version: Version(version), ..View::default() });
        let views = [&views[..], &[head]].concat();
        let firsts: Vec<_> = (1..=14).map(|version| Spans::new(&views).first_of(Version(version))).collect();
        assert_eq!(firsts, [1, 1, 1, 4, 4, 4, 7, 7, 9, 9, 9, 9, 13, 14].map(Version));
        for (version, first) in (1..).map(Version).zip(firsts) {
            assert!(views.iter().all(|view| view.sees(version) == view.sees(first)), "{version}");
        }
    }
}
