//! Has the leader measure what projects store, read and write, and commit what has changed.
//!
//! Nothing is remembered here. Daemons count from their start and the state knows how far each is booked, so a new
//! leader continues without a gap. Clusters that use neither projects nor quotas are not measured.

use super::daemons::ask_nodes;
use super::space;
use crate::app::App;
use crate::limits::{IO_WAIT, METER_PAUSE, METER_REST, SIZES_WAIT};
use crate::origin::Origin;
use levee_client::DaemonHttp;
use levee_meta_state::limits::MAX_READINGS;
use levee_meta_state::{Reading, RecordUsage, State};
use levee_proto::api::NodeIo;
use std::sync::Arc;
use std::time::Instant;
use tokio::time::sleep;

type Readings = Vec<(String, Reading)>;

/// Runs as long as the member.
pub async fn run(app: Arc<App>) {
    let mut stopping = app.stopping.clone();
    tokio::select! {
        () = repeat(&app, || io(&app)) => {}
        () = repeat(&app, || stored(&app)) => {}
        _ = stopping.wait_for(|stop| *stop) => {}
    }
}

async fn repeat<F: Future<Output = Readings>>(app: &App, measure: impl Fn() -> F) {
    loop {
        let begun = Instant::now();
        let is_due = app.leader() == Some(app.id) && app.replicated.read(State::is_metered);
        let mut readings = if is_due { measure().await } else { Vec::new() };
        let pause = (begun.elapsed() * METER_REST).clamp(METER_PAUSE.0, METER_PAUSE.1);
        app.replicated.read(|state| readings.retain(|(project, reading)| state.is_new_reading(project, reading)));
        for some in readings.chunks(MAX_READINGS) {
            if let Err(why) = app.proposer.propose(&Origin::default(), RecordUsage(some.to_vec())).await {
                tracing::debug!("usage is recorded with the next measurement: {why}");
            }
        }
        sleep(pause).await;
    }
}

async fn io(app: &App) -> Readings {
    let ask = |http: DaemonHttp, name: String, url: String| async move {
        let answer = levee_client::ask(http.node(reqwest::Method::GET, &name, &url, "/v1/io")).await?;
        Ok(serde_json::from_slice(&answer)?)
    };
    let readings = |(node, NodeIo { incarnation, projects })| {
        projects.into_iter().map(move |(project, totals)| (project, Reading::Io { node, incarnation, totals }))
    };
    ask_nodes(app, IO_WAIT, ask).await.into_iter().flat_map(readings).collect()
}

async fn stored(app: &Arc<App>) -> Readings {
    space::recent(app, 2 * SIZES_WAIT).await.projects.clone()
}
