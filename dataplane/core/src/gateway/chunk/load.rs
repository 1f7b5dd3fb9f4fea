//! Counts the requests of guests, and notes when a chunk becomes active or idle.

use super::Chunk;
use levee_proto::api::Load;
use std::time::Duration;

impl Chunk {
    pub fn count_read(&self, bytes: u32) {
        if self.traffic.count(|totals| totals.read(bytes.into())) {
            self.note_change();
        }
    }

    pub fn count_write(&self, bytes: u32) {
        if self.traffic.count(|totals| totals.write(bytes.into())) {
            self.note_change();
        }
    }

    pub fn written_bytes(&self) -> u64 {
        self.traffic.written_bytes()
    }

    /// The rates now, `passed` after the last call.
    pub fn sample_load(&self, passed: Duration) -> Load {
        let was_active = self.traffic.is_active();
        let load = self.traffic.sample(passed);
        if self.traffic.is_active() != was_active {
            self.note_change();
        }
        load
    }
}
