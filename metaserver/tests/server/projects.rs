//! Projects: what their tokens learn of others, and quotas while leaders die.

use crate::common::*;
use crate::security::Secured;
use levee_proto::api::*;
use serde_json::{Value, json};
use tokio::task::JoinSet;

/// Fields that move with the time, or with any change in the cluster.
const COUNTERS: [&str; 7] = ["applied", "leader", "members", "moments", "newest", "revision", "time"];

/// An operator of the project, which is created unless it is the default one.
async fn tenant(group: &Secured, project: &str) -> Client {
    if project != DEFAULT_PROJECT {
        post(&group.admin, "/v1/projects", json!({ "name": project })).await;
    }
    let token = json!({ "name": project, "role": "operator", "project": project });
    group.with_token(post(&group.admin, "/v1/tokens", token).await["token"].as_str())
}

async fn post(client: &Client, path: &str, body: Value) -> Value {
    client.post(path, &body).await.unwrap_or_else(|e| panic!("{path}: {e}"))
}

/// Status and body, once there is an answer.
async fn ask(client: &Client, method: &str, path: &str, body: &Value, key: Option<&str>) -> Option<(u16, Value)> {
    let request = client.http.request(method.to_uppercase().parse().unwrap(), format!("{}{path}", client.url));
    let request = if body.is_null() { request } else { request.json(body) };
    let answer = key.iter().fold(request, |request, key| request.header(IDEMPOTENCY_HEADER, *key)).send().await.ok()?;
    let (status, text) = (answer.status().as_u16(), answer.text().await.ok()?);
    (status != 503).then(|| (status, serde_json::from_str(&text).unwrap_or(text.into())))
}

fn volume(name: &str) -> Value {
    json!({ "name": name, "size": 4096, "copies": 1, "min_copies": 1 })
}

fn schedule(name: &str, volumes: &str) -> Value {
    json!({ "name": name, "volumes": [volumes], "at": "@monthly", "keep": { "last": 1 } })
}

/// One thing of each kind, and a volume whose gateway reports trouble.
async fn fill(group: &Secured, owner: &Client) {
    let snapshot = |volume, name| json!({ "volume": volume, "snapshot": name });
    for name in ["x", "picture", "old"] {
        assert_eq!(ask(owner, "post", "/v1/volumes", &volume(name), Some(name)).await.unwrap().1["name"], name);
    }
    owner.delete("/v1/volumes/old").await.unwrap();
    post(owner, "/v1/snapshots", json!({ "snapshots": [snapshot("x", "s")] })).await;
    let image = json!({ "format": "raw", "disk_size": 4096, "data": 0 });
    post(owner, "/v1/snapshots", json!({ "snapshots": [snapshot("picture", "image")], "image": image })).await;
    post(owner, "/v1/clones", json!({ "from": snapshot("x", "s"), "name": "clone" })).await;
    assert_eq!(post(owner, "/v1/schedules", schedule("x", "*")).await["volumes"], json!(["*"]));
    assert_eq!(owner.names(1).await, ["clone", "x"]);

    let attached = post(owner, "/v1/volumes/clone/attach", json!({})).await;
    let (id, attachment, node) = (&attached["id"], &attached["attachment"]["attachment"], group.node("n1"));
    let name = Scope(owner.get::<Session>("/v1/session").await.unwrap().project.as_deref()).full_name("clone");
    let open = json!({ "node": 1, "incarnation": heartbeat(11).incarnation, "attachment": attachment });
    let path = format!("/v1/volumes/{name}/open?volume={id}&attachment={attachment}");
    let opened: OpenedVolume = node.post(&path, &open).await.unwrap();
    let volumes = vec![VolumeReport { full: true, ..well(opened.id, opened.epoch) }];
    node.beat(levee_proto::NodeId(1), &Heartbeat { volumes, ..heartbeat(11) }).await.unwrap();
    assert_eq!(owner.get::<ClusterLoad>("/v1/load").await.unwrap().volumes[0].volume, "clone");
    assert!(!owner.get::<Health>("/v1/health").await.unwrap().healthy);
}

