//! What holds throughout the API: the shape of lists, times, `Location`, and errors that name their field.

use crate::common::*;
use serde_json::{Value, json};

#[tokio::test]
async fn lists_have_items_and_times_are_text() {
    let (_group, c, _) = one_node().await;
    let window: Value = c.post("/v1/maintenance", &json!({"seconds": 600})).await.unwrap();
    assert!(window["items"][0]["until"].as_str().is_some_and(|time| time.ends_with('Z')), "{window}");
    for list in ["volumes", "snapshots", "schedules", "nodes", "disks", "members", "events", "maintenance"] {
        let page: Value = c.get(&format!("/v1/{list}")).await.unwrap();
        assert!(page["items"].is_array(), "{list}: {page}");
    }
}

#[tokio::test]
async fn every_member_says_where_a_new_resource_is() {
    let group = Group::start(3, &PATIENT).await;
    group.client(0).register(1, 11).await;
    for (i, member) in group.members.iter().enumerate() {
        let name = format!("v{i}");
        let snapshot = json!({"volume": name, "snapshot": "s"});
        for (list, body) in [
            ("volumes", json!({"name": name, "size": 4096, "copies": 1, "min_copies": 1})),
            ("snapshots", json!({"snapshots": [snapshot]})),
            ("clones", json!({"from": snapshot, "name": format!("c{i}")})),
            ("schedules", json!({"name": name, "volumes": ["none"], "at": "@monthly", "keep": {"last": 1}})),
        ] {
            let response = patiently("a leader", async || {
                let request = group.http.post(format!("{}/v1/{list}", member.url)).json(&body);
                let sent = request.header("idempotency-key", format!("{list}-{i}")).send().await;
                sent.ok().filter(|response| response.status() != 503)
            })
            .await;
            assert_eq!(response.status(), 201, "{list}");
            let location = response.headers()["location"].to_str().unwrap();
            patiently(location, async || group.client(i).get::<Value>(location).await.ok()).await;
        }
    }
}

#[tokio::test]
async fn a_wrong_field_is_named() {
    let group = Group::start(1, &PATIENT).await;
    let from = json!({"volume": "v", "snapshot": "s"});
    for (method, path, body, field) in [
        ("POST", "volumes", json!({"name": "v", "size": -1}), "size"),
        ("POST", "volumes", json!({"name": "v", "size": "10G"}), "size"),
        ("POST", "volumes", json!({"name": "v", "size": 4096, "copies": 300}), "copies"),
        ("POST", "volumes", json!({"name": "v", "size": 4096, "min_copies": 4}), "min_copies"),
        ("POST", "volumes/v/detach", json!({"force": true}), "force"),
        ("POST", "clones", json!({"from": from, "name": "c", "count": 0}), "count"),
        ("POST", "snapshots", json!({"snapshots": [from], "image": {"fromat": "raw"}}), "fromat"),
        ("POST", "rebalance/plan", json!({"tolerance_percent": 0}), "tolerance_percent"),
        ("POST", "maintenance", json!({"seconds": 0}), "seconds"),
        ("PATCH", "placement", json!({"reserve_percent": 51}), "reserve_percent"),
        ("PATCH", "placement", json!({"scatter_width": 2}), "scatter_width"),
        ("PATCH", "disks/1", json!({"weight": 1001}), "weight"),
    ] {
        let request = group.http.request(method.parse().unwrap(), format!("{}/v1/{path}", group.members[0].url));
        let problem: Value = request.json(&body).send().await.unwrap().json().await.unwrap();
        assert!(problem["status"] == 400 && problem["detail"].as_str().unwrap().contains(field), "{body}: {problem}");
    }
}

#[tokio::test]
async fn a_patch_changes_only_the_labels_that_it_names() {
    let (_group, c, _) = one_node().await;
    c.create("v", 1).await.unwrap();
    let patch = async |labels: Value| c.patch::<Value>("/v1/volumes/v", &json!({"labels": labels})).await;
    patch(json!({"a": "1", "b": "2", "c": "3"})).await.unwrap();
    patch(json!({"a": null, "b": "4"})).await.unwrap();
    let too_many = (0..15).map(|i| (format!("k{i}"), "v")).collect();
    for wrong in [too_many, json!({"a b": "1"}), json!({"a": "1, b=2"})] {
        assert_eq!(patch(wrong).await.unwrap_err().status, 400);
    }
    assert_eq!(json!(c.volume("v").await.labels), json!({"b": "4", "c": "3"}));
}

#[tokio::test]
async fn lists_are_filtered_by_labels() {
    let (_group, c, _) = one_node().await;
    for (name, labels) in [("a", json!({"team": "db", "x": "1"})), ("b", json!({"team": "web"})), ("c", json!({}))] {
        let volume = json!({"name": name, "size": 4096, "copies": 1, "min_copies": 1, "options": {"labels": labels}});
        c.post::<Value>("/v1/volumes", &volume).await.unwrap();
        c.delete(&format!("/v1/volumes/{name}")).await.unwrap();
        c.post::<Value>("/v1/volumes", &volume).await.unwrap();
        let snapshots = json!({"snapshots": [{"volume": name, "snapshot": name}], "labels": labels});
        c.post::<Value>("/v1/snapshots", &snapshots).await.unwrap();
    }
    for list in ["volumes", "snapshots", "trash"] {
        for (label, expected) in [("team", "ab"), ("team=web", "b"), ("team,x=1", "a"), ("team=web,x", "")] {
            let (mut names, mut after) = (String::new(), Some(String::new()));
            while let Some(next) = after {
                let page: Value = c.get(&format!("/v1/{list}?label={label}&limit=1&after={next}")).await.unwrap();
                names.extend(page["items"][0]["name"].as_str());
                after = page["next"].as_str().map(String::from);
            }
            assert_eq!(names, expected, "{list} with {label}");
        }
    }
}

#[tokio::test]
async fn only_browsers_need_the_json_content_type() {
    let group = Group::start(1, &PATIENT).await;
    let url = &group.members[0].url;
    for (origin, expected) in [(None, 200), (Some(url.as_str()), 415), (Some("https://other.example"), 403)] {
        let request = group.http.patch(format!("{url}/v1/placement")).body("{}");
        let request = origin.iter().fold(request, |request, origin| request.header("origin", *origin));
        let response = request.header("content-type", "application/x-www-form-urlencoded").send().await.unwrap();
        assert_eq!(response.status(), expected, "{origin:?}");
    }
}
