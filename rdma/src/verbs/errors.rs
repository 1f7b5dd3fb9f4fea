//! Turns the results of verbs into errors.

use std::io;

/// What a verb returns: 0, an error's number, or -1 with the number in `errno`.
pub(super) fn check(verb: &str, returned: i32) -> io::Result<()> {
    match returned {
        0 => Ok(()),
        1.. => Err(named(verb, &io::Error::from_raw_os_error(returned))),
        _ => Err(named(verb, &io::Error::last_os_error())),
    }
}

pub(super) fn named(verb: &str, e: &io::Error) -> io::Error {
    io::Error::new(e.kind(), format!("{verb} failed: {e}"))
}
