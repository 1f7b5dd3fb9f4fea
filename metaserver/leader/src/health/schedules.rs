//! Schedules that leave volumes unprotected although nothing has failed.

use super::condition::{Doing, condition};
use super::view::View;
use crate::calendar;
use crate::limits::RUN_OVERDUE_MS;
use levee_meta_state::Scheduled;
use levee_proto::api::{Condition, ConditionWord, EventKind, Severity};
use levee_proto::units::show_time;

/// Volumes that a condition names.
const MAX_NAMED: usize = 5;
/// How the problem of a run begins whose guests were not all frozen.
pub const UNFROZEN: &str = "snapshots were taken without freezing";

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    for scheduled in view.state.schedules() {
        let name = &scheduled.schedule.name;
        let warning = |word, what| condition(EventKind::Snapshot, name, word, Severity::Warning, what);
        let late = |why| warning(ConditionWord::Behind, format!("schedule {name} is overdue: {why}"));
        if let Some(why) = missed_run(scheduled, view.now_ms) {
            let todo = format!("no schedule runs while the cluster is full; `levee schedule run {name}` tries it now");
            all.push(late(why).doing(todo));
        } else if scheduled.backup_problem(view.now_ms).is_none() {
            // Backups with a known problem have a condition already.
            let todo = "check `journalctl -u levee-backup` on the backup host: the backup may hang, or be too slow";
            all.extend(late_backups(scheduled, view.now_ms).map(|why| late(why).doing(todo)));
        }
        if calendar::next_cached(&scheduled.schedule.at, scheduled.done_ms).is_none() {
            let what = format!("schedule {name} never runs: no date matches '{}'", scheduled.schedule.at);
            let todo = format!("run `levee schedule delete {name}`, and create it again with other times");
            all.push(warning(ConditionWord::Unfit, what).doing(todo));
            continue;
        }
        let mut volumes = view.state.uncovered_volumes(scheduled);
        if volumes.len() > MAX_NAMED {
            let more = format!("{} more", volumes.drain(MAX_NAMED..).len());
            volumes.push(more);
        }
        if !volumes.is_empty() {
            let verb = if scheduled.schedule.backup { "backs up" } else { "takes snapshots of" };
            let volumes = volumes.join(", ");
            let what = format!("schedule {name} no longer {verb} {volumes}: it followed the volume that had the name");
            let todo = format!("run `levee schedule delete {name}`, and create it again for the volumes that need it");
            all.push(warning(ConditionWord::Unfit, what).doing(todo));
        }
    }
}

/// What is overdue, if anything.
pub fn overdue(scheduled: &Scheduled, now_ms: u64) -> Option<String> {
    missed_run(scheduled, now_ms).or_else(|| late_backups(scheduled, now_ms))
}

fn missed_run(scheduled: &Scheduled, now_ms: u64) -> Option<String> {
    let late_ms = now_ms.checked_sub(calendar::next_cached(&scheduled.schedule.at, scheduled.done_ms)?)?;
    (late_ms > RUN_OVERDUE_MS).then(|| format!("a run has been due for {}", show_time(late_ms / 1000)))
}

fn late_backups(scheduled: &Scheduled, now_ms: u64) -> Option<String> {
    let late_ms = now_ms - scheduled.backups_overdue_since(now_ms)?;
    Some(format!("its backups are not complete after {}", show_time(late_ms / 1000)))
}
