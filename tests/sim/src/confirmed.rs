//! Checks what gateways with confirmed reads promise: once replaced, they return no old data, and after a flush of
//! their successor they complete nothing.

use crate::device::Device;
use levee_core::ports::Runtime;
use levee_proto::Epoch;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

#[derive(Default)]
pub struct Confirmed {
    /// For each sector, the newest epoch in which a write to it was acknowledged.
    written: RefCell<BTreeMap<u64, Epoch>>,
    /// The largest of these epochs.
    newest: Cell<Epoch>,
    flushed: Cell<Epoch>,
}

impl Confirmed {
    pub fn note_write(&self, sectors: Range<u64>, epoch: Epoch) {
        self.newest.set(self.newest.get().max(epoch));
        let mut written = self.written.borrow_mut();
        for sector in sectors {
            written.entry(sector).and_modify(|newest| *newest = epoch.max(*newest)).or_insert(epoch);
        }
    }

    /// Flushes in the background, as a target does before it changes reservations.
    pub fn flush(self: &Rc<Self>, device: &Device) {
        let (this, gateway, epoch) = (self.clone(), device.gateway.clone(), device.epoch);
        device.process.rt.spawn(async move {
            if gateway.flush().await.is_ok() {
                this.flushed.set(this.flushed.get().max(epoch));
            }
        });
    }

    /// Why a read or write that begins now must never complete, if so.
    pub fn forbids(&self, sectors: Range<u64>, epoch: Epoch) -> Option<&'static str> {
        if self.newest.get() > epoch && self.written.borrow().range(sectors).any(|(_, newest)| *newest > epoch) {
            return Some("a later gateway had written there");
        }
        (self.flushed.get() > epoch).then_some("a later gateway had completed a flush")
    }
}
