//! Which nodes may take over a volume: `none`, `any`, or names of nodes, zones and racks, separated by commas.

use crate::limits::MAX_FAILOVER_POLICY;
use crate::machine::records::nodes::Node;
use crate::machine::records::volumes::Volume;
use crate::machine::refusals::{invalid, not_found};
use crate::machine::state::State;
use levee_proto::NodeId;
use levee_proto::api::{FAILOVER_ANY, FAILOVER_NONE, Problem, is_valid_name};

pub(crate) fn validate_failover(policy: Option<&str>) -> Result<(), Problem> {
    if policy.is_none_or(|policy| policy.len() <= MAX_FAILOVER_POLICY && policy.split(',').all(is_valid_name)) {
        return Ok(());
    }
    Err(invalid(format!(
        "a failover policy is 'any', 'none', or up to {MAX_FAILOVER_POLICY} bytes of names of nodes, zones and racks, \
         separated by commas"
    )))
}

fn belongs_to(node: &Node, name: &str) -> bool {
    node.name == name || node.zone.as_deref() == Some(name) || node.rack.as_deref() == Some(name)
}

impl State {
    /// The policy as it is stored. A misspelled name is refused now, or it would be noticed only when a node dies.
    pub(crate) fn new_failover(&self, policy: Option<&str>) -> Result<Option<String>, Problem> {
        let Some(policy) = policy.filter(|policy| *policy != FAILOVER_NONE) else { return Ok(None) };
        let is_known = |name| policy == FAILOVER_ANY || self.tables.nodes.values().any(|node| belongs_to(node, name));
        match policy.split(',').find(|name| !is_known(*name)) {
            Some(name) => Err(not_found(format!("there is no node, zone or rack '{name}': see `levee node list`"))),
            None => Ok(Some(policy.into())),
        }
    }

    /// An attached snapshot has the policy of its volume.
    pub(crate) fn failover_of<'a>(&'a self, volume: &'a Volume) -> Option<&'a str> {
        let owner = if volume.read_only { self.tables.volumes.get(&volume.parent?.volume)? } else { volume };
        owner.failover.as_deref()
    }

    pub(crate) fn may_take_over(&self, node: NodeId, policy: &str) -> bool {
        let is_named = |node| policy == FAILOVER_ANY || policy.split(',').any(|name| belongs_to(node, name));
        self.takes_volumes(node) && self.tables.nodes.get(&node).is_some_and(is_named)
    }
}
