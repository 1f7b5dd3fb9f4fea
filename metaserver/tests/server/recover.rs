//! Most members are lost for good.

use crate::common::*;
use levee_proto::api::*;

/// What all have is what was answered; a member that lags would have less.
async fn catch_up(group: &Group) {
    let last = patiently("asking", async || group.client(0).get::<Members>("/v1/members").await.ok()).await.last;
    for i in 0..3 {
        let c = group.client(i);
        patiently("catching up", async || {
            let info: ClusterInfo = c.get("/v1/cluster").await.ok()?;
            (info.applied >= last).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn one_member_of_three_goes_on_alone_and_others_are_added() {
    let mut group = Group::start(3, &["--snapshot-every", "10"]).await;
    let c = group.client(0);
    let request = node(1, 11);
    patiently("registering", async || c.post::<Registered>("/v1/nodes", &request).await.ok()).await;
    for i in 0..25 {
        c.create_in_the_end(&format!("v{i:02}"), 1).await;
    }
    catch_up(&group).await;
    group.members.iter_mut().for_each(Member::kill);
    for lost in [0, 2] {
        std::fs::remove_dir_all(&group.members[lost].dir).expect("the member's folder");
    }
    let survivor = group.members[1].dir.display().to_string();
    let url = group.members[1].url.clone();
    let command = ["recover", "--dir", &survivor, "--id", "2", "--url", &url];
    let shown = run(&command);
    let text = String::from_utf8_lossy(&shown.stdout).into_owned();
    assert!(shown.status.success() && text.contains("25 volumes") && text.contains("Nothing was changed"), "{text}");
    let digits = text.trim().rsplit(' ').next().expect("a word").to_string();
    let wrong = run(&[&command[..], &["--confirm", "00000000"]].concat());
    assert_eq!(wrong.status.code(), Some(1));
    let stranger = run(&["recover", "--dir", &survivor, "--id", "3", "--url", &url, "--confirm", &digits]);
    assert!(String::from_utf8_lossy(&stranger.stderr).contains("belongs to member 2"));
    let done = run(&[&command[..], &["--confirm", &digits]].concat());
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));

    group.members[1].change_args("--peers", &[]);
    group.members[1].start();
    let c = group.client(1);
    let page = patiently("listing", async || c.get::<Page<VolumeInfo>>("/v1/volumes").await.ok()).await;
    assert_eq!(page.items.len(), 25);
    // What daemons have seen is not known: they are asked.
    let recovery: RecoveryInfo = c.get("/v1/recovery").await.expect("it tells");
    assert!(recovery.generation > 0 && recovery.awaited == [request.name.clone()], "{recovery:?}");
    c.create_in_the_end("alone", 1).await;
    let alone: VolumeInfo = c.get("/v1/volumes/alone").await.expect("it is there");
    assert!(alone.id > page.items.iter().map(|v| v.id).max().expect("some") && alone.id.0 > 1 << 32, "{alone:?}");
    for back in [0, 2] {
        group.members[back].change_args("--peers", &["--join", &url]);
        group.members[back].start();
        let count = if back == 0 { 2 } else { 3 };
        patiently("joining", async || {
            let now = c.get::<Members>("/v1/members").await.ok()?;
            let voters = now.members.iter().filter(|m| m.role == MemberRole::Voter).count();
            (voters == count && !now.changing).then_some(())
        })
        .await;
    }
    group.members[1].kill();
    let c = group.client(0);
    let page = patiently("listing", async || c.get::<Page<VolumeInfo>>("/v1/volumes").await.ok()).await;
    assert_eq!(page.items.len(), 26);
    let refused = run(&["recover", "--dir", &group.base.path().display().to_string(), "--id", "1", "--url", &url]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("is not the data directory of a meta server"));
}

#[tokio::test]
async fn a_group_is_rebuilt_from_a_backup() {
    let mut group = Group::start(2, &[]).await;
    let (c, request) = (group.client(0), node(1, 11));
    patiently("registering", async || c.post::<Registered>("/v1/nodes", &request).await.ok()).await;
    c.create_in_the_end("known", 1).await;
    let mut backup = vec![];
    // The leader and the follower both include what was committed.
    for member in &group.members {
        let response = group.http.post(format!("{}/v1/meta-backup", member.url)).send().await.unwrap();
        backup.push(response.error_for_status().unwrap().bytes().await.unwrap());
    }
    c.create_in_the_end("later", 1).await;
    let later = c.volume("later").await;
    group.members.iter_mut().for_each(Member::kill);

    let (file, url) = (group.base.path().join("backup").display().to_string(), group.members[0].url.clone());
    let dir = group.members[0].dir.display().to_string();
    let recover = |bytes: &[u8], more: &[&str]| {
        std::fs::write(&file, bytes).unwrap();
        let ran = run(&[&["recover", "--from", &file, "--dir", &dir, "--id", "1", "--url", &url], more].concat());
        String::from_utf8(if ran.status.success() { ran.stdout } else { ran.stderr }).unwrap()
    };
    assert!(recover(&backup[0], &[]).contains("is not empty"));
    group.members.iter().for_each(|member| std::fs::remove_dir_all(&member.dir).unwrap());
    assert!(recover(&backup[0][..100], &[]).contains("is damaged"));
    assert!(recover(b"{}", &[]).contains("is not a metadata backup"));
    assert!(recover(&backup[0], &["--confirm", "0"]).contains("nothing was changed"));
    assert!(recover(&backup[0], &["--added-nodes", "n2,"]).contains("--added-nodes is invalid"));
    let shown = backup.iter().map(|bytes| recover(bytes, &[])).collect::<Vec<_>>();
    assert!(shown.iter().all(|text| text.contains(" 1 volumes")) && !group.members[0].dir.exists(), "{shown:?}");
    let done = recover(&backup[1], &["--confirm", shown[1].trim().rsplit(' ').next().unwrap()]);
    assert!(done.contains("Done."), "{done}");

    group.members[0].change_args("--peers", &[]);
    group.members[0].start();
    c.create_in_the_end("new", 1).await;
    assert_eq!(c.names(10).await, ["known", "new"]);
    assert!(c.volume("new").await.id > later.id);
    let recovery: RecoveryInfo = c.get("/v1/recovery").await.unwrap();
    assert_eq!((recovery.awaited, recovery.needs_confirmation), (vec![request.name], true));
    // Two members join at once, and are admitted one after the other.
    group.members[1].change_args("--peers", &["--join", &url]);
    group.members[1].start();
    let mut third = Member::joining(&group, 3, &[]);
    third.start();
    patiently("joining", async || {
        let now = c.get::<Members>("/v1/members").await.ok()?;
        (now.members.iter().filter(|m| m.role == MemberRole::Voter).count() == 3).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_recovery_ends_although_an_earlier_one_had_a_clock_that_was_ahead() {
    let group = Group::start(1, &[]).await;
    let (c, mut request) = (group.client(0), node(1, 11));
    c.register(1, 11).await;
    let generation = async || c.get::<RecoveryInfo>("/v1/recovery").await.unwrap().generation;
    request.seen.state.generation = u64::MAX;
    assert_eq!(c.post::<Registered>("/v1/nodes", &request).await.unwrap_err().kind, ProblemKind::Invalid);
    assert_eq!(generation().await, 0);

    request.seen.state.generation = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64 + 1_800_000;
    c.post::<Registered>("/v1/nodes", &request).await.unwrap();
    let first = generation().await;
    c.post::<Registered>("/v1/nodes", &request).await.unwrap();
    assert!(first > request.seen.state.generation);
    assert_eq!(generation().await, first);
}
