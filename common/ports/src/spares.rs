//! Shared objects that are used again, so that a request need not allocate them.

use std::cell::RefCell;
use std::rc::Rc;

/// Most objects that are kept: as many as a guest's queue usually holds requests.
const MAX_SPARES: usize = 128;

/// Objects that nobody uses any more.
pub struct Spares<T>(RefCell<Vec<Rc<T>>>);

impl<T> Default for Spares<T> {
    fn default() -> Self {
        Spares(RefCell::default())
    }
}

impl<T> Spares<T> {
    /// Like [`Rc::new`], in the memory of a spare object if there is one.
    pub fn make(&self, value: T) -> Rc<T> {
        let spare = self.0.borrow_mut().pop();
        if let Some(mut spare) = spare
            && let Some(place) = Rc::get_mut(&mut spare)
        {
            *place = value;
            return spare;
        }
        Rc::new(value)
    }

    /// Keeps an object if the caller, who is about to drop it, has the last reference. Its fields live on until
    /// it is used again, so `release` has to free what must not.
    pub fn keep(&self, object: &mut Rc<T>, release: impl FnOnce(&mut T)) {
        if Rc::get_mut(object).map(release).is_some() && self.0.borrow().len() < MAX_SPARES {
            self.0.borrow_mut().push(object.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_object_that_nobody_holds_is_used_again() {
        let spares = Spares::default();
        let mut first = spares.make(1);
        spares.keep(&mut first.clone(), |_| panic!("it is still in use"));
        spares.keep(&mut first, |_| {});
        assert_eq!((*spares.make(2), *first), (2, 1), "the caller did not drop it after all");
        spares.keep(&mut first, |_| {});
        let place = Rc::as_ptr(&first);
        drop(first);
        assert_eq!(Rc::as_ptr(&spares.make(3)), place);
    }
}
