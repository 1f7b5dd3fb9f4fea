//! The front end that wrote to a volume last. Gateways refuse those that were connected before it wrote.
//!
//! The record outlives attachments, so it does not matter by which commands a volume changes hands. It is dropped
//! only when a migration ends on its target, which refuses the source's front ends in another way
//! ([`crate::Volume::seizures`]).

use crate::machine::{State, WRITERS, conflict, no_volume};
use levee_proto::api::{Problem, Software, Writer};
use levee_proto::{NodeId, VolumeId};

impl State {
    /// Only the newest gateway may record a writer. A request that was overtaken by a later one changes nothing.
    pub(crate) fn record_writer(&mut self, id: VolumeId, writer: Writer) -> Result<(), Problem> {
        let volume = self.volume(id).ok_or_else(|| no_volume(id))?;
        volume.holder(writer.epoch)?;
        if volume.is_borrowed() {
            return Err(conflict(format!("volume '{}' is only borrowed: claim it for writing first", volume.name)));
        }
        if volume.writer.is_none_or(|last| last.epoch != writer.epoch || last.turn < writer.turn) {
            self.update_volume(id, |volume| volume.writer = Some(writer));
        }
        Ok(())
    }

    /// The last writer for a gateway that opens the volume on this node; `None` if writers are not recorded.
    pub(crate) fn writer_at_open(&mut self, id: VolumeId, node: NodeId) -> Option<Writer> {
        let is_recorded = self.level() >= WRITERS;
        let is_older = self.node(node)?.software.as_ref().is_some_and(|software| !reports_writers(software));
        let volume = self.volume(id).filter(|_| is_recorded)?;
        if volume.is_borrowed() {
            return Some(Writer::default());
        }
        // The guest of an older daemon must not be locked out when that is upgraded. Former users stay locked out.
        if is_older && volume.user().is_some() {
            self.update_volume(id, |volume| volume.writer.as_mut().map(|writer| writer.is_uncertain = true));
        }
        Some(self.tables.volumes[&id].writer.unwrap_or_default())
    }
}

/// Logs of 0.3.0 and 0.4.0 have nodes with these versions.
fn reports_writers(software: &Software) -> bool {
    !["0.1.0", "0.2.0"].contains(&software.version.as_str())
}
