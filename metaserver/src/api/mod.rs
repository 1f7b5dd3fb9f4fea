//! The HTTP API: routes, their OpenAPI document, and answers to what fits no route.

mod batches;
mod call;
mod capacity;
mod certificates;
mod claims;
mod cluster;
mod cold;
mod dashboard;
mod deprecated;
mod document;
mod events;
mod extract;
mod families;
mod gateways;
mod health;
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
mod projects;
mod qos;
mod rebalance;
mod recovery;
mod relay;
mod repair;
mod replication;
mod replicator;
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
use axum::routing::{get, post};
use levee_proto::api::{Problem, ProblemKind};
use middleware::{access, audit, authenticate, forward, limit, scope, trace, validate};
use std::sync::Arc;
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Levee meta server",
        description = "Errors are RFC 9457 problem details. Any member of the group answers; sizes are in bytes."
    ),
    components(schemas(Problem))
)]
struct Document;

/// The whole server; `raft` has the routes for the other members.
pub fn router(app: Arc<App>, door: Door, raft: Router) -> Router {
    let (by_leader, documented) = documented_routes()
        .merge(security_routes())
        .merge(qos_routes())
        .merge(pack_routes())
        .merge(replication_routes())
        .merge(iscsi_routes())
        .merge(trash_routes())
        .merge(project_routes())
        .split_for_parts();
    let (local, mut document) = local_routes().split_for_parts();
    let (by_any, read) = read_routes().split_for_parts();
    document.merge(documented);
    document.merge(read);
    let mut document = document::complete(&document);
    let old_fields = Arc::new(deprecated::document(&mut document));
    let rules = Arc::new(validate::Rules::of(&document));
    let guard = Arc::new(authenticate::Guard { app: app.clone(), door, needs: access::Needs::of(&document) });
    let document = Arc::new(document);
    let confine = from_fn_with_state(app.clone(), scope::confine);
    let by_leader = by_leader
        .merge(deprecated::routes())
        .route_layer(confine.clone())
        .route_layer(from_fn_with_state(app.clone(), forward::to_leader));
    let routes = by_leader
        .merge(by_any.merge(local).route_layer(confine))
        .route_layer(from_fn_with_state(rules, validate::check))
        .route_layer(from_fn_with_state(old_fields, deprecated::add_fields))
        .route("/v1/openapi.json", document::route(document.clone(), false))
        .route("/v1/openapi-daemons.json", document::route(document, true))
        .route(access::RELAY, get(relay::relay).post(relay::relay))
        .route(audit::RECORD, post(audit::accept))
        .route("/", get(dashboard::page))
        .route("/style.css", get(dashboard::style))
        .route("/script.js", get(dashboard::script))
        .route("/icon.svg", get(dashboard::icon))
        .route("/metrics", get(metrics::metrics))
        .route("/healthz", get(cluster::ready))
        .route("/readyz", get(cluster::ready))
        .route("/livez", get(cluster::live))
        .with_state(app.clone())
        .merge(raft)
        .fallback(no_route)
        .method_not_allowed_fallback(no_method)
        .layer(from_fn_with_state(app.clone(), audit::authorize_and_record))
        .layer(from_fn_with_state(app.clone(), limit::by_client))
        .layer(from_fn_with_state(guard, authenticate::admit))
        .layer(from_fn_with_state(app, trace::count))
        .layer(from_fn(trace::name_and_log));
    // A router's own layers run after it has chosen the route.
    Router::new().fallback_service(routes).layer(map_request(batches::unshadow_volume))
}

fn qos_routes() -> OpenApiRouter<Arc<App>> {
    OpenApiRouter::new()
        .routes(routes!(qos::create_type, qos::list_types))
        .routes(routes!(qos::show_type, qos::update_type, qos::delete_type))
        .routes(routes!(storage::set_type))
        .routes(routes!(qos::retype))
        .routes(routes!(qos::set_volume))
        .routes(routes!(qos::show_project, qos::set_project))
}

fn replication_routes() -> OpenApiRouter<Arc<App>> {
    OpenApiRouter::new()
        .routes(routes!(replication::create, replication::list))
        .routes(routes!(replication::show, replication::update, replication::delete))
        .routes(routes!(replication::sync))
        .routes(routes!(replication::demote))
        .routes(routes!(replication::promote))
        .routes(routes!(replication::rejoin))
        .routes(routes!(replication::test))
        .routes(routes!(replicator::work))
        .routes(routes!(replicator::step))
        .routes(routes!(replicator::certificate))
}

fn iscsi_routes() -> OpenApiRouter<Arc<App>> {
    OpenApiRouter::new()
        .routes(routes!(initiators::allow, initiators::disallow))
        .routes(routes!(initiators::disallow_all))
        .routes(routes!(initiators::share))
        .routes(routes!(targets::directory, targets::set_portal))
        .routes(routes!(targets::claim))
        .routes(routes!(targets::release))
        .routes(routes!(targets::set_reservations))
}

fn pack_routes() -> OpenApiRouter<Arc<App>> {
    OpenApiRouter::new()
        .routes(routes!(cold::set_type))
        .routes(routes!(cold::set_volume))
        .routes(routes!(cold::pack))
        .routes(routes!(gateways::change_pack))
}

