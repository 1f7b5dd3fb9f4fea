//! Members of different versions.

use crate::common::*;
use crate::hostile::{append, log_id, send, vote};
use crate::members::members;
use levee_meta_state::{LEVEL, MIN_LEVEL};
use levee_proto::api::*;
use serde_json::{Value, json};
use uuid::Uuid;

/// Makes a member behave like one of the previous release.
const PREVIOUS: [&str; 2] = ["--level", "14"];

async fn level(c: &Client) -> u32 {
    patiently("asking for the level", async || c.get::<Members>("/v1/members").await.ok()).await.level
}

async fn level_becomes(c: &Client, goal: u32) {
    patiently("raising the level", async || (level(c).await == goal).then_some(())).await;
}

#[tokio::test]
async fn members_are_upgraded_one_by_one() {
    let mut group = Group::start(3, &[PREVIOUS, ["--snapshot-every", "10"]].concat()).await;
    let c = group.client(0);
    let request = node(1, 11);
    patiently("registering", async || c.post::<Registered>("/v1/nodes", &request).await.ok()).await;
    for upgraded in 0..3 {
        for i in 0..8 {
            c.create_in_the_end(&format!("v{upgraded}-{i}"), 1).await;
        }
        assert_eq!(level(&c).await, MIN_LEVEL);
        group.members[upgraded].terminate();
        group.members[upgraded].change_args("--level", &[]);
        group.members[upgraded].start();
        assert!(group.ready().await);
    }
    level_becomes(&c, LEVEL).await;

    // One that is older again cannot follow, and says so.
    group.members[2].terminate();
    group.members[2].change_args("--none", &PREVIOUS);
    group.members[2].start();
    assert_eq!(group.members[2].ended().await.code(), Some(1));
    let log = group.members[2].log();
    assert!(log.lines().last().unwrap_or_default().contains("this levee-metad knows 14"), "{log}");
    group.members[2].change_args("--level", &[]);
    group.members[2].start();
    assert!(group.ready().await);
    let page = patiently("listing", async || c.get::<Page<VolumeInfo>>("/v1/volumes").await.ok()).await;
    assert_eq!(page.items.len(), 24);
}

