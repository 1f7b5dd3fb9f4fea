//! The OpenAPI document: what the handlers say of themselves, completed by what holds for all of them.
//!
//! Handlers describe their own path, operation id, parameters and bodies. Added here, so that no handler has to repeat
//! it: the possible error statuses, the headers that every request may carry, and the limits of values.

use super::policy::{Policies, Policy, Rule};
use axum::body::Bytes;
use axum::http::header::CONTENT_TYPE;
use axum::routing::{MethodRouter, get};
use levee_meta_state::limits::{MAX_ALLOCATE, MAX_CHANGES, MAX_COPIES, MAX_DELETES, MAX_KEY, MAX_REASON};
use levee_proto::api::{
    DATA_FRAGMENTS, IDEMPOTENCY_HEADER, MAX_COLD_AFTER_S, MAX_FAMILY, MAX_INVENTORY, MAX_MAINTENANCE_S, MAX_NAME,
    MAX_PAGE, MAX_PURGED, MAX_REQUEST_ID, MAX_RETENTION_S, MAX_SCHEDULE_VOLUMES, MAX_SNAPSHOT_GROUP, MAX_WAIT_MS,
    MAX_WEIGHT, PARITY_FRAGMENTS, REQUEST_ID_HEADER,
};
use levee_proto::units::MAX_VOLUME_SIZE;
use serde_json::{Map, Value, json};
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};
use utoipa::openapi::OpenApi;

/// The tag of what storage daemons ask.
pub const FOR_DAEMONS: &str = "daemons";
const FULL_NAME: &str = "^([a-z][a-z0-9-]*:)?[A-Za-z0-9][A-Za-z0-9._-]*$";
const FAMILY_NAME: &str = "^([a-z][a-z0-9-]*:)?[A-Za-z0-9{][A-Za-z0-9._{}-]*$";
const NAME: &str = "^[A-Za-z0-9][A-Za-z0-9._-]*$";

/// Completes what the handlers say.
pub fn complete(document: &OpenApi, policies: &Policies) -> Value {
    // A document that cannot be told is told as an empty one: the API works without.
    let mut document = serde_json::to_value(document).unwrap_or_default();
    document["info"]["version"] = env!("CARGO_PKG_VERSION").into();
    document["servers"] = json!([{ "url": "/", "description": "Any member of the group" }]);
    document["tags"] = tags();
    if let Some(paths) = document["paths"].as_object_mut() {
        for (path, methods) in paths.iter_mut() {
            for (method, operation) in methods.as_object_mut().into_iter().flatten() {
                let policy = method.to_uppercase().parse().ok().and_then(|method| policies.get(&method, path));
                complete_operation(method, path, policy.expect("each operation was added with a policy"), operation);
            }
        }
    }
    document["components"]["parameters"] = parameters();
    let text = "From `levee token create` or an OIDC provider. `x-role` is the role that an operation needs.";
    document["components"]["securitySchemes"] =
        json!({ "token": { "type": "http", "scheme": "bearer", "description": text } });
    if let Some(schemas) = document["components"]["schemas"].as_object_mut() {
        bound_integers(schemas);
        limit(schemas);
        add_reason(schemas);
        examples(schemas);
    }
    document
}

/// Serves the part for daemons, or the one for users.
pub fn route<S: Clone + Send + Sync + 'static>(document: Arc<Value>, for_daemons: bool) -> MethodRouter<S> {
    // Axum clones a handler for each layer and each request, so the handler must not own the document.
    let body = Arc::new(LazyLock::new(move || Bytes::from(part(&document, for_daemons).to_string())));
    get(move || std::future::ready(([(CONTENT_TYPE, "application/json")], Bytes::clone(&body))))
}

fn part(document: &Value, for_daemons: bool) -> Value {
    let mut part = document.clone();
    for methods in part["paths"].as_object_mut().into_iter().flat_map(|paths| paths.values_mut()) {
        let Some(methods) = methods.as_object_mut() else { continue };
        methods.retain(|_, operation| (operation["tags"][0] == FOR_DAEMONS) == for_daemons);
    }
    if let Some(paths) = part["paths"].as_object_mut() {
        paths.retain(|_, methods| methods.as_object().is_some_and(|methods| !methods.is_empty()));
    }
    drop_unused_schemas(&mut part);
    part
}

