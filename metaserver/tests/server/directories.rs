//! Members that lose their data directories, are replaced, or return with old ones.

use crate::common::*;
use crate::hostile::{append, send, vote};
use crate::members::{members, pinned, voters};
use levee_proto::api::*;
use serde_json::{Value, json};
use uuid::Uuid;

#[tokio::test]
async fn a_member_that_lost_its_folder_counts_for_nothing_until_it_is_replaced() {
    let mut group = Group::start(3, &["--snapshot-every", "10"]).await;
    let c = group.client(0);
    c.register(1, 11).await;
    pinned(&group).await;
    // Each in turn, so that the leader is among them, and the one that sets a new group up.
    for lost in 0..3 {
        group.members[lost].kill();
        std::fs::remove_dir_all(&group.members[lost].dir).expect("the member's folder");
        let other = group.client((lost + 1) % 3);
        other.create_in_the_end(&format!("without-{lost}"), 1).await;
        group.members[lost].start();
        let id = lost as u64 + 1;
        let trouble = patiently("noticing the loss", async || {
            let now = other.get::<Members>("/v1/members").await.ok()?;
            now.members.iter().find(|m| m.id == id).and_then(|m| m.trouble.clone())
        })
        .await;
        assert!(trouble.contains(&format!("levee meta replace {id}")), "{trouble}");
        let replace = format!("/v1/members/{id}/replace");
        insist("replacing", async || other.post::<Members>(&replace, &ReplaceMember::default()).await).await.unwrap();
        voters(&other, &[1, 2, 3]).await;
        let again = insist("refusing", async || other.post::<Members>(&replace, &ReplaceMember::default()).await).await;
        assert!(again.unwrap_err().detail.contains("nothing to replace"));
    }
    // Whatever was answered is there, whoever has seen it.
    group.members[0].kill();
    let c = group.client(2);
    let page = patiently("listing", async || c.get::<Page<VolumeInfo>>("/v1/volumes").await.ok()).await;
    assert_eq!(page.items.len(), 3);
}

/// Gives a running member a new directory. The client must be that of another member.
async fn replace(group: &mut Group, c: &Client, id: u64) {
    let member = &mut group.members[id as usize - 1];
    member.kill();
    std::fs::remove_dir_all(&member.dir).unwrap();
    member.start();
    let path = format!("/v1/members/{id}/replace");
    patiently("replacing", async || {
        // With a key, as `levee` sends it, the log has the commands inside others.
        let request = group.http.post(format!("{}{path}", c.url)).header("Idempotency-Key", Uuid::new_v4().to_string());
        request.json(&ReplaceMember::default()).send().await.ok()?.error_for_status().ok()
    })
    .await;
}

#[tokio::test]
async fn a_replaced_member_counts_after_a_restart_of_all() {
    let mut group = Group::start(3, &[]).await;
    let c = group.client(0);
    c.register(1, 11).await;
    pinned(&group).await;
    replace(&mut group, &c, 2).await;
    voters(&c, &[1, 2, 3]).await;
    group.members[2].kill();
    c.create_in_the_end("before", 1).await;
    group.members[..2].iter_mut().for_each(Member::kill);
    group.members[..2].iter_mut().for_each(Member::start);
    c.create_in_the_end("after", 1).await;
}

/// It is the only voter in the part of the log that it gets first.
#[tokio::test]
async fn a_replaced_founder_does_not_elect_itself_while_it_catches_up() {
    let mut group = Group::start(1, &[]).await;
    group.client(0).register(1, 11).await;
    for i in 0..300 {
        group.client(0).create_in_the_end(&format!("v{i}"), 1).await;
    }
    for id in 2..=3 {
        let mut member = Member::joining(&group, id, &[]);
        member.start();
        group.members.push(member);
        voters(&group.client(0), &Vec::from_iter(1..=id)).await;
    }
    let c = group.client(1);
    group.members[0].change_args("", &["--join", &c.url]);
    let elections = |group: &Group| group.members[0].log().matches("member 1 leads").count();
    let before = elections(&group);
    replace(&mut group, &c, 1).await;
    patiently("catching up", async || {
        assert_eq!(elections(&group), before);
        c.get::<Members>("/v1/members").await.ok().filter(|now| now.members.len() == 3 && !now.changing)
    })
    .await;
}

#[tokio::test]
async fn old_members_do_not_take_over_a_recovered_one() {
    let mut group = Group::start(5, &[]).await;
    let (c, old) = (group.client(0), group.client(1));
    c.register(1, 11).await;
    pinned(&group).await;
    let cluster = c.get::<ClusterInfo>("/v1/cluster").await.unwrap().cluster;
    group.members[0].kill();
    // The old group goes on, and changes its membership.
    replace(&mut group, &old, 3).await;
    voters(&old, &[1, 2, 3, 4, 5]).await;
    recover_first(&mut group, cluster);
    c.create_in_the_end("recovered", 1).await;
    patiently("being refused", async || members(&old).await.members[0].trouble.clone()).await;
    c.volume("recovered").await;
    assert_eq!(voters(&c, &[1]).await.members[0].trouble, None);

    // An old directory in the place of a new one is reported, although its membership is of a later term.
    for _ in 0..4 {
        let path = format!("/v1/members/{}/lead", if members(&old).await.leader == 4 { 5 } else { 4 });
        patiently("handing over", async || old.post::<Members>(&path, &()).await.ok()).await;
    }
    replace(&mut group, &old, 3).await;
    voters(&old, &[1, 2, 3, 4, 5]).await;
    group.members[1..].iter_mut().for_each(Member::kill);
    let (second, kept) = (&mut group.members[1], group.base.path().join("kept"));
    std::fs::rename(&second.dir, &kept).unwrap();
    second.change_args("--peers", &["--join", &c.url]);
    second.start();
    voters(&c, &[1, 2]).await;
    second.kill();
    std::fs::remove_dir_all(&second.dir).unwrap();
    std::fs::rename(&kept, &second.dir).unwrap();
    second.start();
    let is_reported = || group.members[0].log().contains("meta server 2 has lost its data directory").then_some(());
    patiently("reporting the old directory", async || is_reported()).await;
}

