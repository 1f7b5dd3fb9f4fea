//! The OpenAPI documents.

use crate::common::*;
use std::collections::BTreeSet;

/// Every operation of the API.
const OPERATIONS: &[&str] = &[
    "delete /v1/disks/{id}",
    "delete /v1/images/{name}",
    "delete /v1/maintenance",
    "delete /v1/projects/{name}",
    "get /v1/projects",
    "get /v1/projects/{name}",
    "patch /v1/projects/{name}",
    "post /v1/projects",
    "delete /v1/projects/{name}/key",
    "get /v1/keys",
    "get /v1/projects/{name}/key",
    "patch /v1/projects/{name}/key",
    "post /v1/projects/{name}/key",
    "post /v1/projects/{name}/key/rotate",
    "delete /v1/members/{id}",
    "delete /v1/nodes/{id}",
    "delete /v1/rebalance",
    "delete /v1/schedules/{name}",
    "delete /v1/volumes/{name}",
    "delete /v1/volumes/{name}/job",
    "delete /v1/volumes/{name}/snapshots/{snapshot}",
    "get /v1/capacity",
    "get /v1/cluster",
    "get /v1/disks",
    "get /v1/disks/{id}",
    "get /v1/events",
    "get /v1/health",
    "get /v1/history",
    "get /v1/images",
    "get /v1/images/{name}",
    "get /v1/load",
    "get /v1/maintenance",
    "get /v1/maps/{volume}",
    "get /v1/members",
    "get /v1/members/{id}",
    "get /v1/nodes",
    "get /v1/nodes/{id}",
    "get /v1/nodes/{id}/intent",
    "get /v1/placement",
    "get /v1/rebalance",
    "get /v1/recovery",
    "get /v1/repair",
    "get /v1/schedules",
    "get /v1/schedules/{name}",
    "get /v1/snapshots",
    "get /v1/volumes",
    "get /v1/volumes/{name}",
    "get /v1/volumes/{name}/parent",
    "get /v1/volumes/{name}/snapshots",
    "get /v1/volumes/{name}/snapshots/{snapshot}",
    "get /v1/volumes/{name}/versions",
    "get /v1/watch",
    "patch /v1/capacity/limits",
    "patch /v1/disks/{id}",
    "patch /v1/placement",
    "patch /v1/volumes/{name}",
    "post /v1/clones",
    "post /v1/deletions",
    "post /v1/disks/{id}/state",
    "post /v1/maintenance",
    "post /v1/members",
    "post /v1/members/{id}/lead",
    "post /v1/members/{id}/replace",
    "post /v1/meta-backup",
    "post /v1/meta-backup/record",
    "delete /v1/meta-backup/record",
    "post /v1/recovery/confirm-nodes",
    "get /v1/recovery/volumes",
    "post /v1/recovery/volumes/{volume}/adopt",
    "delete /v1/recovery/volumes/{volume}",
    "post /v1/nodes",
    "post /v1/nodes/{id}/heartbeat",
    "post /v1/nodes/{id}/rejoin",
    "post /v1/nodes/{id}/inventory",
    "post /v1/nodes/{id}/state",
    "post /v1/rebalance",
    "post /v1/rebalance/plan",
    "post /v1/schedules",
    "post /v1/schedules/{name}/backups",
    "post /v1/schedules/{name}/run",
    "post /v1/snapshots",
    "post /v1/volumes",
    "post /v1/volumes/batch",
    "post /v1/volumes/{name}/accept-loss",
    "post /v1/volumes/{name}/allocate",
    "post /v1/volumes/{name}/attach",
    "post /v1/volumes/{name}/backups",
    "post /v1/volumes/{name}/claim",
    "post /v1/volumes/{name}/detach",
    "post /v1/volumes/{name}/end-migration",
    "post /v1/volumes/{name}/migrate",
    "get /v1/volumes/{name}/snapshots/{snapshot}/rollback-check",
    "post /v1/volumes/{name}/flatten",
    "post /v1/volumes/{name}/flattened",
    "post /v1/volumes/{name}/job",
    "post /v1/volumes/{name}/moved",
    "post /v1/volumes/{name}/open",
    "post /v1/volumes/{name}/pruned",
    "post /v1/volumes/{name}/recover-epochs",
    "post /v1/volumes/{name}/replicas",
    "post /v1/volumes/{name}/resize",
    "post /v1/volumes/{name}/rollback",
    "get /v1/volumes/{name}/salvage",
    "post /v1/volumes/{name}/salvage",
    "get /v1/volumes/{name}/salvage/status",
    "post /v1/volumes/{name}/sealed",
    "post /v1/capacity/limits",
    "post /v1/placement",
    "post /v1/disks/{id}/weight",
    "post /v1/what-if",
    "post /v1/volume-types",
    "get /v1/volume-types",
    "get /v1/volume-types/{name}",
    "put /v1/volume-types/{name}",
    "put /v1/volume-types/{name}/storage",
    "delete /v1/volume-types/{name}",
    "put /v1/volume-types/{name}/storage",
    "put /v1/volume-types/{name}/cold",
    "put /v1/volumes/{name}/cold",
    "post /v1/volumes/{name}/pack",
    "post /v1/volumes/{name}/packs",
    "post /v1/volumes/{name}/resume",
    "post /v1/volumes/{name}/retype",
    "put /v1/volumes/{name}/qos",
    "get /v1/projects/{name}/qos",
    "put /v1/projects/{name}/qos",
    "get /v1/trash",
    "post /v1/trash/undelete",
    "post /v1/trash/purge",
    "get /v1/trash/policy",
    "patch /v1/trash/policy",
    "post /v1/volumes/{name}/rename",
    "patch /v1/volumes/{name}/snapshots/{snapshot}",
    "post /v1/volumes/{name}/snapshots/{snapshot}/rename",
    "get /v1/replication-groups",
    "post /v1/replication-groups",
    "get /v1/replication-groups/{name}",
    "patch /v1/replication-groups/{name}",
    "delete /v1/replication-groups/{name}",
    "post /v1/replication-groups/{name}/sync",
    "post /v1/replication-groups/{name}/demote",
    "post /v1/replication-groups/{name}/promote",
    "post /v1/replication-groups/{name}/rejoin",
    "post /v1/replication-groups/{name}/test",
    "get /v1/replicator/work",
    "post /v1/replicator/steps",
    "post /v1/replicator/certificate",
    "put /v1/volumes/{name}/initiators/{initiator}",
    "delete /v1/volumes/{name}/initiators/{initiator}",
    "delete /v1/volumes/{name}/initiators",
    "put /v1/volumes/{name}/sharing",
    "get /v1/targets/{node}",
    "put /v1/targets/{node}",
    "post /v1/volumes/{name}/target/claim",
    "post /v1/volumes/{name}/target/release",
    "put /v1/volumes/{name}/target/reservations",
    "get /v1/session",
    "get /v1/tokens",
    "post /v1/tokens",
    "get /v1/tokens/{name}",
    "delete /v1/tokens/{name}",
    "post /v1/join-tokens",
    "get /v1/audit",
    "get /v1/security",
    "post /v1/security",
    "post /v1/security/steps",
    "post /v1/security/revocations",
    "post /v1/certificates",
    "get /v1/roster",
    "get /v1/nodes/{id}/grants",
];