/// Keeps the schemas that the paths refer to, directly or through other schemas.
fn drop_unused_schemas(document: &mut Value) {
    let mut unused = document["components"]["schemas"].take();
    let mut used = Map::new();
    let mut pending = vec![document["paths"].to_string()];
    while let Some(text) = pending.pop() {
        for name in text.split("#/components/schemas/").skip(1).filter_map(|rest| rest.split('"').next()) {
            if let Some(schema) = unused.as_object_mut().and_then(|unused| unused.remove(name)) {
                pending.push(schema.to_string());
                used.insert(name.into(), schema);
            }
        }
    }
    document["components"]["schemas"] = used.into();
}

fn tags() -> Value {
    let tag = |name: &str, text: &str| json!({ "name": name, "description": text });
    json!([
        tag("cluster", "Meta servers, health, capacity, load and events"),
        tag("nodes", "Storage daemons and their disks"),
        tag("volumes", "Virtual disks"),
        tag("snapshots", "Snapshots, schedules and images"),
        tag("replication", "Volumes that a second cluster follows"),
        tag("iscsi", "Initiators, shared volumes, and the requests of targets"),
        tag("repair", "Repair, rebalancing and maintenance"),
        tag("projects", "Owners of volumes, their quotas and their usage"),
        tag("security", "Tokens, certificates, encryption keys and the audit log"),
        tag(FOR_DAEMONS, "Internal requests of storage daemons"),
    ])
}

fn complete_operation(method: &str, path: &str, policy: Policy, operation: &mut Value) {
    let changes = method != "get";
    if let Some(role) = policy.caller.role() {
        operation["x-role"] = role.name().into();
        operation["security"] = json!([{ "token": [] }]);
    } else if policy.caller.is_internal() {
        operation["tags"] = json!([FOR_DAEMONS]);
    }
    let has_body = operation.get("requestBody").is_some();
    let mut answers = vec![
        ("default", "Refused"),
        ("400", "Malformed, or beyond a limit"),
        ("401", "No valid token"),
        ("403", "The role does not allow it"),
        ("429", "Rate limit exceeded"),
        ("503", "No leader; try again"),
    ];
    if path.contains('{') || has_body {
        answers.push(("404", "The resource does not exist"));
    }
    if changes {
        answers.extend([
            ("409", "The resource is in the wrong state, or its name is taken"),
            ("413", "The body is too long"),
            ("415", "The request has an Origin, and its content type is not application/json"),
            ("422", "The idempotency key was used for another request"),
            ("507", "Not enough nodes, disks or space"),
        ]);
    }
    for (status, text) in answers {
        operation["responses"][status] = problem(status, text);
    }
    for (status, answer) in operation["responses"].as_object_mut().into_iter().flatten() {
        let description = answer["description"].as_str().unwrap_or_default();
        if description.is_empty() {
            answer["description"] = done(status).into();
        }
        if status == "201" {
            let text = "Path of the new resource; of the first one, if there are several";
            answer["headers"] = json!({ "Location": { "description": text, "schema": { "type": "string" } } });
        }
    }
    complete_parameters(changes, policy.scope, operation);
}

fn complete_parameters(changes: bool, rule: Rule, operation: &mut Value) {
    if rule.is_open() {
        operation["x-project"] = true.into();
    }
    let mut headers = vec!["RequestId"];
    headers.extend(rule.takes_project().then_some("Project"));
    headers.extend(changes.then_some("IdempotencyKey"));
    let references = headers.iter().map(|name| json!({ "$ref": format!("#/components/parameters/{name}") }));
    match operation["parameters"].as_array_mut() {
        Some(own) => own.extend(references),
        None => operation["parameters"] = references.collect(),
    }
    for parameter in operation["parameters"].as_array_mut().into_iter().flatten() {
        limit_parameter(parameter);
    }
}

