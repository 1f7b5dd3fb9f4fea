//! Every route of the API with its [`Policy`]: who may call it, how it is confined to a project, which member serves
//! it, and how it counts for limits and logs. The middleware and the OpenAPI document follow from this.

use super::middleware::access::Need::{Applicant, Node, Nothing, User, UserOrNode};
use super::middleware::audit;
use super::policy::Rule::{Closed, Names, OwnProject, Reduced, Reserved};
use super::policy::ServedBy::{AnyMember, Leader};
use super::policy::Traffic::{Ordinary, Polls, Renewals, Routine, Steps};
use super::policy::{Policies, Policy};
use super::registry::Registry;
use super::{
    batches, capacity, certificates, claims, cluster, cold, dashboard, document, events, families, gateways, health,
    images, initiators, jobs, keys, load, maintenance, members, meta_backup, metrics, migration, nodes, operate,
    placement, projects, qos, rebalance, recovery, relay, repair, replication, replicator, salvage, schedules,
    security, snapshots, storage, targets, tokens, trash, volumes, watch,
};
use crate::app::App;
use axum::Router;
use axum::http::Method;
use axum::routing::{get, post};
use levee_proto::api::Role::{Admin, Operator, Viewer};
use serde_json::Value;
use std::sync::Arc;

/// The route below which requests are relayed to a storage daemon.
const RELAY: &str = "/v1/nodes/{id}/daemon/{*path}";

macro_rules! declare {
    ($registry:ident; $($module:ident::$handler:ident $caller:expr, $scope:expr, $served_by:expr, $traffic:expr;)*) => {
        $($registry.add(
            utoipa_axum::routes!($module::$handler),
            Policy { caller: $caller, scope: $scope, served_by: $served_by, traffic: $traffic },
        );)*
    };
}

/// The operations of the OpenAPI document.
pub fn documented() -> Registry {
    let mut registry = Registry::default();
    let subjects = [
        of_cluster,
        of_nodes,
        of_volumes,
        of_snapshots,
        of_replication,
        of_iscsi,
        of_repair,
        of_projects,
        of_security,
        of_daemons,
    ];
    subjects.into_iter().for_each(|declare| declare(&mut registry));
    registry
}

fn of_cluster(registry: &mut Registry) {
    declare! { registry;
        capacity::show            User(Viewer),       Closed,     Leader,    Ordinary;
        capacity::check           User(Operator),     Reduced,    Leader,    Routine;
        capacity::set_limits      User(Admin),        Closed,     Leader,    Ordinary;
        cluster::cluster          UserOrNode(Viewer), Reduced,    AnyMember, Ordinary;
        events::events            User(Viewer),       Names(&[]), Leader,    Ordinary;
        health::show              User(Viewer),       Reduced,    Leader,    Ordinary;
        load::show                User(Viewer),       Names(&[]), Leader,    Ordinary;
        load::history             User(Viewer),       Names(&[]), Leader,    Ordinary;
        members::list             User(Viewer),       Closed,     Leader,    Ordinary;
        members::add              User(Admin),        Closed,     Leader,    Ordinary;
        members::show             User(Viewer),       Closed,     Leader,    Ordinary;
        members::remove           User(Admin),        Closed,     Leader,    Ordinary;
        members::replace          User(Admin),        Closed,     Leader,    Ordinary;
        members::lead             User(Admin),        Closed,     Leader,    Ordinary;
        meta_backup::create       User(Admin),        Closed,     AnyMember, Ordinary;
        meta_backup::record       User(Admin),        Closed,     AnyMember, Ordinary;
        meta_backup::forget       User(Admin),        Closed,     AnyMember, Ordinary;
        placement::show           User(Viewer),       Closed,     Leader,    Ordinary;
        placement::change         User(Admin),        Closed,     Leader,    Ordinary;
        placement::what_if        User(Viewer),       Closed,     Leader,    Ordinary;
        recovery::show            User(Viewer),       Closed,     Leader,    Ordinary;
        recovery::confirm_nodes   User(Admin),        Closed,     Leader,    Ordinary;
        recovery::unknown_volumes User(Viewer),       Closed,     Leader,    Ordinary;
        recovery::adopt           User(Admin),        Closed,     Leader,    Ordinary;
        recovery::free            User(Admin),        Closed,     Leader,    Ordinary;
        watch::watch              User(Viewer),       Names(&[]), Leader,    Ordinary;
    }
}

