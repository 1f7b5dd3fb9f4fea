//! The facts in OpenAPI documents.
//!
//! What a schema promises depends on its direction: a field of a response must not become optional, and one of a
//! request must not become required. So a schema has facts for each direction in which it is used.

use crate::compare::Facts;
use serde_json::Value;
use std::collections::BTreeSet;

/// Below `/v1/`.
pub const DOCUMENTS: [&str; 2] = ["openapi.json", "openapi-daemons.json"];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Direction {
    Request,
    Response,
}

struct Reader<'a> {
    document: &'a Value,
    facts: &'a mut Facts,
    visited: BTreeSet<(Direction, &'a str)>,
}

pub fn facts(documents: &[Value]) -> Facts {
    let mut facts = Facts::new();
    for document in documents {
        let mut reader = Reader { document, facts: &mut facts, visited: BTreeSet::new() };
        for (path, methods) in fields(&document["paths"]) {
            for (method, operation) in fields(methods) {
                reader.operation(&format!("{} {path}", method.to_uppercase()), operation);
            }
        }
    }
    facts
}

fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// The items of a list, or the value itself.
fn items(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(items) => items,
        one => std::slice::from_ref(one),
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn is_nullable(schema: &Value) -> bool {
    items(&schema["type"]).iter().any(|kind| kind == "null") || items(&schema["oneOf"]).iter().any(is_nullable)
}

/// The tag and the content of an alternative like `{"tag": content}`. Only a caller that chooses it needs the tag.
fn variant<'a>(schema: &Value, part: &'a Value) -> Option<(&'a String, &'a Value)> {
    let is_alternative = !is_nullable(schema) && items(&schema["oneOf"]).contains(part);
    let [(name, content)] = fields(&part["properties"]).collect::<Vec<_>>()[..] else { return None };
    (is_alternative && items(&part["required"]) == [name.as_str()]).then_some((name, content))
}

/// The tag of an alternative like `{"kind": "tag", ...}`, whose other fields only its callers need.
fn inner_tag<'a>(schema: &Value, part: &'a Value) -> Option<&'a str> {
    let [tag] = items(&part["properties"]["kind"]["enum"]) else { return None };
    tag.as_str().filter(|_| items(&schema["oneOf"]).contains(part))
}

impl<'a> Reader<'a> {
    fn add(&mut self, subject: &str, property: &str) {
        self.facts.insert(format!("{subject} | {property}"));
    }

