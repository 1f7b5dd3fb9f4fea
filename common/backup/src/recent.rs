//! What was read last, by its name. Who asks for something that is being read waits for it. What is being read,
//! or is still used by anybody, is not dropped.

use crate::hash::Hash;
use anyhow::Result;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::OnceCell;

type Slot<T> = Arc<OnceCell<Arc<T>>>;

pub struct Recent<T> {
    /// Used last at the end.
    kept: Mutex<Vec<(Hash, Slot<T>)>>,
    most: usize,
}

impl<T> Recent<T> {
    pub fn new(most: usize) -> Recent<T> {
        Recent { kept: Mutex::default(), most }
    }

    fn slot(&self, hash: Hash) -> Slot<T> {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let found = kept.iter().position(|(other, _)| *other == hash);
        let slot = found.map_or_else(Slot::default, |at| kept.remove(at).1);
        let is_idle = |slot: &Slot<T>| {
            Arc::strong_count(slot) == 1 && slot.get().is_none_or(|value| Arc::strong_count(value) == 1)
        };
        let excess = (kept.iter().filter(|(_, slot)| is_idle(slot)).count() + 1).saturating_sub(self.most);
        kept.extract_if(.., |(_, slot)| is_idle(slot)).take(excess).for_each(drop);
        kept.push((hash, slot.clone()));
        slot
    }

    /// What is known by that name, or what `read` finds.
    pub async fn get(&self, hash: Hash, read: impl Future<Output = Result<T>>) -> Result<Arc<T>> {
        let slot = self.slot(hash);
        slot.get_or_try_init(|| async { read.await.map(Arc::new) }).await.cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_was_used_last_is_kept_and_failures_are_not() {
        let recent = Recent::new(2);
        let [a, b, c] = [b"a", b"b", b"c"].map(|name| Hash::of(name));
        assert!(recent.get(a, async { anyhow::bail!("not now") }).await.is_err());
        for (hash, fresh, expected) in [(a, 1, 1), (b, 2, 2), (a, 3, 1), (c, 4, 4), (a, 5, 1), (b, 6, 6)] {
            assert_eq!(*recent.get(hash, async { Ok(fresh) }).await.unwrap(), expected);
        }
    }
}
