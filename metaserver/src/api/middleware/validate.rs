//! Requests are what the OpenAPI document says: a field or parameter that it does not know, and a parameter that is out
//! of range, is refused by name before anything is done. So a slip of the pen is no setting that was silently left out.
//!
//! What daemons ask is not looked at: those of another version may say more.

use crate::api::document::FOR_DAEMONS;
use crate::api::extract;
use crate::error::Error;
use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::Response;
use levee_proto::api::ProblemKind;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What each operation takes.
pub struct Rules {
    operations: BTreeMap<(Method, String), Operation>,
    schemas: Map<String, Value>,
}

struct Operation {
    /// Parameters in the query, and their schemas.
    query: BTreeMap<String, Value>,
    /// An object without fields, if the operation takes no body.
    body: Value,
}

impl Rules {
    pub fn of(document: &Value) -> Rules {
        let mut operations = BTreeMap::new();
        for (path, methods) in document["paths"].as_object().into_iter().flatten() {
            for (method, operation) in methods.as_object().into_iter().flatten() {
                let Ok(method) = method.to_uppercase().parse() else { continue };
                if operation["tags"][0] != FOR_DAEMONS {
                    operations.insert((method, path.clone()), Operation::of(operation));
                }
            }
        }
        let schemas = document["components"]["schemas"].as_object().cloned().unwrap_or_default();
        Rules { operations, schemas }
    }

    /// Names the first field of a value that its schema does not have.
    fn unknown_field(&self, value: &Value, schema: &Value) -> Option<String> {
        let schema = self.resolve(schema);
        match value {
            Value::Array(items) => items.iter().find_map(|item| self.unknown_field(item, &schema["items"])),
            Value::Object(fields) => {
                let known = self.properties(schema)?;
                fields.iter().find_map(|(name, value)| match known.get(name.as_str()) {
                    Some(schema) => self.unknown_field(value, schema),
                    None if known.is_empty() => {
                        Some(format!("there is no field '{}' here: this request takes no body", short(name)))
                    }
                    None => {
                        let names: Vec<&str> = known.keys().copied().collect();
                        Some(format!("there is no field '{}' here: use {}", short(name), names.join(", ")))
                    }
                })
            }
            _ => None,
        }
    }

    fn resolve<'a>(&'a self, schema: &'a Value) -> &'a Value {
        let name = schema["$ref"].as_str().and_then(|path| path.strip_prefix("#/components/schemas/"));
        name.and_then(|name| self.schemas.get(name)).unwrap_or(schema)
    }

    /// The fields of an object; none if it may have any, or is one of several kinds.
    fn properties<'a>(&'a self, schema: &'a Value) -> Option<BTreeMap<&'a str, &'a Value>> {
        let schema = self.resolve(schema);
        if let Some(parts) = schema["allOf"].as_array() {
            let parts: Option<Vec<_>> = parts.iter().map(|part| self.properties(part)).collect();
            return parts.map(|parts| parts.into_iter().flatten().collect());
        }
        if let Some([one, other]) = schema["oneOf"].as_array().map(Vec::as_slice) {
            // An optional object.
            let (null, object) = if one["type"] == "null" { (one, other) } else { (other, one) };
            return self.properties(object).filter(|_| null["type"] == "null");
        }
        let properties = schema["properties"].as_object()?;
        Some(properties.iter().map(|(name, schema)| (name.as_str(), schema)).collect())
    }
}

impl Operation {
    fn of(operation: &Value) -> Operation {
        let parameters = operation["parameters"].as_array().into_iter().flatten();
        let in_query = parameters.filter(|parameter| parameter["in"] == "query");
        let query = in_query.filter_map(|p| Some((p["name"].as_str()?.to_string(), p["schema"].clone()))).collect();
        let body = operation["requestBody"]["content"]["application/json"].get("schema").cloned();
        Operation { query, body: body.unwrap_or_else(|| json!({ "properties": {} })) }
    }

    fn check_query(&self, query: &str) -> Result<(), Error> {
        // Clients within a project name it in every request.
        let parts = query.split('&').filter(|part| !part.is_empty() && !part.starts_with("project="));
        for (name, value) in parts.map(|part| part.split_once('=').unwrap_or((part, ""))) {
            let Some(schema) = self.query.get(name) else {
                let names: Vec<&str> = self.query.keys().map(String::as_str).collect();
                let known =
                    if names.is_empty() { "there are none".into() } else { format!("use {}", names.join(", ")) };
                return Err(invalid(format!("there is no parameter '{}' here: {known}", short(name))));
            };
            let Ok(number) = value.parse::<u64>() else { continue };
            let bound = |of: &str| schema[of].as_u64();
            let (least, most) = (bound("minimum").unwrap_or(0), bound("maximum").unwrap_or(u64::MAX));
            if !(least..=most).contains(&number) {
                return Err(invalid(format!("{name} must be between {least} and {most}, not {number}")));
            }
        }
        Ok(())
    }
}

fn invalid(detail: String) -> Error {
    Error::new(ProblemKind::Invalid, detail)
}

fn short(name: &str) -> String {
    name.chars().take(64).collect()
}

pub async fn check(State(rules): State<Arc<Rules>>, request: Request, next: Next) -> Result<Response, Error> {
    let path = request.extensions().get::<MatchedPath>().map(|path| path.as_str().to_string());
    let operation = path.and_then(|path| rules.operations.get(&(request.method().clone(), path)));
    let Some(operation) = operation else { return Ok(next.run(request).await) };
    operation.check_query(request.uri().query().unwrap_or_default())?;
    let (parts, body) = request.into_parts();
    let body = extract::read(body).await?;
    // What is no JSON is the handler's to refuse.
    let unknown =
        serde_json::from_slice(&body).ok().and_then(|value: Value| rules.unknown_field(&value, &operation.body));
    match unknown {
        Some(why) => Err(invalid(format!("invalid request body: {why}"))),
        None => Ok(next.run(Request::from_parts(parts, Body::from(body))).await),
    }
}
