//! Responses from other processes that an executor may poll for.

use std::cell::Cell;
use std::marker::PhantomData;

thread_local! {
    static EXPECTED: Cell<usize> = const { Cell::new(0) };
}

/// Stands for a response that usually arrives soon. While there is exactly one, an executor without work polls for it
/// briefly, which saves a wake-up. With more of them, polling only takes time from other processes.
///
/// They are counted per thread, so this is not `Send`.
pub struct ExpectedResponse(PhantomData<*const ()>);

impl ExpectedResponse {
    pub fn begin() -> ExpectedResponse {
        EXPECTED.set(EXPECTED.get() + 1);
        ExpectedResponse(PhantomData)
    }

    /// Whether this thread has exactly one.
    pub fn is_single() -> bool {
        EXPECTED.get() == 1
    }
}

impl Drop for ExpectedResponse {
    fn drop(&mut self) {
        EXPECTED.set(EXPECTED.get() - 1);
    }
}
