//! Ends the sessions of replicators that are gone. Their attachments would keep volumes from being sealed or repaired.

use crate::health::View;
use levee_meta_state::Command;
use levee_proto::api::{ReplicatorRequest, ReplicatorStep};

pub fn tend(view: &View<'_>, commands: &mut Vec<Command>) {
    for (group, session) in view.state.stale_sessions(view.now_ms, |node| view.is_down(node)) {
        let step = ReplicatorStep::Release { problem: None };
        commands.push(ReplicatorRequest { group, session, serial: 0, step }.into());
    }
}