#[tokio::test]
async fn the_openapi_document_has_every_path() {
    let group = Group::start(1, &[]).await;
    let mut document: serde_json::Value = group.client(0).get("/v1/openapi.json").await.unwrap();
    let for_daemons: serde_json::Value = group.client(0).get("/v1/openapi-daemons.json").await.unwrap();
    assert!(document["paths"].get("/v1/volumes/{name}/open").is_none(), "what daemons ask is not for users");
    assert!(document["components"]["schemas"].get("Heartbeat").is_none());
    for document in [&document, &for_daemons] {
        let text = document.to_string();
        let schemas = document["components"]["schemas"].as_object().unwrap();
        for reference in text.split("\"#/components/schemas/").skip(1) {
            let name = &reference[..reference.find('"').unwrap()];
            assert!(schemas.contains_key(name), "schema {name} is missing");
        }
    }
    for (path, methods) in for_daemons["paths"].as_object().unwrap() {
        let known = document["paths"].as_object_mut().unwrap().entry(path).or_insert_with(|| serde_json::json!({}));
        known.as_object_mut().unwrap().extend(methods.as_object().unwrap().clone());
    }
    let operations: BTreeSet<String> = document["paths"]
        .as_object()
        .unwrap()
        .iter()
        .flat_map(|(path, methods)| methods.as_object().unwrap().keys().map(move |m| format!("{m} {path}")))
        .collect();
    assert_eq!(operations, OPERATIONS.iter().map(|s| s.to_string()).collect());
    let mut ids = BTreeSet::new();
    let all = document["paths"].as_object().unwrap().values().flat_map(|m| m.as_object().unwrap().values());
    for operation in all {
        assert!(ids.insert(operation["operationId"].as_str().unwrap()), "an operation id is there twice: {operation}");
        assert!(operation["responses"]["503"].is_object() && operation["tags"][0].is_string(), "{operation}");
    }
    let metrics = group.http.get(format!("{}/metrics", group.members[0].url)).send().await.unwrap();
    assert!(metrics.text().await.unwrap().contains("\nlevee_meta_leader 1\n"));
}
