//! Writes under way, by seq.
//!
//! They mostly begin and end in the order of their seqs. A sorted queue then takes no allocation for them, where the
//! nodes of a tree would come and go.

use super::write_op::WriteOp;
use levee_proto::Seq;
use std::collections::VecDeque;
use std::rc::Rc;

/// Room for so many writes is kept while there are none. A volume has many chunks, and most of them are quiet.
const KEPT: usize = 32;

#[derive(Default)]
pub struct Writes(VecDeque<Rc<WriteOp>>);

impl Writes {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All of them, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &Rc<WriteOp>> {
        self.0.iter()
    }

    /// Those with a smaller seq.
    pub fn before(&self, seq: Seq) -> impl Iterator<Item = &Rc<WriteOp>> {
        self.iter().take_while(move |op| op.seq < seq)
    }

    /// Adds a write, unless it is among them.
    pub fn insert(&mut self, op: &Rc<WriteOp>) {
        if self.0.back().is_none_or(|last| last.seq < op.seq) {
            self.0.push_back(op.clone());
        } else if let Err(at) = self.find(op.seq) {
            self.0.insert(at, op.clone());
        }
    }

    pub fn remove(&mut self, seq: Seq) {
        if self.0.front().is_some_and(|first| first.seq == seq) {
            self.0.pop_front();
        } else if let Ok(at) = self.find(seq) {
            self.0.remove(at);
        }
        if self.0.is_empty() && self.0.capacity() > KEPT {
            self.0.shrink_to(KEPT);
        }
    }

    /// Forgets all of them, and returns them.
    pub fn take(&mut self) -> Writes {
        std::mem::take(self)
    }

    fn find(&self, seq: Seq) -> Result<usize, usize> {
        self.0.binary_search_by_key(&seq, |op| op.seq)
    }
}
