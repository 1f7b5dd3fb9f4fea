//! Key providers, rotation, and what a gateway gets when it opens an encrypted volume.

use crate::common::*;
use axum::http::HeaderMap;
use axum::{Json, Router, routing::post};
use levee_proto::api::*;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use uuid::Uuid;

const KEY: &str = "/v1/projects/default/key";

/// Stands in for Vault's transit engine; returns its URL.
async fn fake_vault() -> String {
    let route = |from: &'static str, to: &'static str| {
        post(move |headers: HeaderMap, Json(body): Json<Value>| async move {
            assert_eq!(headers["authorization"], "Bearer hvs.test");
            Json(json!({ "data": { to: body[from].as_str().unwrap().chars().rev().collect::<String>() } }))
        })
    };
    let router = Router::new()
        .route("/v1/transit/encrypt/{key}", route("plaintext", "ciphertext"))
        .route("/v1/transit/decrypt/{key}", route("ciphertext", "plaintext"));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/v1/transit", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, router).await });
    url
}

/// A group with several providers, and the attached encrypted volume `v`.
async fn start(size: usize, dir: &Path) -> Group {
    let file = |name: &str, text: &str| {
        std::fs::write(dir.join(name), text).unwrap();
        std::fs::set_permissions(dir.join(name), PermissionsExt::from_mode(0o700)).unwrap();
        dir.join(name).display().to_string()
    };
    let command = |name, line| format!("--key-provider={name}=command:{}", file(name, &format!("#!/bin/sh\n{line}\n")));
    let options = [
        "--down-after=3600".into(),
        format!("--key-provider=file=file:{}", file("master", &"a".repeat(64))),
        format!("--key-provider=vault=vault:{}", fake_vault().await),
        format!("--vault-token-file={}", file("token", "hvs.test\n")),
        command("program", "tr 0-9a-fA-P A-P0-9a-f"),
        command("lying", "printf %064d 1"),
        command("idle", "cat"),
        command("endless", "exec yes"),
        command("failing", "exit 3"),
    ];
    let group = Group::start(size, &options.each_ref().map(String::as_str)).await;
    let c = group.client(0);
    c.register(1, 11).await;
    let volume = json!({"name": "v", "size": 4096, "copies": 1, "min_copies": 1, "options": {"encrypt": true}});
    c.post::<VolumeInfo>("/v1/volumes", &volume).await.unwrap();
    c.attach("v", Some("n1")).await.unwrap();
    group
}

async fn open(c: &Client) -> OpenedEncryption {
    let answer: Value = patiently("an open", async || {
        let at = c.get::<VolumeInfo>("/v1/volumes/v").await.ok()?.attachment?;
        let request = json!({"node": at.node, "incarnation": Uuid::from_u128(11), "attachment": at.attachment});
        c.post("/v1/volumes/v/open", &request).await.ok()
    })
    .await;
    assert!(serde_json::from_value::<OpenedVolume>(answer.clone()).is_err(), "an older daemon would serve it");
    serde_json::from_value(answer["encrypted"]["encryption"].clone()).unwrap()
}

#[tokio::test]
async fn a_volume_keeps_its_key_through_all_providers_and_no_file_has_it() {
    let dir = tempfile::tempdir().unwrap();
    let group = start(1, dir.path()).await;
    let c = group.client(0);
    let (first, rival) = tokio::join!(open(&c), open(&c));
    assert!(first.has_keys() && first == rival);
    let rotate = async |provider| c.post::<KeyInfo>(&format!("{KEY}/rotate"), &json!({"provider": provider})).await;
    for (provider, why) in [
        ("lying", "a wrong key"),
        ("idle", "without wrapping"),
        ("endless", "at most"),
        ("failing", "status: 3"),
        ("x=command:/bin/true", "no key provider"),
    ] {
        let problem = rotate(provider).await.unwrap_err();
        assert!(problem.detail.contains(why), "{problem:?}");
    }
    for provider in ["vault", "program", "file"] {
        assert_eq!(rotate(provider).await.unwrap().provider, provider);
        patiently("a rotation", async || c.get::<KeyInfo>(KEY).await.ok().filter(|key| !key.rotating)).await;
        assert_eq!(open(&c).await, first);
    }
    let (member, key) = (&group.members[0], first.keys[0].data);
    let files = member.dir.read_dir().unwrap().filter_map(|entry| std::fs::read(entry.ok()?.path()).ok());
    let stored = files.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).collect::<String>() + &member.log();
    assert!(stored.contains("change-key"), "the search does not see the log");
    assert!(!stored.contains(&json!(key).to_string()) && !stored.contains(&key.map(|b| format!("{b:02x}")).concat()));
}

#[tokio::test]
async fn only_a_restart_of_the_meta_servers_needs_the_provider() {
    let dir = tempfile::tempdir().unwrap();
    let mut group = start(3, dir.path()).await;
    let (first, mut leader) = (open(&group.client(0)).await, 0);
    for (i, member) in group.members.iter().enumerate() {
        let metrics = patiently("every member's key", async || {
            let text = group.http.get(format!("{}/metrics", member.url)).send().await.ok()?.text().await.ok();
            text.filter(|text| text.contains("levee_meta_keys_loaded 1"))
        });
        leader = if metrics.await.contains("levee_meta_leader 1") { i } else { leader };
    }
    std::fs::write(dir.path().join("master"), "b".repeat(64)).unwrap();
    group.members[leader].kill();
    let c = group.client((leader + 1) % 3);
    assert_eq!(open(&c).await, first);

    group.members.iter_mut().for_each(Member::kill);
    group.members.iter_mut().for_each(Member::start);
    let refused = open(&c).await;
    assert!(refused.keys.is_empty() && refused.problem.is_some());
    let says_why = |health: &Value| health.to_string().contains("another master key");
    patiently("a condition", async || c.get("/v1/health").await.ok().filter(says_why)).await;
    std::fs::write(dir.path().join("master"), "a".repeat(64)).unwrap();
    patiently("the provider's return", async || (open(&c).await == first).then_some(())).await;
}
