//! Connecting to a volume whose daemon may be away, or busy with another front end.

use std::time::{Duration, Instant};

use anyhow::Result;
use levee_frontend::{FrontEnd, FrontEndOptions};

use crate::interrupt;

const PAUSE: Duration = Duration::from_millis(50);

/// Tries until `limit` has passed; the error is that of the last attempt.
pub fn connect_within(options: &FrontEndOptions, limit: Duration) -> Result<FrontEnd> {
    let deadline = Instant::now() + limit;
    loop {
        interrupt::check()?;
        match FrontEnd::connect(options.clone()) {
            Err(_) if Instant::now() < deadline => std::thread::sleep(PAUSE),
            done => return done,
        }
    }
}
