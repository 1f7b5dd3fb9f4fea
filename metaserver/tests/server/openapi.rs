//! The OpenAPI documents. `LEVEE_BLESS=1` writes their copies in the manual.

use crate::common::*;
use serde_json::Value;
use std::collections::BTreeSet;

/// Indents `depth` levels, which gives each response and each field a line of its own.
fn print(value: &Value, depth: usize, indent: &str) -> String {
    let Some(fields) = value.as_object().filter(|fields| depth > 0 && !fields.is_empty()) else {
        return value.to_string();
    };
    let inner = format!("{indent} ");
    let lines = fields.iter().map(|(name, field)| format!("{inner}{name:?}: {}", print(field, depth - 1, &inner)));
    format!("{{\n{}\n{indent}}}", lines.collect::<Vec<_>>().join(",\n"))
}

#[tokio::test]
async fn the_openapi_documents_are_complete_and_in_the_manual() {
    let group = Group::start(1, &[]).await;
    let mut ids = BTreeSet::new();
    for (name, is_for_daemons) in [("openapi.json", false), ("openapi-daemons.json", true)] {
        let document: Value = group.client(0).get(&format!("/v1/{name}")).await.unwrap();
        assert_eq!(document["paths"].get("/v1/volumes/{name}/open").is_some(), is_for_daemons);
        let schemas = document["components"]["schemas"].as_object().unwrap();
        assert_eq!(schemas.contains_key("Heartbeat"), is_for_daemons);
        let text = print(&document, 5, "") + "\n";
        for reference in text.split("\"#/components/schemas/").skip(1) {
            let name = &reference[..reference.find('"').unwrap()];
            assert!(schemas.contains_key(name), "schema {name} is missing");
        }
        for operation in document["paths"].as_object().unwrap().values().flat_map(|m| m.as_object().unwrap().values()) {
            assert!(ids.insert(operation["operationId"].to_string()), "an operation id is there twice: {operation}");
            assert!(operation["responses"]["503"].is_object() && operation["tags"][0].is_string(), "{operation}");
        }
        let path = format!("{}/../docs/reference/{name}", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("LEVEE_BLESS").is_some() {
            std::fs::write(&path, &text).unwrap();
        }
        assert!(std::fs::read_to_string(&path).unwrap() == text, "{name} has changed: run this with LEVEE_BLESS=1");
    }
    let metrics = group.http.get(format!("{}/metrics", group.members[0].url)).send().await.unwrap();
    assert!(metrics.text().await.unwrap().contains("\nlevee_meta_leader 1\n"));
}
