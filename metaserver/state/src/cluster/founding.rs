//! The cluster's id, and the level of its commands.

use crate::machine::{Change, FINDINGS, Level, State};
use levee_proto::api::{EventKind, Problem};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Gives the cluster its id. Only the first one has an effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    pub cluster: Uuid,
}

impl Change for Found {
    type Answer = ();
    const LEVEL: u32 = 1;
    const OF_CLUSTER: bool = true;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        if state.tables.cluster.is_none() {
            state.tables.cluster = Some(self.cluster);
            state.tell(EventKind::Cluster, "cluster", "was founded");
        }
        Ok(())
    }
}

/// From now on commands up to this level may be given: every member knows them. See [`LEVEL`](crate::machine::LEVEL).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetLevel {
    pub level: u32,
}

impl Change for SetLevel {
    type Answer = ();
    const LEVEL: u32 = 1;

    fn level(&self) -> u32 {
        self.level
    }

    /// It is what raises the level.
    fn check_level(&self, _: u32) -> Result<(), Problem> {
        Ok(())
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        state.raise_level(self.level);
        Ok(())
    }
}

impl State {
    /// A batch of this level is in the log: everybody knows it.
    pub fn raise_level(&mut self, level: u32) {
        if level > self.level() {
            let before = std::mem::replace(&mut self.tables.level, Level(level));
            if before.0 < FINDINGS {
                self.doubt_all_volumes();
            }
            self.forget_returned_replicas();
        }
    }
}
