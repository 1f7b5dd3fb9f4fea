//! Daemons that run different releases.

use super::view::View;
use levee_proto::api::{Condition, MemberStatus, Members, Software, version_condition};

pub fn derive(view: &View<'_>, members: &Members, all: &mut Vec<Condition>) {
    let own_level = members.members.iter().find(|member| member.id == members.leader).and_then(|own| own.level);
    let member =
        |member: &MemberStatus| Some((format!("meta server {}", member.id), version(member.level?, own_level)));
    let nodes = view.state.node_ids().filter_map(|id| Some((view.name(id), view.software(id)?.version.clone())));
    all.extend(version_condition(members.members.iter().filter_map(member).chain(nodes)));
}

/// Meta servers report only their level to each other.
fn version(level: u32, own_level: Option<u32>) -> String {
    if Some(level) == own_level { Software::current().version } else { format!("a version of level {level}") }
}
