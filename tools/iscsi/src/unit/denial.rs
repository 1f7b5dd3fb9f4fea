//! How a unit refuses a command.

use super::reservations::{Attention, Refusal};

/// Why a command was not carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    Aborted,
    Attention(Attention),
    Refused(Refusal),
    /// The cluster cannot be reached, or a long command has had to give up its lock.
    Busy,
    /// The data is on no replica.
    Failed,
    /// The disks are full. The write may or may not take effect.
    NoSpace,
    /// This target no longer has the volume. The command may or may not have taken effect.
    Lost,
}
