//! Clocks that are wrong, or that nothing confirms.

use super::condition::{Doing, condition};
use super::view::View;
use crate::limits::MAX_NAMED_CLOCKS;
use levee_proto::api::{Condition, ConditionWord, EventKind, Members, Severity};
use levee_proto::units::{show_time, utc};

const SUBJECT: &str = "clocks";
const PAUSED: &str = "expired volumes stay in the trash for now";

pub fn derive(view: &View<'_>, members: &Members, all: &mut Vec<Condition>) {
    let clock = &view.clock;
    let own = (clock.own_error_ms != 0).then(|| (format!("meta server {}", members.leader), clock.own_error_ms));
    let wrong: Vec<String> = own.iter().chain(&clock.errors_ms).take(MAX_NAMED_CLOCKS).map(describe).collect();
    if !wrong.is_empty() {
        let text = format!("cluster clocks differ: {}", wrong.join(", "));
        let differ = condition(EventKind::Cluster, SUBJECT, ConditionWord::Unfit, Severity::Warning, text)
            .doing("correct the wrong clock, and check NTP on its host")
            .doing(format!("the cluster's time is {}", utc(view.now_ms)));
        all.push(if clock.allows_expiry() { differ } else { differ.doing(PAUSED) });
    } else if clock.is_unconfirmed {
        let recorded = utc(view.state.confirmed_clock_ms());
        let text = format!("cluster clocks are unconfirmed: the last confirmed time is {recorded}");
        let unconfirmed = condition(EventKind::Cluster, SUBJECT, ConditionWord::Waiting, Severity::Info, text);
        all.push(unconfirmed.doing(format!("check that it is {} now", utc(view.now_ms))).doing(PAUSED));
    }
}

fn describe((daemon, error_ms): &(String, i64)) -> String {
    const DAY_S: u64 = 86_400;
    let seconds = error_ms.unsigned_abs() / 1000;
    let amount =
        if seconds < 2 * DAY_S { show_time(seconds) } else { format!("{} days", (seconds + DAY_S / 2) / DAY_S) };
    format!("{daemon} is {amount} {}", if *error_ms > 0 { "ahead" } else { "behind" })
}
