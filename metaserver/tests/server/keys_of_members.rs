//! Members whose key providers differ.

use crate::common::*;
use levee_proto::api::*;
use serde_json::json;

const KEY: &str = "/v1/projects/default/key";
const ROTATE: &str = "/v1/projects/default/key/rotate";

fn write_key(group: &Group, file: &str, digit: &str) {
    std::fs::write(group.base.path().join(file), digit.repeat(64)).unwrap();
}

/// The provider `shared` has one file for all members; `own` has the file `own-ID`.
fn add_providers(member: &mut Member, id: usize) {
    let base = member.dir.parent().unwrap().display().to_string();
    let own = format!("--key-provider=own=file:{base}/own-{id}");
    member.change_args("", &[&own, &format!("--key-provider=shared=file:{base}/shared")]);
}

async fn start(size: usize) -> Group {
    let mut group = Group::start(size, &[]).await;
    write_key(&group, "shared", "a");
    for (id, member) in (1..).zip(&mut group.members) {
        member.kill();
        add_providers(member, id);
    }
    group.members.iter_mut().for_each(Member::start);
    assert!(group.ready().await);
    group
}

async fn new_key(c: &Client, path: &str, provider: &str) -> Result<KeyInfo, Problem> {
    insist("a leader", async || c.post(path, &json!({ "provider": provider })).await).await
}

async fn key_condition(c: &Client, member: usize) -> Option<Condition> {
    let health: Health = patiently("the health", async || c.get("/v1/health").await.ok()).await;
    let key = ConditionKey { kind: EventKind::Member, subject: member.to_string(), word: ConditionWord::Failed };
    health.conditions.into_iter().find(|condition| condition.key() == key)
}

#[tokio::test]
async fn every_voter_confirms_a_new_key_and_is_checked_afterwards() {
    let mut group = start(3).await;
    let c = group.client(0);
    let leader = patiently("a leader", async || c.get::<Members>("/v1/members").await.ok()).await.leader as usize;
    let (c, odd) = (group.client(leader - 1), leader % 3 + 1);
    (1..=3).for_each(|id| write_key(&group, &format!("own-{id}"), if id == odd { "c" } else { "b" }));
    let assert_refused = |result: Result<KeyInfo, Problem>, why: &str| {
        let Problem { detail, .. } = result.unwrap_err();
        assert!(detail.contains(&format!("meta server {odd} {why}")), "{detail}");
    };
    assert_refused(new_key(&c, KEY, "own").await, "cannot unwrap");
    assert_eq!(c.get::<KeyInfo>(KEY).await.unwrap_err().kind, ProblemKind::NotFound);
    new_key(&c, KEY, "shared").await.unwrap();
    assert_refused(new_key(&c, ROTATE, "own").await, "cannot unwrap");
    group.members[odd - 1].kill();
    c.delete(KEY).await.unwrap();
    let first = new_key(&c, KEY, "shared").await.expect("a first key needs only a majority");
    assert_refused(new_key(&c, ROTATE, "shared").await, "does not respond");
    assert_eq!(c.get::<KeyInfo>(KEY).await.unwrap(), first);

    write_key(&group, &format!("own-{odd}"), "b");
    group.members[odd - 1].start();
    assert!(group.ready().await);
    new_key(&c, ROTATE, "own").await.unwrap();
    patiently("the rotation", async || c.get::<KeyInfo>(KEY).await.ok().filter(|key| !key.rotating)).await;

    group.members[odd - 1].kill();
    write_key(&group, &format!("own-{odd}"), "c");
    group.members[odd - 1].start();
    let condition = patiently("a condition", async || key_condition(&c, odd).await).await;
    assert!(condition.severity == Severity::Warning && condition.text.contains("another master key"), "{condition:?}");
    assert!(c.get::<KeyInfo>(KEY).await.unwrap().provider_failing);
}

#[tokio::test]
async fn a_new_member_gets_its_vote_when_it_can_unwrap_the_keys() {
    let group = start(1).await;
    let c = group.client(0);
    write_key(&group, "own-1", "b");
    new_key(&c, KEY, "own").await.unwrap();
    let mut new = Member::joining(&group, 2, &[]);
    add_providers(&mut new, 2);
    new.start();
    patiently("a condition", async || key_condition(&c, 2).await).await;
    let role = async || Some(c.get::<Members>("/v1/members").await.ok()?.members.get(1)?.role);
    assert_eq!(role().await, Some(MemberRole::Learner));
    write_key(&group, "own-2", "b");
    patiently("its vote", async || role().await.filter(|role| *role == MemberRole::Voter)).await;
    patiently("the condition's end", async || key_condition(&c, 2).await.is_none().then_some(())).await;
}
