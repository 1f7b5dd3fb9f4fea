//! Metadata backups that are overdue, and recoveries that wait for nodes which the state does not know.

use super::condition::{Doing, condition};
use super::view::View;
use crate::limits::META_BACKUP_OVERDUE_S;
use levee_proto::api::{Condition, ConditionWord, EventKind, Severity};
use levee_proto::units::show_time;

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    // A cluster that never had a backup may not need one; the alert rules cover that case.
    let age = view.state.meta_backup_status(view.now_ms).age_seconds;
    all.extend(age.filter(|age| *age > META_BACKUP_OVERDUE_S).map(|age| {
        let text = format!("cluster metadata has not been backed up for {}", show_time(age));
        condition(EventKind::Cluster, "metadata", ConditionWord::Behind, Severity::Warning, text)
            .doing("run `levee meta backup meta.backup`; if a timer should have, see `journalctl -u levee-meta-backup`")
            .doing("if you no longer make metadata backups, run `levee meta forget-backup`")
    }));
    if !view.state.is_recovering() {
        return;
    }
    let recovery = view.state.recovery_info();
    for name in recovery.awaited.iter().filter(|name| view.state.node_named(name).is_none()) {
        let text = format!("volumes stay offline until node '{name}' reports its disks: it is newer than the state");
        let awaited = condition(EventKind::Node, name, ConditionWord::Awaited, Severity::Error, text);
        all.push(awaited.doing("start its daemon; if it is lost: `levee meta confirm-nodes`"));
    }
    if recovery.needs_confirmation {
        let text = "volumes stay offline, since nodes may have joined after the metadata backup";
        all.push(
            condition(EventKind::Cluster, "nodes", ConditionWord::Awaited, Severity::Error, text)
                .doing("start all nodes with all their disks, and check that `levee node list` shows them")
                .doing("then run `levee meta confirm-nodes`"),
        );
    }
}