fn of_nodes(registry: &mut Registry) {
    declare! { registry;
        nodes::list_nodes        User(Viewer),       Reduced, Leader, Ordinary;
        nodes::list_disks        UserOrNode(Viewer), Closed,  Leader, Ordinary;
        nodes::show_disk         User(Viewer),       Closed,  Leader, Ordinary;
        nodes::show_node         User(Viewer),       Closed,  Leader, Ordinary;
        operate::set_disk_weight User(Operator),     Closed,  Leader, Ordinary;
        operate::remove_disk     User(Admin),        Closed,  Leader, Ordinary;
        operate::remove_node     User(Admin),        Closed,  Leader, Ordinary;
        operate::set_node_state  User(Operator),     Closed,  Leader, Ordinary;
    }
}

fn of_volumes(registry: &mut Registry) {
    declare! { registry;
        batches::create_volumes User(Operator), Names(&["volumes/*/name"]),      Leader, Ordinary;
        capacity::grant         User(Operator), Names(&[]),                      Leader, Routine;
        claims::resume          User(Operator), Names(&[]),                      Leader, Ordinary;
        cold::set_type          User(Admin),    Closed,                          Leader, Ordinary;
        cold::set_volume        User(Operator), Names(&[]),                      Leader, Ordinary;
        cold::pack              User(Operator), Names(&[]),                      Leader, Ordinary;
        families::create_clones User(Operator), Names(&["name", "from/volume"]), Leader, Ordinary;
        families::delete        User(Operator), Names(&["volumes/*/name"]),      Leader, Ordinary;
        jobs::begin             User(Operator), Names(&[]),                      Leader, Renewals;
        jobs::end               User(Operator), Names(&[]),                      Leader, Renewals;
        migration::begin        User(Operator), Names(&[]),                      Leader, Ordinary;
        migration::end          User(Operator), Names(&[]),                      Leader, Ordinary;
        qos::create_type        User(Admin),    Closed,                          Leader, Ordinary;
        qos::list_types         User(Viewer),   Reduced,                         Leader, Ordinary;
        qos::show_type          User(Viewer),   Reduced,                         Leader, Ordinary;
        qos::update_type        User(Admin),    Closed,                          Leader, Ordinary;
        qos::delete_type        User(Admin),    Closed,                          Leader, Ordinary;
        qos::retype             User(Operator), Names(&[]),                      Leader, Ordinary;
        qos::set_volume         User(Admin),    Reserved,                        Leader, Ordinary;
        qos::show_project       User(Viewer),   OwnProject,                      Leader, Ordinary;
        qos::set_project        User(Admin),    Closed,                          Leader, Ordinary;
        recovery::accept_loss   User(Admin),    Reserved,                        Leader, Ordinary;
        salvage::plan           User(Viewer),   Reserved,                        Leader, Ordinary;
        salvage::salvage        User(Admin),    Reserved,                        Leader, Ordinary;
        salvage::status         User(Viewer),   Reserved,                        Leader, Ordinary;
        storage::set_type       User(Admin),    Closed,                          Leader, Ordinary;
        trash::list             User(Viewer),   Names(&[]),                      Leader, Ordinary;
        trash::undelete         User(Operator), Names(&["name"]),                Leader, Ordinary;
        trash::purge            User(Operator), Names(&[]),                      Leader, Ordinary;
        trash::policy           User(Viewer),   Names(&[]),                      Leader, Ordinary;
        trash::set_policy       User(Admin),    Closed,                          Leader, Ordinary;
        volumes::create         User(Operator), Names(&["name"]),                Leader, Ordinary;
        volumes::list           User(Viewer),   Names(&[]),                      Leader, Ordinary;
        volumes::show           User(Viewer),   Names(&[]),                      Leader, Ordinary;
        volumes::update         User(Operator), Names(&[]),                      Leader, Ordinary;
        volumes::delete         User(Operator), Names(&[]),                      Leader, Ordinary;
        volumes::attach         User(Operator), Names(&[]),                      Leader, Ordinary;
        volumes::detach         User(Operator), Names(&[]),                      Leader, Ordinary;
        volumes::record_backup  User(Operator), Names(&[]),                      Leader, Ordinary;
        volumes::resize         User(Operator), Names(&[]),                      Leader, Ordinary;
        volumes::flatten        User(Operator), Names(&[]),                      Leader, Ordinary;
        volumes::recover_epochs User(Admin),    Reserved,                        Leader, Ordinary;
        volumes::rename         User(Operator), Names(&["name"]),                Leader, Ordinary;
    }
}

