//! Members that come, go, move, and lose their folders.

use crate::common::*;
use levee_meta_state::State;
use levee_proto::api::*;
use nix::sys::signal::Signal;
use uuid::Uuid;

async fn members(c: &Client) -> Members {
    patiently("asking who is there", async || c.get::<Members>("/v1/members").await.ok()).await
}

/// Waits until exactly these are voters, and nothing is under way.
async fn voters(c: &Client, ids: &[u64]) -> Members {
    patiently("changing the group", async || {
        let now = c.get::<Members>("/v1/members").await.ok()?;
        let voters: Vec<u64> = now.members.iter().filter(|m| m.role == MemberRole::Voter).map(|m| m.id).collect();
        (voters == ids && !now.changing).then_some(now)
    })
    .await
}

/// Waits until every member has recorded the data directories of all. Only a metadata backup exposes them.
async fn pinned(group: &Group) {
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
    let cluster = c.get::<ClusterInfo>("/v1/cluster").await.unwrap().cluster.simple().to_string();
    group.members[0].kill();
    // The old group goes on, and changes its membership.
    replace(&mut group, &old, 3).await;
    voters(&old, &[1, 2, 3, 4, 5]).await;
    let (dir, url) = (group.members[0].dir.display().to_string(), c.url.clone());
    assert!(run(&["recover", "--dir", &dir, "--id", "1", "--url", &url, "--confirm", &cluster[..8]]).status.success());
    group.members[0].change_args("--peers", &[]);
    group.members[0].start();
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
    second.change_args("--peers", &["--join", &url]);
    second.start();
    voters(&c, &[1, 2]).await;
    second.kill();
    std::fs::remove_dir_all(&second.dir).unwrap();
    std::fs::rename(&kept, &second.dir).unwrap();
    second.start();
    let is_reported = || group.members[0].log().contains("meta server 2 has lost its data directory").then_some(());
    patiently("reporting the old directory", async || is_reported()).await;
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

#[tokio::test]
async fn a_follower_passes_on_the_success_of_a_handover() {
    let group = Group::start(3, &[]).await;
    patiently("handing over", async || {
        // A third member may win, so each attempt chooses a follower anew.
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
