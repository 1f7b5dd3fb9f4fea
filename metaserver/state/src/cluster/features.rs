//! Features of storage daemons: which nodes have them, and which are enabled.
//!
//! Invariant: every node has every enabled feature. A feature is enabled only if all nodes have it, also those that are
//! down, and is never disabled; from then on, a daemon without it cannot register.

use crate::limits::{MAX_FEATURES, MAX_SOFTWARE_WORD};
use crate::machine::{Change, NODE_FEATURES, RELEASE_0_5, State, conflict, invalid, unavailable};
use levee_proto::NodeId;
use levee_proto::api::{FEATURE_FINDINGS, FEATURE_WRITE_QUORUMS, Problem, RegisterNode, Software};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use uuid::Uuid;

/// Records the software of a daemon that registered before the meta servers stored that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetNodeSoftware {
    pub node: NodeId,
    /// The process that reported it. The command has no effect if another has registered since.
    pub incarnation: Uuid,
    pub software: Software,
}

impl Change for SetNodeSoftware {
    type Answer = ();
    const LEVEL: u32 = NODE_FEATURES;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        validate_software(&self.software)
    }

    fn weight(&self) -> usize {
        software_weight(&self.software)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let node = state.tables.nodes.get_mut(&self.node).filter(|node| node.incarnation == self.incarnation);
        if let Some(node) = node {
            node.software.get_or_insert_with(|| self.software.clone());
        }
        Ok(())
    }
}

/// Lets nodes use a feature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnableFeature {
    pub feature: String,
}

impl Change for EnableFeature {
    type Answer = ();
    const LEVEL: u32 = NODE_FEATURES;
    const TAKES_KEY: bool = false;

    fn level(&self) -> u32 {
        if self.feature == FEATURE_WRITE_QUORUMS { RELEASE_0_5 } else { Self::LEVEL }
    }

    fn validate(&self) -> Result<(), Problem> {
        validate_word("feature", &self.feature)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        if !state.all_nodes_have(&self.feature) {
            return Err(conflict(format!("not all nodes have the feature {}: upgrade them first", self.feature)));
        }
        if state.tables.features.insert(self.feature.clone()) {
            state.touch_all();
            match self.feature.as_str() {
                FEATURE_FINDINGS => state.doubt_all_volumes(),
                FEATURE_WRITE_QUORUMS => state.begin_quorums(),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Checks what a daemon reports of its software.
pub fn validate_software(software: &Software) -> Result<(), Problem> {
    if software.features.len() > MAX_FEATURES {
        return Err(invalid(format!("a daemon may report at most {MAX_FEATURES} features")));
    }
    validate_word("version", &software.version)?;
    software.commit.iter().try_for_each(|commit| validate_word("commit", commit))?;
    software.features.iter().try_for_each(|feature| validate_word("feature", feature))
}

fn validate_word(what: &str, word: &str) -> Result<(), Problem> {
    if (1..=MAX_SOFTWARE_WORD).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(());
    }
    Err(invalid(format!("a {what} must be 1 to {MAX_SOFTWARE_WORD} printable ASCII characters without spaces")))
}

pub(super) fn software_weight(software: &Software) -> usize {
    (software.features.len() + 2) * (MAX_SOFTWARE_WORD + 4)
}

impl State {
    /// The features that nodes may use.
    pub fn features(&self) -> &BTreeSet<String> {
        &self.tables.features
    }

    /// False in a cluster without nodes, and while the software of one is unknown.
    pub fn all_nodes_have(&self, feature: &str) -> bool {
        let has = |software: &Software| software.features.contains(feature);
        !self.tables.nodes.is_empty() && self.tables.nodes.values().all(|node| node.software.as_ref().is_some_and(has))
    }

    /// Refuses a daemon that lacks an enabled feature.
    pub fn check_features(&self, request: &RegisterNode) -> Result<(), Problem> {
        let has = |feature: &&String| request.software.as_ref().is_some_and(|own| own.features.contains(*feature));
        let Some(feature) = self.tables.features.iter().find(|feature| !has(feature)) else { return Ok(()) };
        Err(match &request.software {
            Some(Software { version, .. }) => conflict(format!(
                "version mismatch: node '{}' runs Levee {version}, which lacks the feature {feature}; the cluster's \
                 data may be written by a newer Levee: upgrade this node, and leave its disks alone",
                request.name
            )),
            // The request was proposed just before the level rose. Its retry names the software.
            None => unavailable(format!("the features of node '{}' are not known yet: try again", request.name)),
        })
    }
}
