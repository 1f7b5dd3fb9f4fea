//! The identity that Levee's daemons give a front end, in its in-flight region.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// Behind the header and the 1024 entries of the first queue.
const IDENTITY_AT: u64 = 16 + 16 * 1024;

/// Reads the identity of a front end, on any thread, also after the front end was dropped.
#[derive(Clone)]
pub struct Identity {
    pub(crate) region: Arc<File>,
    pub(crate) offset: u64,
}

impl Identity {
    /// The id, and the position of the last writer that the front end has seen. `None` as long as it has only met
    /// daemons that give no identity.
    pub fn read(&self) -> Option<(u64, u64)> {
        let mut words = [[0; 8]; 2];
        self.region.read_exact_at(words.as_flattened_mut(), self.offset + IDENTITY_AT).ok()?;
        let [id, seen] = words.map(u64::from_le_bytes);
        (id != 0).then_some((id, seen))
    }
}
