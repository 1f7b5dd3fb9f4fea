//! Who gets a volume during a live migration.

use crate::common::*;
use levee_meta_state::{BeginMigration, Detach, OnVolume, State};
use levee_proto::NodeId;
use levee_proto::api::*;

fn begin(state: &mut State, node: &str) -> Result<MigrationInfo, Problem> {
    let command = BeginMigration { name: "v".into(), node: node.into(), alive: everyone(state) };
    state.apply(&command).map(|volume| *volume.migration.unwrap())
}

/// A volume on its way from n1 to n2.
fn migrating() -> (State, MigrationInfo) {
    let mut state = cluster(&[9, 9, 9]);
    create(&mut state, "v", 1 << 20, 3).unwrap();
    assert_eq!(kind(begin(&mut state, "n2")), ProblemKind::Conflict, "detached");
    attach(&mut state, "v", Some("n1")).unwrap();
    assert_eq!(kind(begin(&mut state, "n1")), ProblemKind::Conflict, "there already");
    let pending = begin(&mut state, "n2").unwrap();
    (state, pending)
}

fn claim(state: &mut State, node: u32, tenure: u64, claim: Claim) -> Result<Claimed, Problem> {
    let request = ClaimVolume { node: NodeId(node), incarnation: uuid(100 + u64::from(node)), tenure, claim };
    let claimed = state.apply(&OnVolume { name: "v".into(), request });
    state.check().unwrap();
    claimed
}

fn cancel(state: &mut State, migration: Option<u64>) -> String {
    let request = EndMigration { keep: MigrationSide::Source, migration };
    state.apply(&OnVolume { name: "v".into(), request }).unwrap().attachment.unwrap().node_name
}

fn standby(state: &State, node: u32) -> Option<Tenure> {
    state.intent(NodeId(node), 0).unwrap().standby.first().map(|want| want.tenure)
}

#[test]
fn reads_borrow_and_the_first_write_decides() {
    let (mut state, MigrationInfo { id, source_tenure, .. }) = migrating();
    assert_eq!((standby(&state, 1), standby(&state, 2)), (None, Some(Tenure { id, second_socket: true })));
    assert!(claim(&mut state, 2, id, Claim::Read).unwrap().borrowed);
    assert_eq!(standby(&state, 1), Some(Tenure { id: source_tenure, second_socket: false }));
    assert!(!claim(&mut state, 1, source_tenure, Claim::Write).unwrap().borrowed);
    let taken = claim(&mut state, 2, id, Claim::Write).unwrap();
    assert!(!taken.borrowed);
    assert_eq!(claim(&mut state, 2, id, Claim::Write), Ok(taken), "the answer may have been lost");
    assert_eq!(kind(claim(&mut state, 1, source_tenure, Claim::Read)), ProblemKind::Fenced);
    assert_eq!((cancel(&mut state, None).as_str(), standby(&state, 1)), ("n2", None));
    begin(&mut state, "n1").unwrap();
    assert!(!standby(&state, 1).unwrap().second_socket);
    assert_eq!(kind(claim(&mut state, 1, source_tenure, Claim::Write)), ProblemKind::Fenced, "a late claim");
}

#[test]
fn a_cancelled_target_gets_nothing() {
    let (mut state, pending) = migrating();
    claim(&mut state, 2, pending.id, Claim::Read).unwrap();
    assert_eq!(cancel(&mut state, Some(pending.id + 1)), "n2", "another migration was meant");
    assert_eq!(cancel(&mut state, Some(pending.id)), "n1");
    assert_eq!(attachment(&state, "v").tenure(), pending.source_tenure);
    let next = begin(&mut state, "n2").unwrap();
    assert_eq!(kind(claim(&mut state, 2, pending.id, Claim::Arrival)), ProblemKind::Fenced);
    state.apply(&Detach { name: "v".into() }).unwrap();
    assert_eq!(kind(claim(&mut state, 2, next.id, Claim::Arrival)), ProblemKind::Fenced);
}

#[test]
fn others_have_to_wait() {
    let (mut state, pending) = migrating();
    assert_eq!(begin(&mut state, "n2").as_ref(), Ok(&pending));
    assert_eq!(kind(begin(&mut state, "n3")), ProblemKind::Conflict);
    assert_eq!(kind(resize(&mut state, "v", 2 << 20, false)), ProblemKind::Conflict);
    assert_eq!(kind(claim(&mut state, 3, pending.id, Claim::Arrival)), ProblemKind::Fenced);
    assert_eq!(kind(claim(&mut state, 2, pending.id, Claim::Listening("a\nb".into()))), ProblemKind::Invalid);
}

#[test]
fn daemons_can_tell_the_users_of_a_migration_apart() {
    let (mut state, _) = migrating();
    assert_eq!(state.served_or_awaited(NodeId(2)), 1);
    let awaited = |state: &State, node| state.intent(NodeId(node), 0).unwrap().standby[0].seizures;
    let (source, cancelled) = (open(&mut state, "v", 101).unwrap().seizures, awaited(&state, 2));
    cancel(&mut state, None);
    let pending = begin(&mut state, "n2").unwrap();
    let target = awaited(&state, 2);
    assert!(target != source && target != cancelled);
    claim(&mut state, 2, pending.id, Claim::Read).unwrap();
    assert_eq!((awaited(&state, 1), open(&mut state, "v", 102).unwrap().seizures), (source, target));
    claim(&mut state, 2, pending.id, Claim::Write).unwrap();
    state.apply(&Detach { name: "v".into() }).unwrap();
    attach(&mut state, "v", Some("n1")).unwrap();
    assert_eq!(open(&mut state, "v", 101).unwrap().seizures, target);
}
