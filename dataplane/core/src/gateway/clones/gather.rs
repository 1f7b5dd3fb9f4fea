//! Collects the responses of several ancestors to one read of the fast path.

use super::found::Found;
use crate::gateway::chunk::{Completed, Trace};
use crate::gateway::extents::trim_to;
use crate::gateway::peers::Blocks;
use crate::gateway::volume::ChunkCipher;
use crate::ports::Completer;
use levee_proto::units::Extent;
use std::cell::RefCell;
use std::rc::Rc;

/// A read that waits for several responses. It is repeated on the general path if one of them fails or is late.
pub struct Gather {
    pub extent: Extent,
    pub found: Found,
    pub awaited: usize,
    pub completer: Completer<Completed>,
}

/// One request's share in a read, and the depth of its ancestor.
pub struct GatherPart(pub Rc<RefCell<Gather>>, pub u32);

impl GatherPart {
    pub fn complete(self, response: Blocks, cipher: ChunkCipher<'_>) {
        let mut gather = self.0.borrow_mut();
        gather.found.take_reserved(self.1, response, cipher);
        gather.awaited -= 1;
        drop(gather);
        if let Some(gather) = Rc::into_inner(self.0) {
            gather.into_inner().finish();
        }
    }
}

impl Gather {
    pub fn finish(self) {
        if self.awaited == 0 || crate::mutant!("a read of several ancestors ends without a response") {
            crate::reached!("fast path: several ancestors were read");
            self.completer.complete((trim_to(&self.extent, self.found.into_data()), Trace::default()));
        }
    }
}