fn done(status: &str) -> &'static str {
    match status {
        "201" => "Created",
        "202" => "Accepted",
        _ => "Done",
    }
}

fn problem(status: &str, text: &str) -> Value {
    let content = json!({ "application/problem+json": { "schema": { "$ref": "#/components/schemas/Problem" } } });
    let mut answer = json!({ "description": text, "content": content });
    if status == "429" {
        let schema = json!({ "type": "integer", "minimum": 1 });
        answer["headers"] = json!({ "Retry-After": { "description": "Seconds to wait", "schema": schema } });
    }
    answer
}

fn parameters() -> Value {
    let header = |name: &str, text: &str, schema: Value| {
        json!({
            "name": name, "in": "header", "required": false, "description": text, "schema": schema
        })
    };
    json!({
        "Project": {
            "name": "project", "in": "query", "required": false,
            "description": "Confines the request to a project, whose names are then written without `PROJECT:`",
            "schema": { "type": "string", "pattern": "^[a-z][a-z0-9-]*$" }, "example": "default",
        },
        "RequestId": header(
            REQUEST_ID_HEADER,
            "Identifies the request in logs; generated if absent, and returned in the response",
            json!({ "type": "string", "pattern": "^[A-Za-z0-9_-]+$", "minLength": 1, "maxLength": MAX_REQUEST_ID }),
        ),
        "IdempotencyKey": header(
            IDEMPOTENCY_HEADER,
            "For a day, a repeated request with the same key, path and body gets the first response again",
            json!({ "type": "string", "pattern": "^[!-~]+$", "minLength": 1, "maxLength": MAX_KEY }),
        ),
    })
}

fn limit_parameter(parameter: &mut Value) {
    let name = parameter["name"].as_str().unwrap_or_default().to_string();
    let kind = parameter["schema"].get("type").cloned().unwrap_or_default();
    let is = |what: &str| kind == what || kind.as_array().is_some_and(|kinds| kinds.iter().any(|k| k == what));
    let limits = match name.as_str() {
        "limit" => json!({ "minimum": 1, "maximum": MAX_PAGE }),
        "wait_ms" => json!({ "minimum": 0, "maximum": MAX_WAIT_MS }),
        "id" => json!({ "minimum": 0, "maximum": u32::MAX }),
        "after" | "volume" if is("integer") => json!({ "minimum": 0, "maximum": u64::MAX }),
        "epoch" => json!({ "minimum": 0, "maximum": u32::MAX }),
        "after" => json!({ "maxLength": 2 * MAX_NAME + 1 }),
        // Of a volume, a snapshot written VOLUME@NAME, or a volume that was deleted and is needed by clones.
        "name" => json!({ "minLength": 1, "maxLength": 2 * MAX_NAME + 1, "pattern": "^[A-Za-z0-9._:@-]+$" }),
        "snapshot" => json!({ "minLength": 1, "maxLength": MAX_NAME, "pattern": NAME }),
        _ => return,
    };
    merge(&mut parameter["schema"], &limits);
    if name == "name" || name == "snapshot" {
        parameter["example"] = if name == "name" { "vm1" } else { "monday" }.into();
    }
}

fn merge(schema: &mut Value, limits: &Value) {
    let (Some(schema), Some(limits)) = (schema.as_object_mut(), limits.as_object()) else { return };
    schema.extend(limits.iter().map(|(name, value)| (name.clone(), value.clone())));
}

/// Integers end where ours do, and tuples are plain.
fn bound_integers(schemas: &mut Map<String, Value>) {
    fn walk(schema: &mut Value) {
        let is_integer = match &schema["type"] {
            Value::String(kind) => kind == "integer",
            Value::Array(kinds) => kinds.iter().any(|kind| kind == "integer"),
            _ => false,
        };
        if is_integer && schema.get("maximum").is_none() {
            let wide = schema["format"] == "int64";
            schema["maximum"] = if wide { u64::MAX.into() } else { u32::MAX.into() };
        }
        same_items(schema);
        match schema {
            Value::Object(fields) => fields.values_mut().for_each(walk),
            Value::Array(items) => items.iter_mut().for_each(walk),
            _ => {}
        }
    }
    schemas.values_mut().for_each(walk);
}

