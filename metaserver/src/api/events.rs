//! What happened.

use super::call::Call;
use super::extract::{Answer, Query};
use crate::error::Error;
use crate::health::words::without_advice;
use crate::limits::DEFAULT_PAGE;
use levee_proto::api::*;
use serde::Deserialize;
use std::time::Duration;
use tokio::time::timeout;
use utoipa::IntoParams;

/// From where on, how many, and how long to wait for the first.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct EventQuery {
    /// `next` of the previous page; absent: the newest ones.
    after: Option<u64>,
    /// Maximum time in milliseconds to wait for an event.
    #[serde(default)]
    #[param(maximum = 30000, required = false)]
    wait_ms: u64,
    /// Maximum number of events.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// List events, oldest first; optionally wait for new ones
#[utoipa::path(get, path = "/v1/events", tag = "cluster", params(EventQuery), operation_id = "list_events",
    responses((status = 200, body = EventPage)))]
pub async fn events(call: Call, Query(query): Query<EventQuery>) -> Result<Answer<EventPage>, Error> {
    let limit = query.limit.unwrap_or(DEFAULT_PAGE);
    if !(1..=MAX_PAGE).contains(&limit) {
        return Err(Error::new(ProblemKind::Invalid, format!("a page has 1 to {MAX_PAGE} events, not {limit}")));
    }
    call.barrier.pass().await?;
    let before_newest = |count| call.replicated.read(|state| state.before_newest_events(call.scope(), count));
    let after = query.after.unwrap_or_else(|| before_newest(limit));
    let mut moves = call.replicated.moves();
    let happened = async { while before_newest(0) <= after && moves.changed().await.is_ok() {} };
    // Whatever ends the wait: the look below is the truth of that moment.
    let wait = Duration::from_millis(query.wait_ms.min(MAX_WAIT_MS));
    let _ = timeout(wait, call.while_leading(happened)).await;
    let mut page = call.read_current(|state| state.events_in(call.scope(), after, limit)).await?;
    page.events.iter_mut().for_each(|event| event.text = without_advice(&event.text));
    Ok(Answer(page))
}
