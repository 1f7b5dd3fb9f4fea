//! When a guest's request reached each of its stages.

use super::round_trip::RoundTrip;
use levee_xts::ReadData;
use std::cell::Cell;
use std::time::Duration;

/// The result of a request on the fast path: the data of a read, and the timing.
pub type Completed = (ReadData, Trace);

/// The stages of one read or write, by the runtime's clock; `None` for those that it skipped. Of several parts that go
/// their own ways, the last one counts.
#[derive(Default)]
pub struct Trace {
    /// The data of a write had its checksums.
    pub copied: Cell<Option<Duration>>,
    /// Earlier requests to its blocks had ended.
    pub ordered: Cell<Option<Duration>>,
    /// The copy that it waited for last.
    pub last_copy: Cell<Option<RoundTrip>>,
}
