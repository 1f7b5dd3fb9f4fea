//! Has the leader remember how busy volumes were.

use crate::app::App;
use crate::clock::now_ms;
use crate::health::with_view;
use crate::limits::HISTORY_STEP;
use levee_leader::observed::load_history;
use std::sync::Arc;

/// Runs as long as the member.
pub async fn run(app: Arc<App>) {
    let mut stopping = app.stopping.clone();
    loop {
        tokio::select! {
            () = tokio::time::sleep(HISTORY_STEP) => {}
            _ = stopping.wait_for(|stop| *stop) => return,
        }
        let term = app.term();
        if app.leader() != Some(app.id) {
            continue;
        }
        let points = with_view(&app, |view| load_history::points(view.reports()));
        app.history(|history| {
            history.enter(term);
            history.note(now_ms(), points);
        });
    }
}