fn of_snapshots(registry: &mut Registry) {
    declare! { registry;
        images::show              User(Viewer),   Names(&[]),                     Leader,    Ordinary;
        images::delete            User(Operator), Names(&[]),                     Leader,    Ordinary;
        images::list              User(Viewer),   Names(&[]),                     AnyMember, Ordinary;
        schedules::create         User(Operator), Names(&["name", "volumes/*"]),  Leader,    Ordinary;
        schedules::list           User(Viewer),   Names(&[]),                     Leader,    Ordinary;
        schedules::show           User(Viewer),   Names(&[]),                     Leader,    Ordinary;
        schedules::delete         User(Operator), Names(&[]),                     Leader,    Ordinary;
        schedules::run            User(Operator), Names(&[]),                     Leader,    Ordinary;
        schedules::report_backups User(Operator), Names(&[]),                     Leader,    Ordinary;
        snapshots::create         User(Operator), Names(&["snapshots/*/volume"]), Leader,    Ordinary;
        snapshots::update         User(Operator), Names(&[]),                     Leader,    Ordinary;
        snapshots::delete         User(Operator), Names(&[]),                     Leader,    Ordinary;
        snapshots::rollback       User(Operator), Names(&[]),                     Leader,    Ordinary;
        snapshots::check_rollback User(Viewer),   Names(&[]),                     Leader,    Ordinary;
        snapshots::rename         User(Operator), Names(&[]),                     Leader,    Ordinary;
        snapshots::list           User(Viewer),   Names(&[]),                     AnyMember, Ordinary;
        snapshots::list_of_volume User(Viewer),   Names(&[]),                     AnyMember, Ordinary;
        snapshots::show           User(Viewer),   Names(&[]),                     AnyMember, Ordinary;
    }
}

fn of_replication(registry: &mut Registry) {
    declare! { registry;
        replication::create     User(Operator), Closed, Leader, Ordinary;
        replication::list       User(Viewer),   Closed, Leader, Ordinary;
        replication::show       User(Viewer),   Closed, Leader, Ordinary;
        replication::update     User(Operator), Closed, Leader, Ordinary;
        replication::delete     User(Operator), Closed, Leader, Ordinary;
        replication::sync       User(Operator), Closed, Leader, Ordinary;
        replication::demote     User(Operator), Closed, Leader, Ordinary;
        replication::promote    User(Operator), Closed, Leader, Ordinary;
        replication::rejoin     User(Operator), Closed, Leader, Ordinary;
        replication::verify     User(Operator), Closed, Leader, Ordinary;
        replication::resync     User(Operator), Closed, Leader, Ordinary;
        replication::adopt      User(Operator), Closed, Leader, Ordinary;
        replication::test       User(Operator), Closed, Leader, Ordinary;
        replicator::work        User(Viewer),   Closed, Leader, Ordinary;
        replicator::step        User(Operator), Closed, Leader, Routine;
        replicator::certificate User(Operator), Closed, Leader, Steps;
    }
}

fn of_iscsi(registry: &mut Registry) {
    declare! { registry;
        initiators::allow         User(Operator), Names(&[]), Leader, Ordinary;
        initiators::disallow      User(Operator), Names(&[]), Leader, Ordinary;
        initiators::disallow_all  User(Operator), Names(&[]), Leader, Ordinary;
        initiators::share         User(Operator), Names(&[]), Leader, Ordinary;
        targets::directory        User(Admin),    Closed,     Leader, Ordinary;
        targets::set_portal       User(Admin),    Closed,     Leader, Ordinary;
        targets::choose           User(Admin),    Reserved,   Leader, Steps;
        targets::claim            User(Admin),    Reserved,   Leader, Steps;
        targets::release          User(Admin),    Reserved,   Leader, Steps;
        targets::set_reservations User(Admin),    Reserved,   Leader, Steps;
    }
}

fn of_repair(registry: &mut Registry) {
    declare! { registry;
        maintenance::show      User(Viewer),         Closed, Leader, Ordinary;
        maintenance::start     User(Operator),       Closed, Leader, Ordinary;
        maintenance::end       User(Operator),       Closed, Leader, Ordinary;
        rebalance::plan        User(Viewer),         Closed, Leader, Ordinary;
        rebalance::run         User(Operator),       Closed, Leader, Ordinary;
        rebalance::status      User(Viewer),         Closed, Leader, Ordinary;
        rebalance::cancel      User(Operator),       Closed, Leader, Ordinary;
        repair::set_disk_state UserOrNode(Operator), Closed, Leader, Ordinary;
        repair::show           User(Viewer),         Closed, Leader, Ordinary;
    }
}

fn of_projects(registry: &mut Registry) {
    declare! { registry;
        projects::create User(Admin),  Closed,     Leader, Ordinary;
        projects::list   User(Viewer), Names(&[]), Leader, Ordinary;
        projects::show   User(Viewer), OwnProject, Leader, Ordinary;
        projects::update User(Admin),  Closed,     Leader, Ordinary;
        projects::delete User(Admin),  Closed,     Leader, Ordinary;
    }
}

