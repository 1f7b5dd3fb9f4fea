//! Storage daemons of different releases.

use crate::common::*;
use levee_proto::api::*;
use levee_proto::{DiskId, NodeId};

struct Daemon {
    id: NodeId,
    beat: Heartbeat,
}

/// A release with all features but `lacking`.
fn release(version: &str, lacking: &[&str]) -> Option<Software> {
    let mut software = Software { version: version.into(), ..Software::current() };
    software.features.retain(|feature| !lacking.contains(&feature.as_str()));
    Some(software)
}

async fn start(c: &Client, number: u32, incarnation: u128, software: Option<Software>) -> Result<Daemon, Problem> {
    let request = RegisterNode { software: software.clone(), ..node(number, incarnation) };
    let registered = insist("registering", async || c.post::<Registered>("/v1/nodes", &request).await);
    Ok(Daemon { id: registered.await?.node, beat: Heartbeat { software, ..heartbeat(incarnation) } })
}

async fn report(c: &Client, daemons: &[&Daemon]) -> Option<Health> {
    for daemon in daemons {
        c.post::<HeartbeatAck>(&format!("/v1/nodes/{}/heartbeat", daemon.id), &daemon.beat).await.ok()?;
    }
    c.get("/v1/health").await.ok()
}

fn about_versions(health: &Health) -> Option<&Condition> {
    health.conditions.iter().find(|condition| condition.subject == "versions")
}

#[tokio::test]
async fn an_upgrade_is_a_note() {
    let group = Group::start(1, &[]).await;
    let c = group.client(0);
    let old = start(&c, 1, 11, release("0.4.0", &[])).await.unwrap();
    let new = start(&c, 2, 21, Some(Software::current())).await.unwrap();
    let health = patiently("the health", async || report(&c, &[&old, &new]).await).await;
    let note = about_versions(&health).unwrap();
    assert!(note.severity == Severity::Info && note.text.contains("under way: 0.4.0 on n1;"), "{note:?}");

    let upgraded = start(&c, 1, 12, Some(Software::current())).await.unwrap();
    let health = patiently("the health", async || report(&c, &[&upgraded, &new]).await).await;
    assert_eq!(about_versions(&health), None);
    start(&c, 1, 13, release("0.4.0", &[])).await.expect("0.4.0 has every enabled feature");
}

fn assert_too_old(refusal: &Problem, runs: &str) {
    assert_eq!(refusal.kind, ProblemKind::Conflict, "{refusal}");
    let cause = format!("version mismatch: node n1 runs {runs}, which is too old");
    assert!(refusal.detail.starts_with(&cause) && refusal.detail.contains("upgrade the node"), "{refusal}");
}

#[tokio::test]
async fn a_daemon_that_is_too_old_cannot_register_even_as_the_first() {
    let group = Group::start(1, &[]).await;
    let c = group.client(0);
    assert_too_old(&start(&c, 1, 11, None).await.err().unwrap(), "a release before 0.3.0");
    for feature in [FEATURE_LINK_2, FEATURE_DISK_3, FEATURE_SERIALS] {
        assert_too_old(&start(&c, 1, 11, release("0.3.0", &[feature])).await.err().unwrap(), "Levee 0.3.0");
    }
    assert_eq!(c.get::<Page<NodeInfo>>("/v1/nodes").await.unwrap().items, []);
}

#[tokio::test]
async fn a_running_daemon_that_is_too_old_is_refused_and_named() {
    let group = Group::start(1, &["--down-after", "1"]).await;
    let c = group.client(0);
    let mut old = start(&c, 1, 11, Some(Software::current())).await.unwrap();
    old.beat.software = release("0.3.0", &[FEATURE_FINDINGS]);
    let of_node = |health: Health| health.conditions.into_iter().find(|condition| condition.kind == EventKind::Node);
    let condition = patiently("the condition", async || {
        assert_too_old(&c.beat(old.id, &old.beat).await.unwrap_err(), "Levee 0.3.0");
        c.get("/v1/health").await.ok().and_then(of_node)
    })
    .await;
    assert!(condition.severity == Severity::Error && condition.text.contains("n1 runs Levee 0.3.0"), "{condition:?}");
    c.get::<Intent>("/v1/nodes/1/intent").await.expect("it can still be told to close a volume");

    let upgraded = start(&c, 1, 12, Some(Software::current())).await.unwrap();
    patiently("the end of the condition", async || of_node(report(&c, &[&upgraded]).await?).is_none().then_some(()))
        .await;
}

/// Stored states have such reasons.
#[tokio::test]
async fn a_disk_that_0_2_0_could_not_open_is_not_to_be_wiped() {
    let group = Group::start(1, &[]).await;
    let c = group.client(0);
    let mut old = start(&c, 1, 11, Some(Software::current())).await.unwrap();
    let advice =
        "the shard cannot be recovered (both roots are damaged): remove the disk and add it again as an empty one";
    let usage =
        DiskUsage { disk: DiskId(1), used: 0, failed: Some(advice.into()), load: DiskLoad::default(), fill: None };
    old.beat.disks = vec![usage];
    let dead = |health: Health| health.conditions.into_iter().find(|condition| condition.word == ConditionWord::Dead);
    let condition = patiently("the disk's death", async || report(&c, &[&old]).await.and_then(dead)).await;
    assert!(condition.text.ends_with("(both roots are damaged)"), "{condition:?}");
    let disk = c.get::<DiskInfo>("/v1/disks/1").await.unwrap();
    assert_eq!(disk.reason.as_deref(), Some("the shard cannot be recovered (both roots are damaged)"));
}
