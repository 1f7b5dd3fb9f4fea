//! Gives [`levee_leader::health`] what this member knows.

use crate::app::App;
use crate::clock::{self, now_ms};
pub use levee_leader::health::*;
use std::sync::PoisonError;

/// Looks at the cluster as this member sees it, which leads.
pub fn with_view<T>(app: &App, look: impl FnOnce(&View<'_>) -> T) -> T {
    let (held, key_problems) = (app.repair_held(), app.keys.problems());
    let held_failovers = app.held_failovers.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let member_key_problems = app.keys.failing_members().clone();
    app.observed_state(|state, observed, now| {
        let mut view = View::new(state, observed, app.policy, now, now_ms());
        (view.clock, view.held, view.held_failovers) = (clock::status(), held.as_deref(), held_failovers);
        (view.key_problems, view.member_key_problems) = (key_problems, member_key_problems);
        look(&view)
    })
}

/// Brings the census up to date, which is otherwise as old as the last tick.
pub fn recount(app: &App) {
    app.observed_state(|state, observed, now| count_copies(state, observed, app.policy, now, now_ms()));
}
