//! Enables the features that all nodes have.

use crate::health::View;
use levee_meta_state::{Change, Command, EnableFeature};
use levee_proto::api::FEATURES;

pub fn tend(view: &View<'_>, commands: &mut Vec<Command>) {
    let state = view.state;
    // A restored state may record a node's software from before a downgrade, or lack nodes altogether.
    if state.is_recovering() {
        return;
    }
    let is_ready = |feature: &&&str| !state.features().contains(**feature) && state.all_nodes_have(feature);
    let ready = FEATURES.iter().filter(is_ready).map(|feature| EnableFeature { feature: feature.to_string() });
    commands.extend(ready.filter(|enable| enable.level() <= state.level()).map(Command::from));
}
