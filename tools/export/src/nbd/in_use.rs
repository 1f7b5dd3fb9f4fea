//! A disk as its clients share it.

use crate::disk::Disk;
use std::rc::Rc;
use std::time::Instant;

/// The disk reconnects only while this exists. Without clients, it would take the socket of the volume's next user.
pub struct InUse {
    pub disk: Rc<Disk>,
}

impl InUse {
    pub fn new(disk: Disk) -> InUse {
        disk.reconnect_always();
        InUse { disk: Rc::new(disk) }
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        self.disk.reconnect_until(Instant::now());
    }
}
