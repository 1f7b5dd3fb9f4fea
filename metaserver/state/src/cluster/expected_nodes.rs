//! Nodes that a recovered state does not know.
//!
//! A chunk whose copies are all on such nodes leaves no trace elsewhere: it would read as zeros, and a write would
//! replace it. After a power failure no daemon remembers its peers either, so only an operator can say which nodes
//! exist.
//!
//! Invariant: while [`ExpectedNodes`] are recorded, only a node's report or an operator ends the wait for that node.

use crate::limits::MAX_NODES;
use crate::machine::{Change, ExpectedNodes, META_BACKUPS, State, invalid, validate_name};
use levee_proto::api::{EventKind, Problem, Severity};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Makes the recovery that follows wait for these nodes too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectNodes {
    pub names: BTreeSet<String>,
    /// There may be others, so the recovery also waits for [`ConfirmNodes`].
    pub needs_confirmation: bool,
}

impl Change for ExpectNodes {
    type Answer = ();
    const LEVEL: u32 = META_BACKUPS;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        if self.names.len() > MAX_NODES {
            return Err(invalid(format!("a cluster has at most {MAX_NODES} nodes")));
        }
        self.names.iter().try_for_each(|name| validate_name("node", name))
    }

    fn weight(&self) -> usize {
        self.names.iter().map(|name| name.len() + 4).sum()
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let (names, needs_confirmation) = (self.names.clone(), self.needs_confirmation);
        state.tables.recovery.expected_nodes = Some(ExpectedNodes { names, needs_confirmation, any_given_up: false });
        Ok(())
    }
}

/// An operator gives up every node that has not registered. Registered nodes are still awaited.
#[derive(Clone, Copy, Debug)]
pub struct ConfirmNodes;

impl Change for ConfirmNodes {
    type Answer = ();
    const LEVEL: u32 = META_BACKUPS;
    const OF_CLUSTER: bool = true;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let Some(expected) = &mut state.tables.recovery.expected_nodes else { return Ok(()) };
        let names = std::mem::take(&mut expected.names);
        expected.needs_confirmation = false;
        expected.any_given_up |= !names.is_empty();
        for name in names {
            let text = "is no longer awaited: chunks that only it holds read as zeros";
            state.note(EventKind::Node, Severity::Warning, name, text);
        }
        Ok(())
    }
}
