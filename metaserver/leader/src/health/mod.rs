//! How the cluster does. Every state that an operator should know of is derived here, once, from what is decided and
//! what is reported: `levee status`, `doctor` and the lists, events, metrics and the dashboard all show what comes out.
//!
//! Two forms: the [status](words) of each node, disk and volume in a few words, and the [conditions](derive) that
//! somebody has to know of, each with what is done about it. One cause gives one condition: what follows from it is
//! told with it.

mod clocks;
mod condition;
mod copies;
mod count;
pub mod credentials;
mod dead_nodes;
mod evictions;
mod keys;
mod links;
mod members;
mod metadata;
mod nodes;
mod operations;
mod own_state;
pub mod packs;
pub(crate) mod redundancy;
mod replication;
pub mod salvage;
pub mod schedules;
mod sight;
mod space;
mod storage;
pub mod targets;
mod tell;
#[cfg(test)]
mod tests;
mod versions;
mod view;
mod volumes;
pub mod words;

pub use count::count_copies;
pub use own_state::{ClockStatus, KeyReport};
pub use tell::Teller;
pub use view::View;

use levee_proto::NodeId;
use levee_proto::api::*;
use levee_proto::units::counted;
use std::cmp::Reverse;

/// Everything together.
pub fn health(view: &View<'_>, members: &Members) -> Health {
    let conditions = derive(view, members);
    let healthy = conditions.iter().all(|c| c.severity == Severity::Info);
    let at_risk = view.at_risk();
    let degraded_chunks = Some(at_risk.iter().map(|(_, it)| u64::from(it.degraded_chunks)).sum());
    let waiting_chunks = Some(at_risk.iter().map(|(_, it)| u64::from(it.waiting_chunks)).sum());
    Health { healthy, summary: summary(view), conditions, degraded_chunks, waiting_chunks }
}

/// All conditions, the worst first.
pub fn derive(view: &View<'_>, members: &Members) -> Vec<Condition> {
    let mut all = Vec::new();
    members::derive(members, &mut all);
    versions::derive(view, members, &mut all);
    clocks::derive(view, members, &mut all);
    metadata::derive(view, &mut all);
    nodes::derive(view, &mut all);
    links::derive(view, &mut all);
    nodes::derive_disks(view, &mut all);
    evictions::derive(view, &mut all);
    let at_risk = view.at_risk();
    copies::derive(view, &at_risk, &mut all);
    packs::derive(view, &mut all);
    volumes::derive(view, &at_risk, &mut all);
    keys::derive(view, &mut all);
    credentials::derive(view, members, &mut all);
    operations::derive(view, &mut all);
    schedules::derive(view, &mut all);
    replication::derive(view, &mut all);
    targets::derive(view, &mut all);
    space::derive(view, &mut all);
    storage::derive(view, &mut all);
    for condition in &mut all {
        condition.since_ms = view.state.told_since(&condition.key());
    }
    all.sort_by_key(|condition| Reverse(condition.severity));
    all
}

fn summary(view: &View<'_>) -> String {
    let nodes: Vec<NodeId> = view.state.node_ids().collect();
    let up = nodes.iter().filter(|id| view.is_up(**id)).count();
    let disks: Vec<_> = view.state.disks().collect();
    let serving = disks.iter().filter(|(id, disk)| words::is_serving(view, *id, disk)).count();
    let volumes = view.state.listed_volumes();
    let used = |id| view.state.volume(id).is_some_and(|v| v.user().is_some());
    let attached = view.state.attachments().filter(|(_, id)| used(*id)).count();
    format!(
        "{up} of {} nodes up, {serving} of {} disks in service, {}, {attached} attached",
        nodes.len(),
        disks.len(),
        counted(volumes as u64, "volume", "volumes"),
    )
}
