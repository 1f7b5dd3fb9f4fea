//! Measures what volumes take, from the sizes of their copies.
//!
//! That looks at every chunk, so it is done only on demand, and for a small share of the time: a measurement is reused
//! for a time that grows with its work. Its duration would not do, because a hung node prolongs that.

use super::daemons::{ask_nodes, sizes_at};
use crate::app::App;
use crate::clock::now_ms;
use crate::limits::{MAX_SPACE_SERIES, METER_PAUSE, SIZES_WAIT};
use crate::measurement::Measurement;
use levee_client::DaemonHttp;
use levee_meta_state::State;
use levee_proto::api::VolumeSpace;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// For each copy and volume; measuring one takes a few microseconds.
const REUSE_PER_ITEM: Duration = Duration::from_micros(200);
/// What asking a node costs, in copies.
const ITEMS_PER_REQUEST: usize = 100;

/// The newest measurement. If it is old, this waits up to `wait` for another one.
pub async fn recent(app: &Arc<App>, wait: Duration) -> Arc<Measurement> {
    let is_old = || app.space.last.borrow().reused_until.is_none_or(|until| until <= Instant::now());
    let mut changes = app.space.last.subscribe();
    if is_old() {
        if let Ok(turn) = app.space.measuring.clone().try_lock_owned() {
            let app = app.clone();
            // It outlives a request that gives up.
            tokio::spawn(async move {
                let measured = measure(&app).await;
                drop(turn);
                measured.into_iter().for_each(|it| drop(app.space.last.send_replace(Arc::new(it))));
            });
        }
        let _ = timeout(wait, changes.changed()).await;
    }
    changes.borrow().clone()
}

async fn measure(app: &App) -> Option<Measurement> {
    let at_ms = now_ms();
    // A daemon does not list the copies on disks that it has not opened.
    let mut answered: BTreeSet<_> = app.observed_state(|state, observed, _| {
        let opening = state.disks().filter(|(id, disk)| observed.is_opening(disk.node, *id));
        let opening: BTreeSet<_> = opening.map(|(_, disk)| disk.node).collect();
        state.node_ids().filter(|node| observed.has_reported(*node) && !opening.contains(node)).collect()
    });
    let ask = |http: DaemonHttp, name: String, url: String| async move { sizes_at(&http, &name, &url).await };
    let answers = ask_nodes(app, SIZES_WAIT, ask).await;
    answered = answers.iter().map(|(node, _)| *node).filter(|node| answered.contains(node)).collect();
    let (frozen, earlier) = (app.replicated.read(State::freeze), app.space.last.borrow().clone());
    let sum = move || {
        let items = answers.iter().map(|(_, sizes)| sizes.len() + ITEMS_PER_REQUEST).sum::<usize>();
        let usage = frozen.stored(&answers.into_iter().flat_map(|(_, sizes)| sizes).collect(), &answered, at_ms);
        let items = u32::try_from(items + usage.volumes.len()).unwrap_or(u32::MAX);
        let known = |(id, space): (_, Option<_>)| Some((id, space.or_else(|| earlier.volumes.get(&id).copied())?));
        let volumes: BTreeMap<_, VolumeSpace> = usage.volumes.into_iter().filter_map(known).collect();
        let mut largest: Vec<_> = volumes.iter().filter(|(_, space)| space.on_disks > 0).map(|(id, _)| *id).collect();
        largest.sort_by_cached_key(|id| Reverse(volumes[id].on_disks));
        largest.truncate(MAX_SPACE_SERIES);
        let reused_until = Some(Instant::now() + REUSE_PER_ITEM.saturating_mul(items).min(METER_PAUSE.1));
        Measurement { volumes, largest, deleted_parents: usage.deleted_parents, projects: usage.projects, reused_until }
    };
    tokio::task::spawn_blocking(sum).await.ok()
}
