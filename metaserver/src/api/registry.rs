//! Collects handlers with their policies and their descriptions.

use super::policy::{Policies, Policy, ServedBy};
use crate::app::App;
use axum::Router;
use axum::http::Method;
use levee_proto::api::Problem;
use std::sync::Arc;
use utoipa::OpenApi;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Levee meta server",
        description = "Errors are RFC 9457 problem details. Any member of the group answers; sizes are in bytes."
    ),
    components(schemas(Problem))
)]
struct Document;

#[derive(Default)]
pub struct Registry {
    by_leader: OpenApiRouter<Arc<App>>,
    by_any: OpenApiRouter<Arc<App>>,
    policies: Policies,
}

pub struct Parts {
    pub by_leader: Router<Arc<App>>,
    pub by_any: Router<Arc<App>>,
    pub document: utoipa::openapi::OpenApi,
    pub policies: Policies,
}

impl Registry {
    /// Adds a handler that has a `#[utoipa::path]`.
    pub fn add(&mut self, operation: UtoipaMethodRouter<Arc<App>>, policy: Policy) {
        for (path, item) in &operation.1.paths {
            let methods = [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE].into_iter();
            let described = methods.zip([&item.get, &item.post, &item.put, &item.patch, &item.delete]);
            described.filter(|(_, it)| it.is_some()).for_each(|(method, _)| self.policies.insert(method, path, policy));
        }
        let router = match policy.served_by {
            ServedBy::Leader => &mut self.by_leader,
            ServedBy::AnyMember => &mut self.by_any,
        };
        *router = std::mem::take(router).routes(operation);
    }

    pub fn into_parts(self) -> Parts {
        let ((by_leader, of_leader), (by_any, of_any)) =
            (self.by_leader.split_for_parts(), self.by_any.split_for_parts());
        let document = Document::openapi().merge_from(of_leader).merge_from(of_any);
        Parts { by_leader, by_any, document, policies: self.policies }
    }
}
