//! The routes, fields and requests of release 0.1.0.

use crate::common::*;
use crate::security::Secured;
use levee_proto::api::*;
use serde_json::{Value, json};

async fn as_script(client: &Client, path: &str) -> Value {
    let request = client.http.get(format!("{}{path}", client.url)).header("user-agent", "curl/8");
    request.send().await.unwrap().error_for_status().unwrap().json().await.unwrap()
}

async fn token(group: &Secured, name: &str, role: Role, project: Option<&str>) -> Client {
    let request = CreateToken { name: name.into(), role, project: project.map(String::from), seconds: None };
    let made: CreatedToken = group.admin.post("/v1/tokens", &request).await.unwrap();
    group.with_token(Some(&made.token.0))
}

#[tokio::test]
async fn old_routes_are_guarded_like_their_successors() {
    let group = Secured::start().await;
    group.node("n1").register(1, 11).await;
    group.admin.post::<Value>("/v1/projects", &json!({"name": "acme"})).await.unwrap();
    let callers = [
        (group.with_token(None), [401, 401, 401]),
        (token(&group, "v", Role::Viewer, None).await, [403, 403, 403]),
        (token(&group, "p", Role::Operator, Some("acme")).await, [403, 403, 403]),
        (token(&group, "o", Role::Operator, None).await, [403, 403, 200]),
    ];
    let routes = [
        ("/v1/capacity/limits", "/v1/capacity/limits", json!({"warn": {"percent": 60}})),
        ("/v1/placement", "/v1/placement", json!({"reserve_percent": 7})),
        ("/v1/disks/1/weight", "/v1/disks/1", json!({"weight": 50})),
    ];
    for (at, (old, new, body)) in routes.iter().enumerate() {
        for (client, expected) in &callers {
            let status = |outcome: Result<Value, Problem>| outcome.map_or_else(|problem| problem.status, |_| 200);
            assert_eq!(
                [status(client.post(old, body).await), status(client.patch(new, body).await)],
                [expected[at]; 2]
            );
        }
        let typo = group.admin.post::<Value>(old, &json!({"wieght": 1})).await.unwrap_err();
        assert!(typo.status == 400 && typo.detail.contains("wieght"), "{typo:?}");
        let keyed = async |body: String| {
            let request = group.admin.http.post(format!("{}{old}", group.admin.url)).body(body);
            request.header("idempotency-key", *old).send().await.unwrap().status().as_u16()
        };
        let statuses = [keyed(body.to_string()).await, keyed(body.to_string()).await, keyed("{}".into()).await];
        assert_eq!(statuses, [200, 200, 422], "{old}");
        let records = group.admin.get::<Page<AuditRecord>>("/v1/audit?limit=1000").await.unwrap().items;
        for (who, result) in [("token/v", AuditResult::Denied), ("token/admin", AuditResult::Done)] {
            let is_it = |r: &AuditedRequest| (&*r.who, &*r.method, &*r.path) == (who, "POST", *old);
            assert!(records.iter().any(|record| is_it(&record.request) && record.result == result), "{who} {old}");
        }
    }
    assert_eq!(group.admin.get::<Value>("/v1/placement").await.unwrap()["reserve_percent"], 7);
}

#[tokio::test]
async fn scripts_get_old_fields_and_own_programs_can_still_parse() {
    let group = Group::start(3, &PATIENT).await;
    let c = group.client(0);
    c.register(1, 11).await;
    c.create("v", 1).await.unwrap();
    let snapshots = json!({"snapshots": [{"volume": "v", "snapshot": "s"}], "labels": {"created_at": "x"}});
    c.post::<CreatedSnapshots>("/v1/snapshots", &snapshots).await.unwrap();
    c.post::<RebalanceStatus>("/v1/rebalance", &json!({})).await.unwrap();
    c.post::<MaintenanceInfo>("/v1/maintenance", &json!({"seconds": 600})).await.unwrap();
    // The leader, and members that forward to it.
    for c in (0..3).map(|i| group.client(i)) {
        let snapshot = c.get::<Page<SnapshotInfo>>("/v1/snapshots").await.unwrap().items.remove(0);
        let old = &as_script(&c, "/v1/snapshots?project=default").await["items"][0];
        assert_eq!((&old["created_ms"], &old["labels"]), (&json!(snapshot.created_ms), &json!({"created_at": "x"})));
        let event = c.get::<EventPage>("/v1/events").await.unwrap().events.remove(0);
        let old = as_script(&c, "/v1/events").await;
        assert_eq!((&old["events"][0]["at_ms"], &old["events"]), (&json!(event.at_ms), &old["items"]));
        let window = c.get::<MaintenanceInfo>("/v1/maintenance").await.unwrap().windows.remove(0);
        let old = &as_script(&c, "/v1/maintenance").await["windows"][0];
        assert_eq!(json!([old["since_ms"], old["until_ms"]]), json!([window.since_ms, window.until_ms]));
        let rebalance: RebalanceStatus = c.get("/v1/rebalance").await.unwrap();
        assert_eq!(as_script(&c, "/v1/rebalance").await.get("started_ms"), Some(&json!(rebalance.started_ms)));
        assert_eq!(c.get::<Members>("/v1/members").await.unwrap().members.len(), 3);
        assert_eq!(as_script(&c, "/v1/members").await["members"][2]["id"], 3);
    }
    let document: Value = c.get("/v1/openapi.json").await.unwrap();
    assert_eq!(document["paths"]["/v1/placement"]["post"]["deprecated"], true);
    assert_eq!(document["components"]["schemas"]["Event"]["properties"]["at_ms"]["deprecated"], true);
}

#[tokio::test]
async fn only_browsers_need_the_json_content_type() {
    let group = Group::start(1, &PATIENT).await;
    let url = &group.members[0].url;
    for (origin, expected) in [(None, 200), (Some(url.as_str()), 415), (Some("https://other.example"), 403)] {
        let request = group.http.post(format!("{url}/v1/placement")).body("{}");
        let request = origin.iter().fold(request, |request, origin| request.header("origin", *origin));
        let response = request.header("content-type", "application/x-www-form-urlencoded").send().await.unwrap();
        assert_eq!(response.status(), expected, "{origin:?}");
    }
}