/// Stops member 1, and starts it as a group of its own.
fn recover_first(group: &mut Group, cluster: Uuid) {
    let member = &mut group.members[0];
    member.kill();
    let (dir, cluster) = (member.dir.display().to_string(), cluster.simple().to_string());
    let recovered = run(&["recover", "--dir", &dir, "--id", "1", "--url", &member.url, "--confirm", &cluster[..8]]);
    assert!(recovered.status.success());
    member.change_args("--peers", &[]);
    member.start();
}

/// Recoveries by earlier releases kept the directory's id, so a message of the old members passes that check.
#[tokio::test]
async fn a_sole_member_refuses_an_unknown_leader_only_after_a_recovery() {
    let mut group = Group::start(1, &[]).await;
    let c = group.client(0);
    c.register(1, 11).await;
    pinned(&group).await;
    let cluster = c.get::<ClusterInfo>("/v1/cluster").await.unwrap().cluster;
    let heartbeat = |term| append(vote(term, 2, true), Value::Null, json!([]), Value::Null);
    // Its directory may be an old copy, from before the group grew.
    send(&group, 0, "append", heartbeat(100)).await.unwrap();
    recover_first(&mut group, cluster);
    for round in ["recovered", "restarted"] {
        members(&c).await;
        let why = send(&group, 0, "append", heartbeat(200)).await.unwrap_err();
        assert!(why.contains("meta server 2 is not a member"), "{why}");
        c.create_in_the_end(round, 1).await;
        group.restart().await;
    }
}

#[tokio::test]
async fn a_member_that_missed_a_replacement_forms_a_majority_with_the_new_directory() {
    let mut group = Group::start(5, &[]).await;
    let c = group.client(0);
    c.register(1, 11).await;
    pinned(&group).await;
    group.members[4].kill();
    replace(&mut group, &c, 2).await;
    voters(&c, &[1, 2, 3, 4, 5]).await;
    // Only the replaced member has this, so it must lead.
    group.members[3].kill();
    c.create_in_the_end("before", 1).await;
    group.members[0].kill();
    group.members[2].kill();
    group.members[3].start();
    group.members[4].start();
    group.client(4).create_in_the_end("after", 1).await;
    assert!(members(&group.client(4)).await.members.iter().all(|member| member.trouble.is_none()));
}

/// The new member applies the replaced member's old directory first, as it reads the log from the start.
#[tokio::test]
async fn a_replaced_member_leads_a_new_one() {
    let mut group = Group::start(3, &[]).await;
    let c = group.client(0);
    c.register(1, 11).await;
    pinned(&group).await;
    for i in 0..150 {
        c.create_in_the_end(&format!("v{i}"), 1).await;
    }
    replace(&mut group, &c, 2).await;
    voters(&c, &[1, 2, 3]).await;
    patiently("handing over", async || c.post::<Members>("/v1/members/2/lead", &()).await.ok()).await;
    let mut fourth = Member::joining(&group, 4, &[]);
    fourth.start();
    voters(&c, &[1, 2, 3, 4]).await;
    group.members[2].kill();
    c.create_in_the_end("after", 1).await;
    assert!(!fourth.log().contains("has lost its data directory"));
}

/// A restarted member applies its log only once there is a leader.
#[tokio::test]
async fn an_empty_member_does_not_elect_a_restarted_one() {
    let mut group = Group::start(3, &[]).await;
    group.client(0).register(1, 11).await;
    pinned(&group).await;
    group.members[0].kill();
    group.client(1).create_in_the_end("answered", 1).await;
    group.members[1].kill();
    group.members[2].kill();
    std::fs::remove_dir_all(&group.members[1].dir).unwrap();
    group.members[0].start();
    group.members[1].start();
    let c = group.client(0);
    patiently("refusing the empty member", async || {
        assert!(c.get::<Members>("/v1/members").await.is_err(), "a member that lacks an answered change leads");
        group.members[1].log().contains("has lost its data directory").then_some(())
    })
    .await;
    group.members[2].start();
    c.create_in_the_end("after", 1).await;
    c.volume("answered").await;
}

#[tokio::test]
async fn an_empty_member_does_not_bring_a_minority_to_a_majority() {
    let mut group = Group::start(3, &[]).await;
    let c = group.client(0);
    c.register(1, 11).await;
    pinned(&group).await;
    let leader = usize::try_from(members(&c).await.leader).unwrap() - 1;
    let (lost, gone) = ((leader + 1) % 3, (leader + 2) % 3);
    group.members[lost].kill();
    group.members[gone].kill();
    std::fs::remove_dir_all(&group.members[lost].dir).expect("the member's folder");
    group.members[lost].start();
    let c = group.client(leader);
    let refused = c.create("v", 1).await.unwrap_err();
    assert_eq!(refused.kind, ProblemKind::Unavailable, "{refused}");
    let log = || std::fs::read_to_string(group.base.path().join(format!("m{}.log", lost + 1))).unwrap_or_default();
    patiently("saying what to do", async || log().contains("levee meta replace").then_some(())).await;
    group.members[gone].start();
    c.create_in_the_end("w", 1).await;
}
