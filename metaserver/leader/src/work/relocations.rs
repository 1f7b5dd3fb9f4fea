//! Lets the old places of ancestors' chunks be deleted, once the nodes of clones have had time to hear of the new ones.

use crate::Moment;
use crate::limits::RELOCATION_NOTICE;
use levee_meta_state::{Command, ExpireRelocations, State};

#[derive(Default)]
pub struct Relocations {
    /// The next one to expire, and when this leader first saw it.
    next: Option<(u64, Moment)>,
}

impl Relocations {
    pub fn tend(&mut self, state: &State, now: Moment, commands: &mut Vec<Command>) {
        if let Some((through, _)) = self.next.take_if(|(_, seen)| now >= *seen + RELOCATION_NOTICE) {
            commands.push(ExpireRelocations { through }.into());
        } else if self.next.is_none() {
            self.next = state.pending_relocation().map(|number| (number, now));
        }
    }
}
