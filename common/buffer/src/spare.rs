//! Objects that nobody uses at the moment. Each thread keeps them by type, so that the next request finds one.

use std::any::{Any, TypeId};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

/// Most objects of one type that a thread keeps.
pub const MOST_KEPT: usize = 256;

thread_local! {
    /// A `VecDeque<T>` for each `T`, the oldest first.
    static KEPT: RefCell<BTreeMap<TypeId, Box<dyn Any>>> = const { RefCell::new(BTreeMap::new()) };
}

/// `change` must not drop an object, because that may keep another one. `None`: the thread is ending.
fn with_kept<T: 'static, R>(change: impl FnOnce(&mut VecDeque<T>) -> Option<R>) -> Option<R> {
    let changed = KEPT.try_with(|kept| {
        let kept = &mut *kept.borrow_mut();
        let list = kept.entry(TypeId::of::<T>()).or_insert_with(|| Box::new(VecDeque::<T>::new()));
        change(list.downcast_mut().expect("a list is filed under the type of its items"))
    });
    changed.ok().flatten()
}

/// The object of this type that was kept last.
pub fn take<T: 'static>() -> Option<T> {
    with_kept(VecDeque::pop_back)
}

/// The last one that `fits`. If none does, the oldest is dropped, so that unwanted ones do not fill the room.
pub fn take_if<T: 'static>(fits: impl Fn(&T) -> bool) -> Option<T> {
    with_kept(|kept| kept.swap_remove_front(kept.iter().rposition(&fits).unwrap_or(0))).filter(fits)
}

/// Keeps an object for [`take`], or drops it if there are [`MOST_KEPT`] already. Returns whether it was kept.
pub fn keep<T: 'static>(object: T) -> bool {
    let mut object = Some(object);
    with_kept(|kept| object.take_if(|_| kept.len() < MOST_KEPT).map(|object| kept.push_back(object))).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_kept_by_type_and_within_bounds() {
        assert_eq!((0..1000u32).filter(|n| keep(*n)).count(), MOST_KEPT);
        assert_eq!((take::<u16>(), take::<u32>()), (None, Some(255)));
        assert_eq!([1000, 0, 7, 7].map(|wanted| take_if(|n: &u32| *n == wanted)), [None, None, Some(7), None]);
    }
}
