//! The limit on a target's sessions.

use crate::limits::MAX_PATHS;
use levee_proto::api::TargetLoad;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

/// The target's name, the initiator's, and the session id unless the initiator is known by its name.
pub type Path = (String, String, Option<String>);

/// Counts the sessions, from their authentication on. Clones share the count.
#[derive(Clone)]
pub struct Slots {
    pub max: usize,
    taken: Rc<RefCell<HashMap<Path, usize>>>,
}

pub struct Slot(Slots, Path);

impl Slots {
    pub fn new(max: usize) -> Slots {
        Slots { max, taken: Rc::default() }
    }

    fn count(&self) -> usize {
        self.taken.borrow().values().sum()
    }

    /// A login that replaces a session gets a slot even at the limit: the target cannot tell that the old one is dead.
    pub fn take(&self, path: Path) -> Option<Slot> {
        let has_room = self.count() < self.max || self.taken.borrow().contains_key(&path);
        has_room.then(|| {
            *self.taken.borrow_mut().entry(path.clone()).or_default() += 1;
            Slot(self.clone(), path)
        })
    }

    /// All paths to a volume end at one target, and a multipath initiator opens one for each of the `portals`.
    pub fn load(&self, volumes: usize, portals: usize) -> TargetLoad {
        let (count, paths) = (self.count(), portals.min(MAX_PATHS));
        match count.max(volumes * paths) + paths {
            _ if count >= self.max => TargetLoad::Full,
            expected if expected > self.max => TargetLoad::High,
            _ => TargetLoad::Low,
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.0.taken.borrow_mut();
        match taken.get_mut(&self.1) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(taken.remove(&self.1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_target_admits_only_logins_that_replace_a_session() {
        let (slots, path) = (Slots::new(4), |target: usize| (target.to_string(), "host".to_string(), None));
        assert_eq!([0, 1].map(|volumes| slots.load(volumes, 3)), [TargetLoad::Low, TargetLoad::High]);
        let mut taken: Vec<_> = (0..9).filter_map(|target| slots.take(path(target))).collect();
        assert_eq!((taken.len(), slots.load(4, 1), slots.take(path(0)).is_some()), (4, TargetLoad::Full, true));
        taken.pop();
        assert_eq!((slots.load(3, 1), slots.take(path(9)).is_some()), (TargetLoad::Low, true));
    }
}
