//! What a replica reports about the time that a read or write took there.

use std::time::Duration;
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The longest time that three bytes hold, microseconds: about 17 seconds.
const MAX_US: u64 = (1 << 24) - 1;

/// The time that a request spent at a replica, 6 bytes in the header of its reply. It only feeds statistics, and is
/// zero where nothing was measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
pub struct Spent {
    waiting_us: [u8; 3],
    disk_us: [u8; 3],
}

impl Spent {
    /// Times are cut to whole microseconds, and to about 17 seconds.
    #[inline]
    pub fn new(waiting: Duration, disk: Duration) -> Spent {
        Spent { waiting_us: encode(waiting), disk_us: encode(disk) }
    }

    /// The time before the disk had the request.
    #[inline]
    pub fn waiting(self) -> Duration {
        decode(self.waiting_us)
    }

    /// The time that the disk took.
    #[inline]
    pub fn disk(self) -> Duration {
        decode(self.disk_us)
    }
}

#[inline]
fn encode(time: Duration) -> [u8; 3] {
    let [a, b, c, ..] =
        (time.as_secs().min(MAX_US) * 1_000_000 + u64::from(time.subsec_micros())).min(MAX_US).to_le_bytes();
    [a, b, c]
}

#[inline]
fn decode([a, b, c]: [u8; 3]) -> Duration {
    Duration::from_micros(u32::from_le_bytes([a, b, c, 0]).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_little_endian_microseconds_that_saturate() {
        let spent = Spent::new(Duration::from_micros(0x01_0203), Duration::MAX);
        assert_eq!(spent.as_bytes(), [3, 2, 1, 0xff, 0xff, 0xff]);
        assert_eq!((spent.waiting().as_micros(), spent.disk().as_micros()), (0x01_0203, MAX_US.into()));
    }
}