/// A body that aims at `name`. Those that would create something of the caller's own aim at project `victim`.
fn body_of(operation: &str, name: &str) -> Option<Value> {
    let snapshot = json!({ "volume": name, "snapshot": "s" });
    Some(match operation {
        "create_volume" => volume("victim:x"),
        "create_volumes" => json!({ "volumes": [["victim:x", 4096, 1, 1]] }),
        "create_schedule" => schedule("mine", "victim:*"),
        "create_clones" => json!({ "from": snapshot, "name": "mine" }),
        "create_snapshots" => json!({ "snapshots": [snapshot] }),
        "delete_volumes" => json!({ "volumes": [{ "name": name }] }),
        "rename_volume" | "rename_snapshot" => json!({ "name": "mine" }),
        "undelete_volume" => json!({ "id": 3, "name": name }),
        "purge_volumes" => json!({ "ids": [3] }),
        "update_volume" | "update_snapshot" => json!({ "labels": { "a": "b" } }),
        "retype_volume" => json!({ "volume_type": "gold" }),
        "set_volume_cold_policy" => json!({ "policy": null }),
        "attach_volume" | "allow_initiator" => json!({}),
        "set_volume_sharing" => json!({ "shared": true }),
        "resume_volume" => json!({ "node": "n1", "tenure": 1 }),
        "migrate_volume" => json!({ "node": "n1" }),
        "end_migration" => json!({ "keep": "target" }),
        "resize_volume" => json!({ "size": 8192 }),
        "roll_back_volume" => json!({ "snapshot": "s" }),
        "begin_job" => json!({ "id": uuid::Uuid::nil(), "kind": "export", "by": "me" }),
        "check_bulk_write" => json!({ "bytes": 4096, "copies": 1, "content": name }),
        "request_space" => json!({ "bytes": 4096 }),
        "record_backup" => json!({ "snapshot": "s", "uuid": uuid::Uuid::nil() }),
        "report_backups" => json!({ "run_at": "2020-01-01T00:00:00Z", "complete": true }),
        _ => return None,
    })
}

/// Method, path and body of requests to every route, with names and ids of others; and whether the route is open.
fn probes(document: &Value) -> Vec<(String, String, Value, bool)> {
    let mut all = Vec::new();
    for name in ["x", "picture", "old", "victim", "victim:x", "victim%3Ax@s", "default:x", "default:victim:x", "3"] {
        for (route, methods) in document["paths"].as_object().unwrap() {
            for (method, operation) in methods.as_object().unwrap() {
                let (id, is_open) = (operation["operationId"].as_str().unwrap(), operation["x-project"] == true);
                let body = body_of(id, name);
                let needs_body = is_open && operation["requestBody"].is_object() && operation["x-role"] != "admin";
                assert!(body.is_some() || !needs_body, "{id} is open to projects: give it a body to try");
                let takes_project = operation["parameters"].to_string().contains("parameters/Project");
                assert!(takes_project || !route.starts_with("/v1/volumes"), "{id} would ignore --project");
                let query = match id {
                    "end_job" => format!("?id={}", uuid::Uuid::nil()),
                    "watch_changes" => "?after={revision}".into(),
                    _ => String::new(),
                };
                let path = route.replace("{name}", name).replace("{snapshot}", "s").replace("{id}", "1") + &query;
                let path = path.replace("{initiator}", "iqn.2026-01.test:a");
                if is_open || name == "x" {
                    all.push((method.clone(), path, body.unwrap_or_default(), is_open));
                }
            }
        }
        for query in [
            "volumes?after=",
            "volumes?project=",
            "images?after=",
            "snapshots?volume=",
            "trash?volume=",
            "projects?after=",
        ] {
            all.push(("get".into(), format!("/v1/{query}{name}"), Value::Null, true));
        }
    }
    for path in ["v1/status", "v1/io", "v1/replicas", "metrics", "v1/volumes/victim:x/latency"] {
        all.push(("get".into(), format!("/v1/nodes/1/daemon/{path}"), Value::Null, false));
    }

    all.sort_by_key(|probe| format!("{probe:?}"));
    all.dedup();
    all
}

fn without_counters(json: &mut Value) {
    match json {
        Value::Object(fields) => {
            fields.retain(|name, _| !COUNTERS.contains(&name.as_str()));
            fields.values_mut().for_each(without_counters);
        }
        Value::Array(items) => items.iter_mut().for_each(without_counters),
        _ => {}
    }
}

