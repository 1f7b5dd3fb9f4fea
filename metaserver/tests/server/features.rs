//! Storage daemons of different releases.

use crate::common::*;
use levee_meta_state::LEVEL;
use levee_proto::api::*;
use levee_proto::{DiskId, NodeId};

/// How a release registers and reports: only today's names its software, and 0.1.0 has no locks.
#[derive(Clone, Copy, PartialEq)]
enum Release {
    First,
    Second,
    Today,
}

struct Daemon {
    id: NodeId,
    beat: Heartbeat,
}

async fn start(c: &Client, number: u32, incarnation: u128, release: Release) -> Result<Daemon, Problem> {
    let software = (release == Release::Today).then(Software::current);
    let locks = if release == Release::First { vec![] } else { vec![format!("lock-{number}")] };
    let request = RegisterNode { software: software.clone(), locks: locks.clone(), ..node(number, incarnation) };
    let registered = insist("registering", async || c.post::<Registered>("/v1/nodes", &request).await);
    Ok(Daemon { id: registered.await?.node, beat: Heartbeat { software, locks, ..heartbeat(incarnation) } })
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
async fn an_upgrade_is_a_note_and_ends_with_its_features_enabled() {
    let mut group = Group::start(1, &["--level", "12"]).await;
    let c = group.client(0);
    let old = start(&c, 1, 11, Release::Second).await.unwrap();
    let new = start(&c, 2, 21, Release::Today).await.unwrap();
    let health = patiently("the health", async || report(&c, &[&old, &new]).await).await;
    let note = about_versions(&health).unwrap();
    assert!(note.severity == Severity::Info && note.text.contains("under way: 0.2.0 on n1;"), "{note:?}");
    assert!(c.get::<Members>("/v1/members").await.unwrap().features.is_empty());

    // The nodes registered below level 13, so their features are taken from heartbeats.
    group.members[0].terminate();
    group.members[0].change_args("--level", &[]);
    group.members[0].start();
    patiently("enabling the feature", async || {
        report(&c, &[&old, &new]).await?;
        let members = c.get::<Members>("/v1/members").await.ok()?;
        (members.level == LEVEL && members.features.contains(FEATURE_LINK_2)).then_some(())
    })
    .await;
    let nodes = c.get::<Page<NodeInfo>>("/v1/nodes").await.unwrap().items;
    let found: Vec<_> = nodes.into_iter().map(|node| node.software.unwrap()).collect();
    assert_eq!(found, [Software::release_0_2(), Software::current()]);

    let upgraded = start(&c, 1, 12, Release::Today).await.unwrap();
    let health = patiently("the health", async || report(&c, &[&upgraded, &new]).await).await;
    assert_eq!(about_versions(&health), None);

    start(&c, 1, 13, Release::Second).await.expect("0.2.0 has every enabled feature");
    let refused = start(&c, 3, 31, Release::First).await.err().expect("0.1.0 lacks one");
    assert!(refused.detail.starts_with("version mismatch"), "{refused}");
}

#[tokio::test]
async fn daemons_without_a_common_protocol_are_a_mismatch_and_not_a_cut_network() {
    let group = Group::start(1, &[]).await;
    let c = group.client(0);
    let mut daemons = vec![];
    for (number, release) in [(1, Release::First), (2, Release::Today), (3, Release::Today)] {
        daemons.push(start(&c, number, number.into(), release).await.unwrap());
    }
    // No link works. That between 2 and 3 really is cut, and shows when a cut would be reported.
    for daemon in &mut daemons {
        let down = |node| LinkReport { node: NodeId(node), up: false, latency_us: 0, rdma: false };
        daemon.beat.links = (1..=3).filter(|node| *node != daemon.id.0).map(down).collect();
    }
    let all: Vec<&Daemon> = daemons.iter().collect();
    let is_network = |condition: &&Condition| matches!(condition.word, ConditionWord::Cut | ConditionWord::Partitioned);
    let has_cut = |health: &Health| health.conditions.iter().any(|condition| is_network(&condition));
    let health = patiently("the cut", async || report(&c, &all).await.filter(has_cut)).await;
    let cuts: Vec<&str> = health.conditions.iter().filter(is_network).map(|cut| cut.subject.as_str()).collect();
    assert_eq!(cuts, ["n2-n3"]);
    let mismatch = about_versions(&health).unwrap();
    assert!(mismatch.severity == Severity::Error && mismatch.text.starts_with("version mismatch: 0.1.0 on n1;"));
}

#[tokio::test]
async fn a_disk_that_the_last_release_could_not_open_is_not_to_be_wiped() {
    let group = Group::start(1, &[]).await;
    let c = group.client(0);
    let mut old = start(&c, 1, 11, Release::Second).await.unwrap();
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
