//! Every bound of this crate, in one place.

use std::time::Duration;

/// How often a device is checked for the new size of its volume, and the pause between the checks.
pub const GROW_CHECKS: u32 = 300;
pub const GROW_PAUSE: Duration = Duration::from_millis(100);