/// A tuple of things of one kind, as generators of clients know it.
fn same_items(schema: &mut Value) {
    let Some(fields) = schema.as_object_mut() else { return };
    let Some(Value::Array(items)) = fields.get("prefixItems").cloned() else { return };
    let Some(first) = items.first().filter(|first| items.iter().all(|item| item == *first)) else { return };
    fields.remove("prefixItems");
    fields.insert("items".into(), first.clone());
    fields.insert("minItems".into(), items.len().into());
    fields.insert("maxItems".into(), items.len().into());
}

/// Responses have a field that the type [`levee_proto::api::Problem`] lacks.
fn add_reason(schemas: &mut Map<String, Value>) {
    let description = "`detail` without advice for Levee's command line, for users of other systems.";
    if let Some(problem) = schemas.get_mut("Problem") {
        problem["properties"]["reason"] = json!({ "type": "string", "description": description });
    }
}

/// What is refused when it is broken, by schema and field.
fn limit(schemas: &mut Map<String, Value>) {
    let named = |pattern: &str| json!({ "minLength": 1, "maxLength": MAX_NAME, "pattern": pattern });
    let name = named(NAME);
    let size = json!({ "minimum": 4096, "maximum": MAX_VOLUME_SIZE, "multipleOf": 4096 });
    let copies = json!({ "minimum": 1, "maximum": MAX_COPIES });
    let items = |least: usize, most: usize| json!({ "minItems": least, "maxItems": most });
    let range = |allowed: RangeInclusive<u8>| json!({ "minimum": allowed.start(), "maximum": allowed.end() });
    let limits = [
        ("CreateVolume", "name", named(FULL_NAME)),
        ("CreateVolume", "size", size.clone()),
        ("CreateVolume", "copies", copies.clone()),
        ("CreateVolume", "min_copies", copies.clone()),
        ("UpdateVolume", "copies", copies.clone()),
        ("StorageSettings", "copies", copies.clone()),
        ("PackCode", "data", range(DATA_FRAGMENTS)),
        ("PackCode", "parity", range(PARITY_FRAGMENTS)),
        ("ColdPolicy", "after_s", json!({ "minimum": 1, "maximum": MAX_COLD_AFTER_S })),
        ("ResizeVolume", "size", size.clone()),
        ("CreateClones", "size", size),
        ("CreateClones", "copies", copies.clone()),
        ("CreateClones", "min_copies", copies),
        ("Family", "count", json!({ "minimum": 1, "maximum": MAX_FAMILY })),
        ("Family", "name", named(FAMILY_NAME)),
        ("SnapshotName", "volume", named(FULL_NAME)),
        ("SnapshotName", "snapshot", name.clone()),
        ("PurgeVolumes", "ids", items(1, MAX_PURGED)),
        ("TrashPolicy", "retention_seconds", json!({ "maximum": MAX_RETENTION_S })),
        ("Rollback", "snapshot", name.clone()),
        ("CreateSnapshots", "snapshots", items(1, MAX_SNAPSHOT_GROUP)),
        ("Schedule", "volumes", items(1, MAX_SCHEDULE_VOLUMES)),
        ("RegisterNode", "name", name.clone()),
        ("RegisterNode", "zone", name.clone()),
        ("RegisterNode", "rack", name.clone()),
        ("StartMaintenance", "node", name),
        ("StartMaintenance", "seconds", json!({ "minimum": 1, "maximum": MAX_MAINTENANCE_S })),
        ("StartMaintenance", "reason", json!({ "maxLength": MAX_REASON })),
        ("SetNodeState", "reason", json!({ "maxLength": MAX_REASON })),
        ("SetDiskWeight", "weight", json!({ "minimum": 0, "maximum": MAX_WEIGHT })),
        ("Heartbeat", "deleted", items(0, MAX_DELETES)),
        ("Inventory", "replicas", items(0, MAX_INVENTORY)),
        ("Inventory", "fences", items(0, MAX_INVENTORY)),
        ("AllocateChunks", "indexes", items(1, MAX_ALLOCATE)),
        ("ChangeReplicas", "changes", items(0, MAX_CHANGES)),
        ("SetDiskState", "reason", json!({ "maxLength": MAX_REASON })),
    ];
    for (schema, field, limits) in limits {
        for properties in properties_of(schemas, schema) {
            if let Some(property) = properties.get_mut(field) {
                merge(property, &limits);
            }
        }
    }
}