#[tokio::test]
async fn an_older_member_is_not_taken_in_and_one_that_is_empty_stops() {
    let group = Group::start(1, &[]).await;
    let c = group.client(0);
    level_becomes(&c, LEVEL).await;
    let mut older = Member::joining(&group, 2, &PREVIOUS);
    older.start();
    patiently("being refused", async || older.log().contains("is older than the group").then_some(())).await;
    older.kill();
    older.change_args("--level", &[]);
    older.start();
    patiently("joining", async || {
        let now = c.get::<Members>("/v1/members").await.ok()?;
        (now.members.len() == 2 && !now.changing).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_member_that_was_stopped_before_the_last_upgrade_can_go_back() {
    let mut group = Group::start(3, &PREVIOUS).await;
    let c = group.client(0);
    level_becomes(&c, MIN_LEVEL).await;
    for member in 0..2 {
        group.members[member].terminate();
        group.members[member].change_args("--level", &[]);
        group.members[member].start();
        assert!(group.ready().await);
    }
    patiently("handing over", async || c.post::<Members>("/v1/members/1/lead", &()).await.ok()).await;
    patiently("hearing the second member", async || {
        (c.get::<Members>("/v1/members").await.ok()?.members[1].level == Some(LEVEL)).then_some(())
    })
    .await;
    group.members[1].terminate();
    group.members[2].terminate();
    group.members[2].change_args("--level", &[]);
    group.members[2].start();
    assert!(group.ready().await);
    // Several of the leader's ticks, at each of which it could raise the level.
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    assert_eq!(level(&c).await, MIN_LEVEL);

    group.members[1].change_args("--none", &PREVIOUS);
    group.members[1].start();
    assert!(group.ready().await);
    assert_eq!(level(&group.client(1)).await, MIN_LEVEL);
}

/// Three members of which the third is down, with the log that it wrote as a leader of level 1.
async fn group_of_the_first_level() -> Group {
    let mut group = Group::start(3, &[]).await;
    for member in &mut group.members {
        member.kill();
        std::fs::remove_dir_all(&member.dir).unwrap();
    }
    let nodes: serde_json::Map<_, _> =
        (1..).zip(&group.members).map(|(id, member)| (id.to_string(), json!({ "addr": member.url }))).collect();
    let entries = json!([
        { "log_id": log_id(0, 0, 0), "payload": { "Membership": { "configs": [[1, 2, 3]], "nodes": nodes } } },
        { "log_id": log_id(1, 3, 1), "payload": { "Normal": [{ "found": { "cluster": Uuid::from_u128(7) } }] } },
    ]);
    // Only the second member gets it from there. The first, which would found a group, gets it from the second.
    group.members[1].start();
    let hello = format!("{}/raft/hello", group.members[1].url);
    patiently("starting", async || group.http.get(&hello).send().await.ok()).await;
    send(&group, 1, "append", append(vote(1, 3, true), Value::Null, entries, Value::Null)).await.unwrap();
    // More entries than one message of a leader holds.
    for first in (2..200).step_by(50) {
        let entries = (first..first + 50).map(|index| json!({ "log_id": log_id(1, 3, index), "payload": "Blank" }));
        let request = append(vote(1, 3, true), log_id(1, 3, first - 1), entries.collect(), Value::Null);
        send(&group, 1, "append", request).await.unwrap();
    }
    group.members[0].start();
    group
}

#[tokio::test]
async fn an_old_state_is_raised_before_the_first_request_also_with_a_member_down() {
    let mut group = group_of_the_first_level().await;
    let c = group.client(1);
    assert_eq!(level(&c).await, MIN_LEVEL);
    assert_eq!(c.get::<ClusterInfo>("/v1/cluster").await.unwrap().cluster, Uuid::from_u128(7));
    c.register_at_once(1, 11).await;
    assert_eq!(level(&c).await, MIN_LEVEL, "the third member may run the previous release");
    group.members[2].start();
    level_becomes(&c, LEVEL).await;
}

#[tokio::test]
async fn a_member_that_is_too_old_learns_it_from_the_leader() {
    let mut group = group_of_the_first_level().await;
    assert_eq!(level(&group.client(1)).await, MIN_LEVEL);
    group.members[2].change_args("--none", &["--level", "13"]);
    group.members[2].start();
    assert_eq!(group.members[2].ended().await.code(), Some(1));
    let log = group.members[2].log();
    assert!(log.lines().last().unwrap_or_default().contains("this levee-metad knows 13"), "{log}");
}

#[tokio::test]
async fn a_member_that_is_too_old_is_refused_and_named() {
    let mut group = Group::start(3, &[]).await;
    group.members[2].kill();
    let c = group.client(0);
    let leader = patiently("a leader", async || Some(members(&c).await.leader).filter(|id| *id != 3)).await;
    let mut request = group.http.get(format!("{}/raft/canvass", group.members[leader as usize - 1].url));
    for (name, value) in [("member", leader), ("from", 3), ("level", u64::from(MIN_LEVEL) - 1)] {
        request = request.header(format!("levee-{name}"), value);
    }
    let response = request.header("levee-folder", Uuid::nil().to_string()).send().await.unwrap();
    let refusal: Problem = response.json().await.unwrap();
    assert!(refusal.status == 409 && refusal.detail.contains("meta server 3 is too old"), "{refusal}");
    assert_eq!(members(&c).await.members[2].trouble, Some(refusal.detail));

    group.members[2].start();
    patiently("its return", async || members(&c).await.members[2].trouble.is_none().then_some(())).await;
}

#[tokio::test]
async fn a_member_that_is_too_old_cannot_be_added() {
    let group = Group::start(1, &[]).await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let hello = json!({
        "id": 2, "folder": Uuid::nil(), "level": MIN_LEVEL - 1, "fresh": true, "members": [], "members_at": 0,
    });
    tokio::spawn(async { axum::serve(listener, axum::Router::new().fallback(async || axum::Json(hello))).await });
    let c = group.client(0);
    let refusal = insist("adding", async || c.post::<Members>("/v1/members", &json!({ "url": url })).await).await;
    assert!(refusal.unwrap_err().detail.contains("meta server 2 is too old"));
}
