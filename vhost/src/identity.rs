//! Tells front ends apart, so that one is not served again after another has written.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, PoisonError};

use levee_proto::api::{FrontEndId, Writer};

/// Ids appear in the API, and JavaScript reads no more bits of a number than these.
const ID_BITS: u32 = 53;

/// A disk's last writer. The disk sets it, and the protocol thread checks front ends against it.
#[derive(Clone, Debug, Default)]
pub struct LastWriter(Arc<Mutex<Writer>>);

impl LastWriter {
    pub fn set(&self, writer: Writer) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = writer;
    }

    pub(crate) fn get(&self) -> Writer {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A random id, never 0, for a front end that has seen the writers up to a position.
pub(crate) fn new_identity(seen: u64) -> FrontEndId {
    FrontEndId { id: (RandomState::new().hash_one(seen) >> (u64::BITS - ID_BITS)).max(1), seen }
}
