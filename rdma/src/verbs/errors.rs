//! Turns the results of verbs into errors.

use std::io;
use std::ptr::NonNull;

/// What a verb returns: 0, an error's number, or -1 with the number in `errno`.
pub(super) fn check(verb: &str, returned: i32) -> io::Result<()> {
    match returned {
        0 => Ok(()),
        1.. => Err(named(verb, &io::Error::from_raw_os_error(returned))),
        _ => Err(named(verb, &io::Error::last_os_error())),
    }
}

/// What a verb has created.
pub(super) fn created<T>(verb: &str, returned: *mut T) -> io::Result<NonNull<T>> {
    NonNull::new(returned).ok_or_else(|| named(verb, &io::Error::last_os_error()))
}

/// Releasing fails when the device has gone.
pub(super) fn released(verb: &str, returned: i32) {
    if let Err(e) = check(verb, returned) {
        tracing::warn!("{e}");
    }
}

pub(super) fn named(verb: &str, e: &io::Error) -> io::Error {
    io::Error::new(e.kind(), format!("{verb} failed: {e}"))
}