    fn resolve(&self, value: &'a Value) -> &'a Value {
        let Some(pointer) = value["$ref"].as_str().and_then(|path| path.strip_prefix('#')) else { return value };
        self.document.pointer(pointer).unwrap_or_else(|| panic!("the document lacks {pointer}"))
    }

    fn operation(&mut self, subject: &str, operation: &'a Value) {
        self.add(subject, "exists");
        self.add(subject, &format!("id {}", text(&operation["operationId"])));
        if let Some(role) = operation["x-role"].as_str() {
            let allowed = ["viewer", "operator", "admin"].into_iter().skip_while(|lower| *lower != role);
            allowed.for_each(|role| self.add(subject, &format!("is allowed to the role {role}")));
        }
        if operation["x-project"] == true {
            self.add(subject, "is allowed to projects");
        }
        for parameter in items(&operation["parameters"]) {
            let parameter = self.resolve(parameter);
            let name = format!("{} {}", text(&parameter["in"]), text(&parameter["name"]));
            if parameter["required"] == true {
                self.add(subject, &format!("requires {name}"));
            }
            self.schema(&format!("{subject} {name}"), &parameter["schema"], Direction::Request);
        }
        for (kind, body) in fields(&operation["requestBody"]["content"]) {
            self.add(subject, "takes a body");
            self.schema(&format!("{subject} body {kind}"), &body["schema"], Direction::Request);
        }
        if operation["requestBody"]["required"] == true {
            self.add(subject, "requires a body");
        }
        for (status, response) in fields(&operation["responses"]) {
            self.add(subject, &format!("status {status}"));
            for (name, _) in fields(&response["headers"]) {
                self.add(subject, &format!("status {status} has the header {name}"));
            }
            for (kind, body) in fields(&response["content"]) {
                self.schema(&format!("{subject} {status} {kind}"), &body["schema"], Direction::Response);
            }
        }
    }

    fn schema(&mut self, subject: &str, schema: &'a Value, direction: Direction) {
        self.add(subject, "exists");
        if let Some((_, name)) = text(&schema["$ref"]).rsplit_once('/') {
            self.add(subject, &format!("is {name}"));
            if self.visited.insert((direction, name)) {
                let usage = if direction == Direction::Request { "request" } else { "response" };
                self.schema(&format!("{usage} {name}"), self.resolve(schema), direction);
            }
        }
        for kind in items(&schema["type"]).iter().filter(|kind| direction == Direction::Request || *kind != "null") {
            self.add(subject, &format!("is {}", text(kind)));
        }
        items(&schema["enum"]).iter().for_each(|value| self.add(subject, &format!("may be {value}")));
        for part in ["allOf", "oneOf", "anyOf"].iter().flat_map(|key| items(&schema[key])) {
            match variant(schema, part).filter(|_| direction == Direction::Request) {
                Some((name, content)) => self.schema(&format!("{subject}.{name}"), content, direction),
                None => match inner_tag(schema, part).filter(|_| direction == Direction::Request) {
                    Some(tag) => self.schema(&format!("{subject}.{tag}"), part, direction),
                    None => self.schema(subject, part, direction),
                },
            }
        }
        for (key, suffix) in [("items", "[]"), ("prefixItems", "[]"), ("additionalProperties", "{}")] {
            for item in items(&schema[key]).iter().filter(|item| item.is_object()) {
                self.schema(&format!("{subject}{suffix}"), item, direction);
            }
        }
        for (name, property) in fields(&schema["properties"]) {
            self.schema(&format!("{subject}.{name}"), property, direction);
        }
        for name in items(&schema["required"]).iter().map(text) {
            match direction {
                Direction::Request => self.add(subject, &format!("requires {name}")),
                Direction::Response if is_nullable(&schema["properties"][name]) => {}
                Direction::Response => self.add(subject, &format!("always has {name}")),
            }
        }
    }
}

#[test]
fn a_new_variant_requires_nothing_but_a_new_field_of_a_variant_does() {
    use serde_json::json;
    let variant = |tag: &str, field: &str| {
        let content = json!({ "properties": { field: {} }, "required": [field] });
        json!({ "properties": { tag: content }, "required": [tag] })
    };
    let of = |variants: &[Value]| {
        let content = json!({ "json": { "schema": { "oneOf": variants } } });
        facts(&[json!({ "paths": { "/a": { "post": { "requestBody": { "content": content } } } } })])
    };
    let release = of(&[variant("old", "x")]);
    let complaints = |today: &[Value]| crate::compare::complaints("api", &release, &of(today), "").join("\n");
    assert_eq!(complaints(&[variant("old", "x"), variant("new", "y")]), "");
    assert!(complaints(&[variant("old", "y")]).contains("json.old | requires y"));
    assert!(complaints(&[variant("new", "y")]).contains("json.old | exists"));
    let inner = |tag: &str, field: &str| {
        let properties = json!({ "kind": { "enum": [tag] }, field: {} });
        json!({ "properties": properties, "required": ["kind", field] })
    };
    let release = of(&[inner("old", "x")]);
    let complaints = |today: &[Value]| crate::compare::complaints("api", &release, &of(today), "").join("\n");
    assert_eq!(complaints(&[inner("old", "x"), inner("new", "y")]), "");
    assert!(complaints(&[inner("old", "y"), inner("new", "x")]).contains("json.old | requires y"));
}
