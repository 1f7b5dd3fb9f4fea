//! Refuses requests of clients that ask too often. What daemons need to do their work is never refused.

use crate::api::policy::{Policy, Traffic};
use crate::app::App;
use crate::error::Error;
use crate::origin::Origin;
use crate::traffic::rates::Busy;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderValue, Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use levee_proto::api::{Problem, ProblemKind};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

/// Counts each request for its client.
pub async fn by_client(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let Some(address) = limited_client(request.extensions()) else { return next.run(request).await };
    match app.limiter.client(address, Instant::now()) {
        Ok(()) => next.run(request).await,
        Err(busy) => refuse(&app, busy),
    }
}

/// Counts each change for the cluster; the leader's alone.
pub fn change(app: &App, request: &Parts) -> Result<(), Box<Response>> {
    if request.method == Method::GET || limited_client(&request.extensions).is_none() {
        return Ok(());
    }
    app.limiter.change(Instant::now()).map_err(|busy| Box::new(refuse(app, busy)))
}

/// The address for which a request counts, unless it is exempt.
fn limited_client(request: &Extensions) -> Option<IpAddr> {
    let (policy, origin) = (request.get::<Policy>()?, request.get::<Origin>()?);
    let is_daemon =
        policy.caller.is_internal() || origin.actor.node().is_some() && policy.caller.check(&origin.actor).is_ok();
    (!is_daemon && policy.traffic != Traffic::Polls).then_some(origin.client)
}

fn refuse(app: &App, busy: Busy) -> Response {
    let rates = app.limiter.rates();
    let (detail, wait) = match busy {
        Busy::Client(wait) => {
            let rate = rates.client.unwrap_or_default();
            (format!("this address exceeds the limit of {rate} requests a second"), wait)
        }
        Busy::Changes(wait) => {
            let rate = rates.changes.unwrap_or_default();
            (format!("all clients together exceed the limit of {rate} changes a second"), wait)
        }
    };
    let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
    let detail = format!("{detail}: nothing was done; try again in {} s", seconds.max(1));
    let mut response = Error::from(Problem::new(ProblemKind::TooMany, detail)).into_response();
    response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds.max(1)));
    response
}
