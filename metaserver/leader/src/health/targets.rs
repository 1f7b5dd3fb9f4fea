//! iSCSI targets that are silent, initiators that no target can serve, and reservations that nobody can release.

use super::condition::{Doing, condition};
use super::view::View;
use levee_meta_state::Volume;
use levee_proto::NodeId;
use levee_proto::api::*;

/// A target asks for its directory twice a second, unless it is dead, cut off, or its token is refused.
pub fn is_heard(view: &View<'_>, node: NodeId) -> bool {
    view.observed.target_silence(node, view.now) < 2 * view.policy.down_after
}

/// Whether a login at the node's portal can open a volume there.
pub fn is_usable(view: &View<'_>, node: NodeId) -> bool {
    is_heard(view, node) && !view.is_down(node) && view.state.takes_volumes(node)
}

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    // A node that is down has a condition of its own.
    let silent = view.state.portals().filter(|(node, _)| !is_heard(view, *node) && !view.is_down(*node));
    all.extend(silent.take(MAX_CONDITIONS).map(|(node, address)| {
        let name = view.name(node);
        let text = format!("the iSCSI target of node {name}, at {address}, does not report");
        condition(EventKind::Cluster, format!("target/{name}"), ConditionWord::Silent, Severity::Warning, text)
            .doing("check `systemctl status levee-target` there; its token may have expired")
            .doing("to remove the portal, start the target once more, and stop it")
    }));
    all.extend(view.state.unconfirmed_initiators().take(MAX_CONDITIONS).map(|(name, initiators)| {
        let (list, initiator) = (initiators.join(", "), &initiators[0]);
        let text = format!("volume {name} is not served over iSCSI: since a recovery, nobody has confirmed {list}");
        condition(EventKind::Volume, name.to_string(), ConditionWord::Unserved, Severity::Error, text)
            .doing("stop the applications on these hosts, because the reservations may be outdated too")
            .doing(format!("if {initiator} was fenced or removed, run `levee volume disallow {name} {initiator}`"))
            .doing(format!("otherwise run `levee volume allow {name} {initiator}`; decide so for each initiator"))
            .doing("give it `--secret-file` if a secret was changed recently: the old one may have returned")
            .doing(format!("then check the keys in `levee volume show {name}`, and preempt the outdated ones"))
    }));
    let loads = || {
        view.state
            .portals()
            .filter(|(node, _)| is_usable(view, *node))
            .map(|(node, _)| view.observed.target_loads.get(&node))
    };
    if loads().next().is_some() && loads().all(|load| load == Some(&TargetLoad::Full)) {
        let text = "all iSCSI targets have reached their limit of sessions".to_string();
        let full = condition(EventKind::Cluster, "targets".to_string(), ConditionWord::Full, Severity::Warning, text);
        all.push(full.doing("raise their --max-connections, or start `levee-target` on another node"));
    }
    let exported = || view.state.volumes_with_initiators();
    all.extend(exported().filter_map(|(_, volume)| orphaned_reservation(volume)).take(MAX_CONDITIONS));
    if exported().next().is_some() && !view.state.portals().any(|(node, _)| is_usable(view, node)) {
        let text = "volumes have iSCSI initiators, but no target can open a volume".to_string();
        let unserved =
            condition(EventKind::Cluster, "targets".to_string(), ConditionWord::Unserved, Severity::Error, text);
        all.push(unserved.doing("start `levee-target` on a node that is up and not drained"));
    }
}

/// A key outlasts its initiator, and so does its reservation. The initiator does not get it back if it is allowed
/// again with another setting of `by_name`.
fn orphaned_reservation(Volume { name, iscsi, .. }: &Volume) -> Option<Condition> {
    let access = iscsi.as_ref()?;
    let mut holders = access.reservations.registrations.iter().filter(|key| key.holder);
    let KeyRegistration { initiator, key, .. } = holders.clone().next()?;
    let is_usable = |key: &KeyRegistration| {
        access.initiators.iter().any(|allowed| allowed.name == key.initiator && allowed.by_name == key.isid.is_none())
    };
    if holders.any(is_usable) {
        return None;
    }
    let text = format!("volume {name} is reserved by {initiator}, which can no longer use that key");
    let reserved = condition(EventKind::Volume, name.clone(), ConditionWord::Awaited, Severity::Warning, text);
    Some(reserved.doing(format!("preempt the key 0x{key} from another host, or its commands may fail")))
}
