//! Who may use which route.
//!
//! Reading needs the role viewer, and a change the role admin, unless the operation is listed here. So an operation
//! that is added and forgotten is closed. The OpenAPI document shows the result as `x-role`.

use super::scope_rules::Rule;
use crate::origin::Actor;
use axum::http::Method;
use levee_proto::api::{Problem, ProblemKind, Role};
use serde_json::Value;
use std::collections::BTreeMap;

/// The route below which requests are relayed to a storage daemon.
pub const RELAY: &str = "/v1/nodes/{id}/daemon/{*path}";
const PUBLIC: [&str; 7] = ["/", "/style.css", "/script.js", "/icon.svg", "/healthz", "/readyz", "/livez"];

/// Reads that need the role admin.
const CONFIDENTIAL: &[&str] = &["list_tokens", "get_token", "list_audit_records", "get_target_directory"];
/// Operations with the method POST that change nothing.
const QUESTIONS: &[&str] = &["forecast_drain", "plan_rebalance"];
const FOR_OPERATORS: &[&str] = &[
    "create_volume",
    "create_volumes",
    "update_volume",
    "delete_volume",
    "delete_volumes",
    "undelete_volume",
    "purge_volumes",
    "rename_volume",
    "rename_snapshot",
    "update_snapshot",
    "attach_volume",
    "detach_volume",
    "migrate_volume",
    "end_migration",
    "resume_volume",
    "resize_volume",
    "retype_volume",
    "flatten_volume",
    "set_volume_cold_policy",
    "pack_volume",
    "roll_back_volume",
    "create_clones",
    "create_snapshots",
    "delete_snapshot",
    "delete_image",
    "begin_job",
    "end_job",
    "create_schedule",
    "delete_schedule",
    "run_schedule",
    "report_backups",
    "record_backup",
    "create_replication_group",
    "update_replication_group",
    "delete_replication_group",
    "sync_replication_group",
    "demote_replication_group",
    "promote_replication_group",
    "rejoin_replication_group",
    "test_replication_group",
    "take_replicator_step",
    "report_site_certificate",
    "allow_initiator",
    "disallow_initiator",
    "disallow_initiators",
    "set_volume_sharing",
    "set_node_state",
    "set_disk_state",
    "update_disk",
    "start_rebalance",
    "cancel_rebalance",
    "start_maintenance",
    "stop_maintenance",
];
/// Operations for users that storage daemons need too. They may change only their own disks.
const ALSO_FOR_NODES: &[&str] = &["get_cluster", "list_disks", "set_disk_state"];

/// The least role that may use an operation.
pub fn role_of(operation: &str, changes: bool) -> Role {
    match operation {
        _ if FOR_OPERATORS.contains(&operation) => Role::Operator,
        _ if QUESTIONS.contains(&operation) => Role::Viewer,
        _ if changes || CONFIDENTIAL.contains(&operation) => Role::Admin,
        _ => Role::Viewer,
    }
}

/// Who a caller has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The route tells nothing about the cluster.
    Nothing,
    User(Role),
    UserOrNode(Role),
    /// A daemon that asks for a certificate; the handler checks its proof.
    Applicant,
    /// A storage daemon; the handler checks that it speaks for itself.
    Node,
    Member,
}

impl Need {
    pub fn is_internal(self) -> bool {
        matches!(self, Need::Applicant | Need::Node | Need::Member)
    }

    pub fn role(self) -> Option<Role> {
        if let Need::User(role) | Need::UserOrNode(role) = self { Some(role) } else { None }
    }

    pub fn check(self, actor: &Actor) -> Result<(), Problem> {
        let is_allowed = match (self, actor) {
            (Need::Nothing | Need::Applicant, _) => true,
            (Need::User(role) | Need::UserOrNode(role), Actor::User(session)) => session.role >= role,
            (Need::Node | Need::UserOrNode(_), Actor::Daemon(..)) => true,
            _ => actor.is_unrestricted(),
        };
        let detail = match (self.role(), actor) {
            _ if is_allowed => return Ok(()),
            (Some(role), Actor::User(own)) => {
                format!("this needs the role {}, and {} has the role {}", role.name(), own.name, own.role.name())
            }
            _ => format!("{} is not allowed to do this", actor.name()),
        };
        Err(Problem::new(ProblemKind::Forbidden, detail))
    }
}

/// Refuses a project's token.
pub fn check_cluster_wide(actor: &Actor) -> Result<(), Problem> {
    let Some(project) = actor.project() else { return Ok(()) };
    let detail = format!("this needs a role in the whole cluster, and {} belongs to project '{project}'", actor.name());
    Err(Problem::new(ProblemKind::Forbidden, detail))
}

/// The needs of documented operations, by route and method.
pub struct Needs(BTreeMap<String, BTreeMap<String, (Need, Rule)>>);

impl Needs {
    pub fn of(document: &Value) -> Needs {
        let need = |operation: &Value| {
            let id = operation["operationId"].as_str().unwrap_or_default();
            let need = match serde_json::from_value(operation["x-role"].clone()) {
                Ok(role) if ALSO_FOR_NODES.contains(&id) => Need::UserOrNode(role),
                Ok(role) => Need::User(role),
                Err(_) if id == "issue_certificate" => Need::Applicant,
                Err(_) => Need::Node,
            };
            (need, Rule::of(id))
        };
        let methods = |methods: &Value| {
            methods.as_object().into_iter().flatten().map(|(method, one)| (method.to_uppercase(), need(one))).collect()
        };
        Needs(
            document["paths"]
                .as_object()
                .into_iter()
                .flatten()
                .map(|(path, all)| (path.clone(), methods(all)))
                .collect(),
        )
    }

    /// `route`: the pattern that `path` has matched; empty if none has.
    pub fn get(&self, method: &Method, route: &str, path: &str) -> (Need, Rule) {
        // The handler of GET also answers HEAD.
        let method = if method == Method::HEAD { "GET" } else { method.as_str() };
        let need = match self.0.get(route).and_then(|methods| methods.get(method)) {
            Some(documented) => return *documented,
            None if path.starts_with("/raft/") => Need::Member,
            None if method == "GET" && PUBLIC.contains(&route) => Need::Nothing,
            None if method == "GET" => Need::User(Role::Viewer),
            None if route == RELAY && path.split('/').nth(6) == Some("volumes") => Need::User(Role::Operator),
            None => Need::User(Role::Admin),
        };
        let is_open = need == Need::Nothing || [RELAY, "/metrics", "/v1/openapi.json"].contains(&route);
        (need, if is_open { Rule::Reduced } else { Rule::Closed })
    }
}
