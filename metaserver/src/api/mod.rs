//! The HTTP API: routes, their OpenAPI document, and answers to what fits no route.

mod batches;
mod call;
mod capacity;
mod certificates;
mod claims;
mod cluster;
mod cold;
mod dashboard;
mod document;
mod events;
mod extract;
mod families;
mod gateways;
mod health;
mod heartbeats;
mod images;
mod initiators;
mod jobs;
mod keys;
mod labels;
mod load;
mod maintenance;
mod members;
mod meta_backup;
mod metrics;
mod middleware;
mod migration;
mod nodes;
mod operate;
mod placement;
mod policy;
mod projects;
mod qos;
mod rebalance;
mod recovery;
mod registry;
mod relay;
mod repair;
mod replication;
mod replicator;
mod routes;
mod salvage;
mod schedules;
mod security;
mod snapshots;
mod storage;
mod targets;
mod tokens;
mod trash;
mod volumes;
mod watch;

pub use middleware::authenticate::{Door, Port};

use crate::app::App;
use crate::error::Error;
use axum::Router;
use axum::extract::Request;
use axum::middleware::{from_fn, from_fn_with_state, map_request};
use levee_proto::api::ProblemKind;
use middleware::{audit, authenticate, forward, limit, scope, trace, validate};
use std::sync::Arc;

/// The whole server; `raft` has the routes for the other members.
pub fn router(app: Arc<App>, door: Door, raft: Router) -> Router {
    let registry::Parts { by_leader, by_any, document, mut policies } = routes::documented().into_parts();
    let document = document::complete(&document, &policies);
    let rules = Arc::new(validate::Rules::of(&document));
    let guard = Arc::new(authenticate::Guard { app: app.clone(), door });
    let confine = from_fn_with_state(app.clone(), scope::confine);
    let by_leader =
        by_leader.route_layer(confine.clone()).route_layer(from_fn_with_state(app.clone(), forward::to_leader));
    let routes = by_leader
        .merge(by_any.route_layer(confine))
        .route_layer(from_fn_with_state(rules, validate::check))
        .merge(routes::undocumented(Arc::new(document), &mut policies))
        .with_state(app.clone())
        .merge(raft)
        .fallback(no_route)
        .method_not_allowed_fallback(no_method)
        .layer(from_fn_with_state(app.clone(), audit::authorize_and_record))
        .layer(from_fn_with_state(app.clone(), limit::by_client))
        .layer(from_fn_with_state(guard, authenticate::admit))
        .layer(from_fn_with_state(app, trace::count))
        .layer(from_fn(trace::name_and_log))
        .layer(from_fn_with_state(Arc::new(policies), policy::attach));
    // A router's own layers run after it has chosen the route.
    Router::new().fallback_service(routes).layer(map_request(batches::unshadow_volume))
}

async fn no_route(request: Request) -> Error {
    let path: String = request.uri().path().chars().take(200).collect();
    Error::new(ProblemKind::NotFound, format!("there is nothing at {path}: see /v1/openapi.json"))
}

async fn no_method(request: Request) -> Error {
    let path: String = request.uri().path().chars().take(200).collect();
    let detail = format!("{path} does not take {}: see /v1/openapi.json", request.method());
    Error::new(ProblemKind::Invalid, detail).with_status(405)
}
