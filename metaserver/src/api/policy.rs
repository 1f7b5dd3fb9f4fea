//! What the middleware needs to know about a route. [`super::routes`] declares it for each one.

use super::middleware::access::Need;
use axum::extract::{MatchedPath, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::Response;
use levee_proto::api::Role;
use std::collections::BTreeMap;
use std::sync::Arc;

/// It has no default, so a new route has to decide each field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    pub caller: Need,
    pub scope: Rule,
    pub served_by: ServedBy,
    pub traffic: Traffic,
}

/// How an operation is confined to a project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// It is about one project. `{name}` in its path and these fields of its body are names in that project, where `*`
    /// stands for each item of a list. A handler that lists something filters by the call's scope.
    Names(&'static [&'static str]),
    /// The same, but only cluster-wide callers may use it.
    Reserved,
    /// `{name}` in its path is a project, which has to be the token's own.
    OwnProject,
    /// It is about the cluster. Its handler leaves out what a project's token must not see.
    Reduced,
    Closed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServedBy {
    /// Other members forward the request.
    Leader,
    /// A handler that needs the current state passes the barrier.
    AnyMember,
}

/// How requests count for the rate limits and the logs. Those of daemons never count for a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// Each attempt at a change is in the audit log.
    Ordinary,
    /// Steps of a service, which would displace all other records. Only denials are in the audit log.
    Steps,
    /// Steps that recur in each cycle of replication. Moreover, only failures are in the request log.
    Routine,
    /// It is repeated every few seconds. Only failures and real changes are in the audit log.
    Renewals,
    /// Heartbeats and probes, which are neither limited nor logged.
    Polls,
}

impl Rule {
    /// Whether a project's token may use the operation, given the role for it.
    pub fn is_open(self) -> bool {
        !matches!(self, Rule::Reserved | Rule::Closed)
    }

    /// Whether cluster-wide callers can confine it with the parameter `project`.
    pub fn takes_project(self) -> bool {
        matches!(self, Rule::Names(_) | Rule::Reserved)
    }
}

/// The policies of all routes, by path pattern and method.
#[derive(Default)]
pub struct Policies {
    fixed: BTreeMap<String, Vec<(Method, Policy)>>,
    /// For routes that end in a wildcard.
    by_path: Vec<(Method, &'static str, PolicyOfPath)>,
}

type PolicyOfPath = fn(&str) -> Policy;

impl Policies {
    pub fn insert(&mut self, method: Method, route: &str, policy: Policy) {
        assert!(self.get(&method, route).is_none(), "{method} {route} is declared twice");
        self.fixed.entry(route.into()).or_default().push((method, policy));
    }

    pub fn insert_by_path(&mut self, method: Method, route: &'static str, policy: PolicyOfPath) {
        self.by_path.push((method, route, policy));
    }

    pub fn get(&self, method: &Method, route: &str) -> Option<Policy> {
        self.fixed.get(route)?.iter().find(|(declared, _)| declared == method).map(|(_, policy)| *policy)
    }

    /// `route`: the pattern that `path` has matched; empty if none has.
    fn of_request(&self, method: &Method, route: &str, path: &str) -> Policy {
        // The handler of GET also answers HEAD.
        let method = if method == Method::HEAD { &Method::GET } else { method };
        let closed =
            |caller| Policy { caller, scope: Rule::Closed, served_by: ServedBy::AnyMember, traffic: Traffic::Ordinary };
        let by_path = self.by_path.iter().find(|(declared, pattern, _)| declared == method && *pattern == route);
        match by_path.map(|(.., policy)| policy(path)).or_else(|| self.get(method, route)) {
            _ if path.starts_with("/raft/") => closed(Need::Member),
            Some(policy) => policy,
            None if method == Method::GET => closed(Need::User(Role::Viewer)),
            None => closed(Need::User(Role::Admin)),
        }
    }
}

/// Gives a request its [`Policy`].
pub async fn attach(State(policies): State<Arc<Policies>>, mut request: Request, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>().map_or("", MatchedPath::as_str);
    let policy = policies.of_request(request.method(), route, request.uri().path());
    request.extensions_mut().insert(policy);
    next.run(request).await
}
