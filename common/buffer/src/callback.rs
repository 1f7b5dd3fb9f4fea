//! A closure that is stored without an allocation.

use smallbox::{SmallBox, smallbox};

/// A closure that is called at most once. It is stored inline if it fits into `WORDS` words.
pub struct Callback<T, const WORDS: usize>(SmallBox<dyn FnMut(T), [usize; WORDS]>);

impl<T, const WORDS: usize> Callback<T, WORDS> {
    #[inline]
    pub fn new(callback: impl FnOnce(T) + 'static) -> Self {
        let mut callback = Some(callback);
        let once = move |value: T| callback.take().map_or((), |callback| callback(value));
        Callback(smallbox!(once))
    }

    #[inline]
    pub fn call(mut self, value: T) {
        (self.0)(value);
    }
}