fn of_security(registry: &mut Registry) {
    declare! { registry;
        audit::list      User(Admin),  Closed,     Leader,    Ordinary;
        keys::list       User(Viewer), Names(&[]), Leader,    Ordinary;
        keys::show       User(Viewer), OwnProject, Leader,    Ordinary;
        keys::create     User(Admin),  Closed,     Leader,    Ordinary;
        keys::update     User(Admin),  Closed,     Leader,    Ordinary;
        keys::delete     User(Admin),  Closed,     Leader,    Ordinary;
        keys::rotate     User(Admin),  Closed,     Leader,    Ordinary;
        security::show   User(Viewer), Reduced,    Leader,    Ordinary;
        security::enable User(Admin),  Closed,     Leader,    Ordinary;
        security::step   User(Admin),  Closed,     Leader,    Ordinary;
        security::revoke User(Admin),  Closed,     Leader,    Ordinary;
        tokens::create   User(Admin),  Closed,     Leader,    Ordinary;
        tokens::list     User(Admin),  Closed,     Leader,    Ordinary;
        tokens::show     User(Admin),  Closed,     Leader,    Ordinary;
        tokens::revoke   User(Admin),  Closed,     Leader,    Ordinary;
        tokens::invite   User(Admin),  Closed,     Leader,    Ordinary;
        tokens::session  User(Viewer), Reduced,    AnyMember, Ordinary;
    }
}

fn of_daemons(registry: &mut Registry) {
    declare! { registry;
        certificates::issue       Applicant, Closed, Leader,    Polls;
        certificates::roster      Node,      Closed, AnyMember, Ordinary;
        certificates::grants      Node,      Closed, AnyMember, Ordinary;
        gateways::change_pack     Node,      Closed, Leader,    Ordinary;
        gateways::open            Node,      Closed, Leader,    Routine;
        gateways::allocate        Node,      Closed, Leader,    Ordinary;
        gateways::change_replicas Node,      Closed, Leader,    Ordinary;
        gateways::moved           Node,      Closed, Leader,    Ordinary;
        gateways::sealed          Node,      Closed, Leader,    Routine;
        gateways::pruned          Node,      Closed, Leader,    Routine;
        gateways::flattened       Node,      Closed, Leader,    Ordinary;
        gateways::show            Node,      Closed, AnyMember, Ordinary;
        gateways::parent          Node,      Closed, AnyMember, Ordinary;
        gateways::map             Node,      Closed, AnyMember, Ordinary;
        migration::claim          Node,      Closed, Leader,    Routine;
        nodes::rejoin             Node,      Closed, Leader,    Ordinary;
        nodes::register           Node,      Closed, Leader,    Ordinary;
        nodes::heartbeat          Node,      Closed, Leader,    Polls;
        nodes::intent             Node,      Closed, AnyMember, Ordinary;
        recovery::inventory       Node,      Closed, Leader,    Ordinary;
    }
}

/// The routes that the document does not describe. They confine themselves to a project.
pub fn undocumented(document: Arc<Value>, policies: &mut Policies) -> Router<Arc<App>> {
    let reads = [
        ("/v1/openapi.json", document::route(document.clone(), false), User(Viewer), Reduced, Ordinary),
        ("/v1/openapi-daemons.json", document::route(document, true), User(Viewer), Closed, Ordinary),
        (RELAY, get(relay::relay), User(Viewer), Reduced, Ordinary),
        ("/", get(dashboard::page), Nothing, Reduced, Ordinary),
        ("/style.css", get(dashboard::style), Nothing, Reduced, Ordinary),
        ("/script.js", get(dashboard::script), Nothing, Reduced, Ordinary),
        ("/icon.svg", get(dashboard::icon), Nothing, Reduced, Ordinary),
        ("/metrics", get(metrics::metrics), User(Viewer), Reduced, Polls),
        ("/healthz", get(cluster::ready), Nothing, Reduced, Polls),
        ("/readyz", get(cluster::ready), Nothing, Reduced, Polls),
        ("/livez", get(cluster::live), Nothing, Reduced, Polls),
    ];
    let mut router = Router::new().route(RELAY, post(relay::relay)).route(audit::RECORD, post(audit::accept));
    policies.insert_by_path(Method::POST, RELAY, relayed_change);
    for (path, handler, caller, scope, traffic) in reads {
        policies.insert(Method::GET, path, Policy { caller, scope, served_by: AnyMember, traffic });
        router = router.route(path, handler);
    }
    router
}

/// The policy of a POST below [`RELAY`] depends on the storage daemon's route.
fn relayed_change(path: &str) -> Policy {
    let (role, traffic) = match path.split('/').skip(5).collect::<Vec<_>>()[..] {
        [_, "volumes", _, "diff"] => (Operator, Routine),
        [_, "volumes", ..] => (Operator, Ordinary),
        _ => (Admin, Ordinary),
    };
    Policy { caller: User(role), scope: Reduced, served_by: AnyMember, traffic }
}