fn recovery_routes() -> OpenApiRouter<Arc<App>> {
    OpenApiRouter::new()
        .routes(routes!(nodes::rejoin))
        .routes(routes!(recovery::inventory))
        .routes(routes!(recovery::show))
        .routes(routes!(recovery::confirm_nodes))
        .routes(routes!(recovery::accept_loss))
        .routes(routes!(recovery::unknown_volumes))
        .routes(routes!(recovery::adopt))
        .routes(routes!(recovery::free))
        .routes(routes!(salvage::plan, salvage::salvage))
        .routes(routes!(salvage::status))
}

/// Answered by the leader, whichever member is asked.
fn documented_routes() -> OpenApiRouter<Arc<App>> {
    OpenApiRouter::new()
        .routes(routes!(nodes::register, nodes::list_nodes))
        .routes(routes!(nodes::list_disks))
        .routes(routes!(nodes::show_disk, operate::set_disk_weight, operate::remove_disk))
        .routes(routes!(nodes::show_node, operate::remove_node))
        .routes(routes!(nodes::heartbeat))
        .merge(recovery_routes())
        .routes(routes!(volumes::create, volumes::list))
        .routes(routes!(volumes::show, volumes::update, volumes::delete))
        .routes(routes!(batches::create_volumes))
        .routes(routes!(volumes::attach))
        .routes(routes!(volumes::detach))
        .routes(routes!(migration::begin))
        .routes(routes!(migration::end))
        .routes(routes!(migration::claim))
        .routes(routes!(claims::resume))
        .routes(routes!(gateways::open))
        .routes(routes!(gateways::allocate))
        .routes(routes!(gateways::change_replicas))
        .routes(routes!(families::create_clones))
        .routes(routes!(families::delete))
        .routes(routes!(snapshots::create))
        .routes(routes!(snapshots::update, snapshots::delete))
        .routes(routes!(images::show, images::delete))
        .routes(routes!(snapshots::rollback))
        .routes(routes!(snapshots::check_rollback))
        .routes(routes!(schedules::create, schedules::list))
        .routes(routes!(schedules::show, schedules::delete))
        .routes(routes!(schedules::run))
        .routes(routes!(schedules::report_backups))
        .routes(routes!(volumes::record_backup))
        .routes(routes!(volumes::resize))
        .routes(routes!(volumes::flatten))
        .routes(routes!(volumes::recover_epochs))
        .routes(routes!(gateways::moved))
        .routes(routes!(gateways::sealed))
        .routes(routes!(gateways::pruned))
        .routes(routes!(gateways::flattened))
        .routes(routes!(capacity::show))
        .routes(routes!(capacity::set_limits))
        .routes(routes!(repair::set_disk_state))
        .routes(routes!(repair::show))
        .routes(routes!(operate::set_node_state))
        .routes(routes!(placement::show, placement::change))
        .routes(routes!(placement::what_if))
        .routes(routes!(rebalance::plan))
        .routes(routes!(rebalance::run, rebalance::status, rebalance::cancel))
        .routes(routes!(maintenance::show, maintenance::start, maintenance::end))
        .routes(routes!(events::events))
        .routes(routes!(load::show))
        .routes(routes!(load::history))
        .routes(routes!(watch::watch))
        .routes(routes!(members::list, members::add))
        .routes(routes!(members::show, members::remove))
        .routes(routes!(members::replace))
        .routes(routes!(members::lead))
        .routes(routes!(health::show))
        .routes(routes!(jobs::begin, jobs::end))
}

/// Answered by the leader, too.
fn security_routes() -> OpenApiRouter<Arc<App>> {
    OpenApiRouter::new()
        .routes(routes!(security::show, security::enable))
        .routes(routes!(security::step))
        .routes(routes!(security::revoke))
        .routes(routes!(tokens::create, tokens::list))
        .routes(routes!(tokens::show, tokens::revoke))
        .routes(routes!(tokens::invite))
        .routes(routes!(certificates::issue))
        .routes(routes!(audit::list))
        .routes(routes!(keys::list))
        .routes(routes!(keys::show, keys::create, keys::update, keys::delete))
        .routes(routes!(keys::rotate))
}

/// Answered by the leader, too.
fn project_routes() -> OpenApiRouter<Arc<App>> {
    OpenApiRouter::new().routes(routes!(projects::create, projects::list)).routes(routes!(
        projects::show,
        projects::update,
        projects::delete
    ))
}

/// The trash and renaming, which the leader answers as well.
fn trash_routes() -> OpenApiRouter<Arc<App>> {
    OpenApiRouter::new()
        .routes(routes!(trash::list))
        .routes(routes!(trash::undelete))
        .routes(routes!(trash::purge))
        .routes(routes!(trash::policy, trash::set_policy))
        .routes(routes!(volumes::rename))
        .routes(routes!(snapshots::rename))
}

/// Answered by any member: the barrier sees to it that it knows all that the leader does.
fn read_routes() -> OpenApiRouter<Arc<App>> {
    OpenApiRouter::new()
        .routes(routes!(nodes::intent))
        .routes(routes!(images::list))
        .routes(routes!(snapshots::list))
        .routes(routes!(snapshots::list_of_volume))
        .routes(routes!(snapshots::show))
        .routes(routes!(gateways::show))
        .routes(routes!(gateways::parent))
        .routes(routes!(gateways::map))
        .routes(routes!(meta_backup::create))
        .routes(routes!(meta_backup::record, meta_backup::forget))
        .routes(routes!(certificates::roster))
        .routes(routes!(certificates::grants))
}

/// Answered by the member that is asked, as far as it knows.
fn local_routes() -> OpenApiRouter<Arc<App>> {
    OpenApiRouter::with_openapi(Document::openapi()).routes(routes!(cluster::cluster)).routes(routes!(tokens::session))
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
