//! Following what changes.

use super::call::Call;
use super::extract::{Answer, Query};
use crate::error::Error;
use levee_proto::api::*;
use serde::Deserialize;
use std::time::Duration;
use tokio::time::timeout;
use utoipa::IntoParams;

/// Most changes in one answer, but for those of one revision.
const MAX_CHANGES: usize = 1000;
const ALL: [ThingKind; 5] =
    [ThingKind::Cluster, ThingKind::Node, ThingKind::Disk, ThingKind::Volume, ThingKind::Snapshot];

/// From where on, and how long to wait for something to happen.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct WatchQuery {
    /// `revision` of the answer before; absent for the first one.
    after: Option<u64>,
    /// Maximum time in milliseconds to wait for a change.
    #[serde(default)]
    #[param(maximum = 30000, required = false)]
    wait_ms: u64,
    /// Kinds to tell of, separated by commas: cluster, node, disk, volume, snapshot. All of them if absent.
    #[param(
        example = "volume,snapshot",
        pattern = "^(cluster|node|disk|volume|snapshot)(,(cluster|node|disk|volume|snapshot))*$"
    )]
    kinds: Option<String>,
}

impl WatchQuery {
    fn kinds(&self) -> Result<Vec<ThingKind>, Error> {
        let Some(text) = &self.kinds else { return Ok(ALL.to_vec()) };
        let kind = |word: &str| {
            serde_json::from_value(word.into()).map_err(|_| {
                let shown = shown_name(word);
                Error::new(
                    ProblemKind::Invalid,
                    format!("there is no kind '{shown}': use cluster, node, disk, volume, snapshot"),
                )
            })
        };
        text.split(',').map(kind).collect()
    }
}

/// Get the changes since a revision; optionally wait for one
///
/// Send the first request without `after`; the response has the revision to continue from. After `reset`, read the
/// lists again.
#[utoipa::path(get, path = "/v1/watch", tag = "cluster", params(WatchQuery), operation_id = "watch_changes",
    responses((status = 200, body = Changes)))]
pub async fn watch(call: Call, Query(query): Query<WatchQuery>) -> Result<Answer<Changes>, Error> {
    let kinds = query.kinds()?;
    let is_wanted = |change: &Change| {
        let is_visible = matches!(change.kind, ThingKind::Volume | ThingKind::Snapshot) || call.scope().0.is_none();
        kinds.contains(&change.kind) && is_visible && call.scope().covers(&change.name)
    };
    let look = || call.replicated.changes_after(query.after, is_wanted, MAX_CHANGES);
    let wait = Duration::from_millis(query.wait_ms.min(MAX_WAIT_MS));
    let mut moves = call.replicated.moves();
    let changed = async {
        while query.after.is_some() {
            let now = look();
            if now.reset || !now.changes.is_empty() || moves.changed().await.is_err() {
                return;
            }
        }
    };
    // Whatever ends the wait: the look below is the truth of that moment.
    let _ = timeout(wait, call.while_leading(changed)).await;
    call.barrier.pass().await?;
    Ok(Answer(look()))
}