/// Every answer is the same whether the other projects and their things exist or not.
#[tokio::test]
async fn a_token_learns_nothing_of_other_projects() {
    for (own, others) in [("spy", ["victim", "default"]), ("default", ["victim", "a"])] {
        let group = Secured::start().await;
        group.node("n1").register(1, 11).await;
        let spy = tenant(&group, own).await;
        let probes = probes(&spy.get("/v1/openapi.json").await.unwrap());
        let revision = async || spy.get::<Changes>("/v1/watch").await.unwrap().revision.to_string();
        let answers = async |since: String| {
            let mut all = Vec::new();
            for (method, path, body, is_open) in &probes {
                let url = path.replace("{revision}", &since);
                let (status, mut answer) = patiently(path, async || ask(&spy, method, &url, body, None).await).await;
                assert!(*is_open || status == 403, "{method} {path}: {status}");
                without_counters(&mut answer);
                all.push(format!("{method} {path} {body}: {status} {answer}"));
            }
            all
        };
        let (before, since) = (answers(revision().await).await, revision().await);
        for other in others {
            fill(&group, &tenant(&group, other).await).await;
        }
        before.iter().zip(answers(since).await).for_each(|(before, after)| assert_eq!(*before, after));
        println!("{} requests of project {own} were answered alike", probes.len());
        let metrics = patiently("the leader's metrics", async || {
            let ClusterInfo { leader, members, .. } = spy.get("/v1/cluster").await.ok()?;
            let url = levee_client::with_tls(&members.iter().find(|member| Some(member.id) == leader)?.url);
            let text = spy.http.get(format!("{url}/metrics")).send().await.ok()?.text().await.ok()?;
            (!text.is_empty()).then_some(text)
        });
        let label = format!("{{project=\"{own}\"");
        metrics.await.lines().for_each(|line| assert!(line.starts_with('#') || line.contains(&label), "{line}"));

        assert_eq!(ask(&spy, "post", "/v1/volumes", &volume("y"), Some("x")).await.unwrap().0, 201, "others' key");
        group
            .admin
            .patch::<Value>("/v1/capacity/limits", &json!({ "over_provision": { "percent": 1 } }))
            .await
            .unwrap();
        let refusal = spy.post::<Value>("/v1/volumes/y/resize", &json!({ "size": 1_u64 << 40 })).await.unwrap_err();
        assert!(refusal.kind == ProblemKind::NoSpace && !refusal.detail.contains(char::is_numeric), "{refusal}");
    }
}

/// Each round sends 64 requests at once and kills the leader under them. The quota grows by ten in each, so that every
/// change of leader meets requests that compete for the last places.
#[tokio::test]
async fn a_quota_holds_while_the_leader_is_killed_ten_times() {
    let mut group = Group::start(3, &PATIENT).await;
    let clients = [0, 1, 2].map(|i| group.client(i));
    clients[0].register(1, 11).await;
    post(&clients[0], "/v1/projects", json!({ "name": "p" })).await;
    let mut created = Vec::new();
    for round in 1..=10 {
        let quota = json!({ "quotas": { "volumes": 10 * round } });
        patiently("the quota", async || clients[0].patch::<Value>("/v1/projects/p", &quota).await.ok()).await;
        let leader = patiently("a leader", async || clients[0].get::<Members>("/v1/members").await.ok()).await.leader;
        let mut requests: JoinSet<_> =
            (0..64).map(|n| insist(clients[n % 3].clone(), format!("v{round}-{n}"))).collect();
        created.extend(requests.join_next().await.unwrap().unwrap());
        group.members[leader as usize - 1].kill();
        let other = &clients[leader as usize % 3];
        let has_successor =
            async || other.get::<ClusterInfo>("/v1/cluster").await.ok()?.leader.filter(|id| *id != leader);
        patiently("an election", has_successor).await;
        group.members[leader as usize - 1].start();
        created.extend(requests.join_all().await.into_iter().flatten());
        assert_eq!(created.len(), 10 * round);
    }
    created.sort();
    let listed: Page<VolumeInfo> =
        patiently("the list", async || clients[0].get("/v1/volumes?project=p&limit=1000").await.ok()).await;
    assert_eq!(listed.items.into_iter().map(|volume| volume.name).collect::<Vec<_>>(), created);
}

/// Repeats a request for a volume until it is answered. The name, if the volume was created.
async fn insist(client: Client, name: String) -> Option<String> {
    loop {
        match ask(&client, "post", "/v1/volumes?project=p", &volume(&name), Some(&name)).await {
            Some((201, _)) => return Some(name),
            Some((_, refusal)) if refusal["kind"] == "over-quota" => return None,
            Some(other) => panic!("{other:?}"),
            None => tokio::time::sleep(std::time::Duration::from_millis(50)).await,
        }
    }
}
