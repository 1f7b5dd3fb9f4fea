//! A map that remembers what was derived from it. That of a large volume is too long to walk for each request.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, btree_map};
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

/// Values by chunk index, and a summary `S` that any mutable access discards.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ChunkMap<T, S> {
    map: BTreeMap<u32, T>,
    #[serde(skip, default = "OnceLock::new")]
    derived: OnceLock<Revision<S>>,
}

/// Equal only to one of the same map, if that has not changed in between.
#[derive(Clone, Debug)]
pub struct Revision<S>(Arc<OnceLock<S>>);

impl<S> PartialEq for Revision<S> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl<T, S> ChunkMap<T, S> {
    pub fn revision(&self) -> &Revision<S> {
        self.derived.get_or_init(|| Revision(Arc::default()))
    }

    pub(crate) fn summary(&self) -> &S
    where
        S: for<'a> FromIterator<&'a T>,
    {
        self.revision().0.get_or_init(|| self.map.values().collect())
    }
}

impl<T, S> Default for ChunkMap<T, S> {
    fn default() -> Self {
        ChunkMap { map: BTreeMap::new(), derived: OnceLock::new() }
    }
}

impl<T: PartialEq, S> PartialEq for ChunkMap<T, S> {
    fn eq(&self, other: &Self) -> bool {
        self.map == other.map
    }
}

impl<T: Eq, S> Eq for ChunkMap<T, S> {}

impl<T, S> Deref for ChunkMap<T, S> {
    type Target = BTreeMap<u32, T>;

    fn deref(&self) -> &BTreeMap<u32, T> {
        &self.map
    }
}

impl<T, S> DerefMut for ChunkMap<T, S> {
    fn deref_mut(&mut self) -> &mut BTreeMap<u32, T> {
        self.derived.take();
        &mut self.map
    }
}

impl<'a, T, S> IntoIterator for &'a ChunkMap<T, S> {
    type Item = (&'a u32, &'a T);
    type IntoIter = btree_map::Iter<'a, u32, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.map.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_ends_the_revision_of_one_copy_only() {
        let mut map = ChunkMap::<char, String>::default();
        map.insert(1, 'a');
        let (revision, frozen) = (map.revision().clone(), map.clone());
        assert!(map.summary() == "a" && *map.revision() == revision);
        map.insert(2, 'b');
        assert!(map.summary() == "ab" && *map.revision() != revision);
        assert!(frozen.summary() == "a" && *frozen.revision() == revision);
    }
}