/// The fields of a schema, those of its parts included.
fn properties_of<'a>(schemas: &'a mut Map<String, Value>, schema: &str) -> Vec<&'a mut Map<String, Value>> {
    let Some(Value::Object(schema)) = schemas.get_mut(schema) else { return Vec::new() };
    let mut found = Vec::new();
    for (key, value) in schema {
        match (key.as_str(), value) {
            ("properties", Value::Object(properties)) => found.push(properties),
            ("allOf", Value::Array(parts)) => {
                found.extend(parts.iter_mut().filter_map(|part| part.get_mut("properties")?.as_object_mut()));
            }
            _ => {}
        }
    }
    found
}

fn examples(schemas: &mut Map<String, Value>) {
    let volume = json!({ "name": "vm1", "size": 10_737_418_240_u64, "copies": 3, "min_copies": 2 });
    let snapshot = json!({ "volume": "vm1", "snapshot": "monday" });
    let problem = json!({
        "type": "about:blank", "title": "Not found", "status": 404, "detail": "there is no volume named 'vm1'",
        "reason": "there is no volume named 'vm1'", "kind": "not-found",
    });
    let examples = [
        ("CreateVolumes", json!({ "volumes": [volume], "atomic": true })),
        ("CreateVolume", volume),
        ("MigrateVolume", json!({ "node": "node-2" })),
        ("EndMigration", json!({ "keep": "source" })),
        ("AttachVolume", json!({ "node": "node-1" })),
        ("ResumeVolume", json!({ "node": "node-2", "tenure": 7 })),
        ("ResizeVolume", json!({ "size": 21_474_836_480_u64 })),
        ("CreateSnapshots", json!({ "snapshots": [snapshot] })),
        ("CreateClones", json!({ "from": snapshot, "name": "desk-{}", "count": 100 })),
        ("DeleteVolumes", json!({ "volumes": [{ "name": "desk-{}", "count": 100 }] })),
        ("Rollback", json!({ "snapshot": "monday" })),
        ("SetColdPolicy", json!({ "policy": { "code": { "data": 4, "parity": 2 }, "after_s": 3600 } })),
        ("Schedule", json!({ "name": "nightly", "volumes": ["db-*"], "at": "0 3 * * *", "keep": { "daily": 7 } })),
        ("SetDiskState", json!({ "state": "draining", "reason": "is to be replaced" })),
        ("ChangeLimits", json!({ "over_provision": { "percent": 300 }, "warn": { "percent": 70 } })),
        ("Problem", problem),
    ];
    for (name, example) in examples {
        if let Some(schema) = schemas.get_mut(name) {
            schema["example"] = example;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_and_fields_get_their_limits() {
        let schema = json!({ "CreateVolume": { "properties": {
            "size": { "type": "integer", "format": "int64" },
            "copies": { "type": ["integer", "null"], "format": "int32" } } } });
        let mut schemas = schema.as_object().unwrap().clone();
        bound_integers(&mut schemas);
        limit(&mut schemas);
        add_reason(&mut schemas);
        let fields = &schemas["CreateVolume"]["properties"];
        assert_eq!(
            (&fields["size"]["multipleOf"], &fields["size"]["maximum"]),
            (&json!(4096), &json!(MAX_VOLUME_SIZE))
        );
        assert_eq!(fields["copies"]["maximum"], MAX_COPIES);
    }
}
