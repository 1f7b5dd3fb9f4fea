//! Members that come, go and move.

use crate::common::*;
use crate::hostile::{append, log_id, send, vote};
use levee_meta_state::State;
use levee_proto::api::*;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

pub async fn members(c: &Client) -> Members {
    patiently("asking who is there", async || c.get::<Members>("/v1/members").await.ok()).await
}

/// Waits until exactly these are voters, and nothing is under way.
pub async fn voters(c: &Client, ids: &[u64]) -> Members {
    patiently("changing the group", async || {
        let now = c.get::<Members>("/v1/members").await.ok()?;
        let voters: Vec<u64> = now.members.iter().filter(|m| m.role == MemberRole::Voter).map(|m| m.id).collect();
        (voters == ids && !now.changing).then_some(now)
    })
    .await
}

/// Waits until every member has recorded the data directories of all. Only a metadata backup exposes them.
pub async fn pinned(group: &Group) {
    for member in &group.members {
        patiently("recording the data directories", async || {
            let response = group.http.post(format!("{}/v1/meta-backup", member.url)).send().await.ok()?;
            let file = response.error_for_status().ok()?.bytes().await.ok()?;
            let (_, compressed) = levee_proto::meta_backup::parse(&file).unwrap();
            let state = State::load(zstd::decode_all(compressed).unwrap().as_slice()).unwrap();
            (1..=group.members.len() as u64).all(|id| state.member_folder(id).is_some()).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_new_member_is_taken_in_and_an_old_one_leaves() {
    let mut group = Group::start(3, &["--snapshot-every", "10"]).await;
    let c = group.client(0);
    c.register(1, 11).await;
    for i in 0..30 {
        c.create_in_the_end(&format!("v{i:02}"), 1).await;
    }
    let mut fourth = Member::joining(&group, 4, &[]);
    fourth.start();
    let now = voters(&c, &[1, 2, 3, 4]).await;
    assert_eq!(now.members[3].url, fourth.url);
    group.members.push(fourth);

    // The leader itself leaves.
    let leaving = usize::try_from(now.leader).unwrap();
    let c = group.client(leaving % 3);
    // The answer may get lost with the leadership of who gives it.
    let left = insist("leaving", async || c.delete_for::<Members>(&format!("/v1/members/{leaving}")).await).await;
    assert!(left.is_ok() || left.is_err_and(|p| p.kind == ProblemKind::NotFound));
    let status = group.members[leaving - 1].ended().await;
    assert_eq!(status.code(), Some(1));
    assert!(group.members[leaving - 1].log().contains("was removed from the group"), "it says why it ends");
    let rest: Vec<u64> = (1..=4).filter(|id| *id != leaving as u64).collect();
    voters(&c, &rest).await;
    group.members[leaving - 1].start();
    group.members[leaving - 1].ended().await;

    // The new one counts: with one of the old ones gone, it is half of the majority.
    let gone = (0..3).find(|i| *i != leaving - 1 && *i != leaving % 3).unwrap();
    group.members[gone].kill();
    let c = group.client(3);
    c.create_in_the_end("after", 1).await;
    let page = patiently("listing", async || c.get::<Page<VolumeInfo>>("/v1/volumes?limit=100").await.ok()).await;
    assert_eq!(page.items.len(), 31);

    // Two are left that answer: without one of them there is no majority.
    let at = |id: u64| format!("/v1/members/{id}");
    let refused = insist("refusing", async || c.delete_for::<Members>(&at(4)).await).await.unwrap_err();
    assert!(refused.kind == ProblemKind::Conflict && refused.detail.contains("no quorum"), "{refused}");
    insist("removing what is gone", async || c.delete_for::<Members>(&at(gone as u64 + 1)).await).await.unwrap();
    let unknown = insist("refusing", async || c.delete_for::<Members>(&at(77)).await).await.unwrap_err();
    assert_eq!(unknown.kind, ProblemKind::NotFound);
}

#[tokio::test]
async fn a_folder_of_a_member_that_was_removed_is_of_no_use_any_more() {
    let mut group = Group::start(3, &[]).await;
    let c = group.client(0);
    c.register(1, 11).await;
    let leaving = usize::try_from(voters(&c, &[1, 2, 3]).await.leader).unwrap();
    let c = group.client(leaving % 3);
    let left = insist("leaving", async || c.delete_for::<Members>(&format!("/v1/members/{leaving}")).await).await;
    assert!(left.is_ok() || left.is_err_and(|p| p.kind == ProblemKind::NotFound));
    group.members[leaving - 1].ended().await;
    group.members[leaving - 1].start();
    group.members[leaving - 1].ended().await;
    c.create_in_the_end("after", 1).await;
}

/// A leader that crashes while it removes itself leaves such logs. The other member needs its vote, and cannot get it.
#[tokio::test]
async fn a_member_that_alone_has_its_removal_commits_it() {
    let mut group = Group::start(2, &[]).await;
    group.client(0).register(1, 11).await;
    pinned(&group).await;
    let stays = voters(&group.client(0), &[1, 2]).await.leader;
    let (staying, leaving) = (stays as usize - 1, 2 - stays as usize);
    group.members[staying].kill();
    let nodes = json!({ stays.to_string(): { "addr": group.members[staying].url } });
    let removal = json!({ "Membership": { "configs": [[stays]], "nodes": nodes } });
    patiently("appending the removal", async || {
        let canvass = group.http.get(format!("{}/raft/canvass", group.members[leaving].url));
        let response = canvass.header("levee-member", (leaving + 1).to_string()).send().await.unwrap();
        let last = response.json::<Value>().await.unwrap()["last"].take();
        let (term, index) = (last["leader_id"]["term"].as_u64().unwrap() + 5, last["index"].as_u64().unwrap() + 1);
        let entries = json!([{ "log_id": log_id(term, 7, index), "payload": removal }]);
        let answer = send(&group, leaving, "append", append(vote(term, 7, true), last, entries, Value::Null)).await;
        answer.unwrap().contains("Success").then_some(())
    })
    .await;
    group.members[leaving].kill();
    group.members.iter_mut().for_each(Member::start);
    group.client(staying).create_in_the_end("after", 1).await;
    voters(&group.client(staying), &[stays]).await;
}

/// A vote for a higher term would depose the leader that has succeeded it.
#[tokio::test]
async fn a_restarted_leader_begins_with_a_pre_vote() {
    let mut group = Group::start(3, &[]).await;
    let leader = members(&group.client(0)).await.leader as usize - 1;
    group.members.iter_mut().for_each(Member::kill);
    let address = group.members[(leader + 1) % 3].url.replace("http://", "");
    let listener = tokio::net::TcpListener::bind(address).await.unwrap();
    let (sender, mut paths) = tokio::sync::mpsc::unbounded_channel();
    let record = async move |uri: axum::http::Uri| _ = sender.send(uri.path().to_string());
    tokio::spawn(async { axum::serve(listener, axum::Router::new().fallback(record)).await });
    group.members[leader].start();
    while let Some(path) = paths.recv().await.filter(|path| path != "/raft/canvass") {
        assert_ne!(path, "/raft/vote");
    }
}

#[tokio::test]
async fn a_leader_whose_successor_has_died_leads_again() {
    let mut group = Group::start(3, &[]).await;
    pinned(&group).await;
    let leader = members(&group.client(0)).await.leader;
    let (c, to) = (group.client(leader as usize - 1), leader % 3 + 1);
    // It still counts as alive, and the third member cannot be elected without the leader.
    group.members[to as usize - 1].kill();
    c.post::<Members>(&format!("/v1/members/{to}/lead"), &()).await.unwrap_err();
    c.register(1, 11).await;
}

#[tokio::test]
async fn a_follower_passes_on_the_success_of_a_handover() {
    let group = Group::start(3, &[]).await;
    patiently("handing over", async || {
        // The leader may change by itself, so each attempt chooses a follower anew.
        let to = members(&group.client(0)).await.leader % 3 + 1;
        let done = group.client(to as usize - 1).post::<Members>(&format!("/v1/members/{to}/lead"), &()).await;
        done.ok().map(|now| assert_eq!(now.leader, to))
    })
    .await;
}

#[tokio::test]
async fn a_member_that_moved_is_found() {
    let mut group = Group::start(3, &[]).await;
    let c = group.client(0);
    c.register(1, 11).await;
    pinned(&group).await;
    // A follower, then the leader, whose successor is that follower.
    let leader = members(&c).await.leader as usize - 1;
    let stays = group.client((leader + 2) % 3);
    for moved in [(leader + 1) % 3, leader] {
        if moved == leader {
            let path = format!("/v1/members/{}/lead", (leader + 1) % 3 + 1);
            patiently("handing over", async || stays.post::<Members>(&path, &()).await.ok()).await;
        }
        let url = Member::joining(&group, 9, &[]).url.clone();
        let member = &mut group.members[moved];
        member.kill();
        stays.create_in_the_end(&format!("without-{moved}"), 1).await;
        member.change_args("--listen", &["--listen", url.trim_start_matches("http://"), "--url", &url]);
        member.url = url.clone();
        member.start();
        patiently("moving", async || {
            let now = stays.get::<Members>("/v1/members").await.ok()?;
            let is_found = |m: &MemberStatus| m.id == moved as u64 + 1 && m.url == url && m.alive;
            now.members.iter().any(|m| is_found(m) && m.matched == Some(now.last)).then_some(())
        })
        .await;
    }
    // After a restart, the new addresses are only in the part of the log that is not applied yet.
    group.members.iter_mut().for_each(Member::kill);
    [leader, (leader + 1) % 3].into_iter().for_each(|moved| group.members[moved].start());
    group.client(leader).create_in_the_end("v", 1).await;
}

#[tokio::test]
async fn any_member_reads_what_was_answered_anywhere() {
    let group = Group::start(3, &[]).await;
    let clients: Vec<Client> = (0..3).map(|i| group.client(i)).collect();
    clients[0].register(1, 11).await;
    for i in 0..60 {
        let name = format!("v{i}");
        clients[i % 3].create_in_the_end(&name, 1).await;
        let path = format!("/v1/volumes/{name}/versions");
        for c in &clients {
            let read = insist("reading", async || c.get::<VolumeVersions>(&path).await).await;
            assert!(read.is_ok(), "member {} does not show {name}: {read:?}", c.url);
        }
    }
}

#[tokio::test]
async fn a_leader_that_was_stopped_shows_nothing_old() {
    let group = Group::start(3, &[]).await;
    let c = group.client(0);
    c.register(1, 11).await;
    for round in 0..3 {
        let old = usize::try_from(members(&group.client(round)).await.leader).unwrap() - 1;
        group.members[old].signal(Signal::SIGSTOP);
        let name = format!("v{round}");
        // Through one that follows: another one leads soon, and the change is answered.
        group.client((old + 1) % 3).create_in_the_end(&name, 1).await;
        group.members[old].signal(Signal::SIGCONT);
        // The one that led believes for a moment that it still does.
        let back = insist("reading", async || {
            group.client(old).get::<VolumeVersions>(&format!("/v1/volumes/{name}/versions")).await
        })
        .await;
        assert!(back.is_ok(), "round {round}: {back:?}");
    }
}
