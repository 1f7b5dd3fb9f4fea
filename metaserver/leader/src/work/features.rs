//! Records which software nodes run, and enables the features that all of them have.

use crate::health::View;
use levee_meta_state::{Command, EnableFeature, NODE_FEATURES, SetNodeSoftware};
use levee_proto::api::FEATURES;

pub fn tend(view: &View<'_>, commands: &mut Vec<Command>) {
    let state = view.state;
    if state.level() < NODE_FEATURES {
        return;
    }
    for (node, (incarnation, software)) in &view.observed.software {
        if state.node(*node).is_some_and(|known| known.software.is_none() && known.incarnation == *incarnation) {
            let (node, incarnation, software) = (*node, *incarnation, software.clone());
            commands.push(SetNodeSoftware { node, incarnation, software }.into());
        }
    }
    // A restored state may record a node's software from before a downgrade, or lack nodes altogether.
    if state.is_recovering() {
        return;
    }
    let is_ready = |feature: &&&str| !state.features().contains(**feature) && state.all_nodes_have(feature);
    commands
        .extend(FEATURES.iter().filter(is_ready).map(|feature| EnableFeature { feature: feature.to_string() }.into()));
}
