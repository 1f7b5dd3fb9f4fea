//! The record of the front end that wrote last.

use crate::common::*;
use levee_meta_state::{BeginMigration, Detach, OnVolume, Reassign, Reassignment, SetNodeSoftware, State};
use levee_proto::api::*;
use levee_proto::{Epoch, NodeId, VolumeId};

fn claim(state: &mut State, node: u32, tenure: u64, claim: Claim) -> Result<Claimed, Problem> {
    let request = ClaimVolume { node: NodeId(node), incarnation: uuid(100 + u64::from(node)), tenure, claim };
    state.apply(&OnVolume { name: "v".into(), request })
}

/// Moves the volume to a node, and returns its tenure and what the gateway learns.
fn serve(state: &mut State, node: u64) -> (u64, OpenedVolume) {
    state.apply(&Detach { name: "v".into() }).unwrap();
    let tenure = attach(state, "v", Some(&format!("n{node}"))).unwrap().attachment.unwrap().tenure();
    (tenure, open(state, "v", 100 + node).unwrap())
}

/// A volume on n1 that has been written.
fn written() -> (State, u64, Writer) {
    let mut state = cluster(&[9, 9, 9]);
    create(&mut state, "v", 1 << 20, 3).unwrap();
    let (tenure, opened) = serve(&mut state, 1);
    assert_eq!(opened.writer, Some(Writer::default()));
    let writer = Writer { front_end: 7, epoch: opened.epoch, turn: 2, is_uncertain: false };
    claim(&mut state, 1, tenure, Claim::Writer(writer)).unwrap();
    (state, tenure, writer)
}

#[test]
fn the_record_outlives_attachments_and_late_requests() {
    let (mut state, tenure, writer) = written();
    claim(&mut state, 1, tenure, Claim::Writer(Writer { front_end: 8, turn: 1, ..writer })).unwrap();
    let (next, opened) = serve(&mut state, 1);
    for tenure in [tenure, next] {
        let late = Claim::Writer(Writer { front_end: 8, turn: 3, ..writer });
        assert_eq!(kind(claim(&mut state, 1, tenure, late)), ProblemKind::Fenced);
    }
    assert_eq!((opened.writer, serve(&mut state, 2).1.writer), (Some(writer), Some(writer)));
}

#[test]
fn a_daemon_that_does_not_report_writers_makes_the_record_uncertain() {
    let (mut state, _, writer) = written();
    let software = Software { version: "0.2.0".into(), commit: None, features: Default::default() };
    state.apply(&SetNodeSoftware { node: NodeId(2), incarnation: uuid(102), software }).unwrap();
    serve(&mut state, 2);
    let (tenure, opened) = serve(&mut state, 1);
    assert_eq!(opened.writer, Some(Writer { is_uncertain: true, ..writer }));
    let next = Writer { epoch: opened.epoch, ..writer };
    claim(&mut state, 1, tenure, Claim::Writer(next)).unwrap();
    assert_eq!(serve(&mut state, 1).1.writer, Some(next));
}

#[test]
fn the_writers_of_a_source_do_not_count_on_its_target() {
    let (mut state, source, writer) = written();
    let command = BeginMigration { name: "v".into(), node: "n2".into(), alive: everyone(&state) };
    let target = state.apply(&command).unwrap().migration.unwrap().id;
    let awaited = |state: &State, node| state.intent(NodeId(node), 0).unwrap().standby[0].writer;
    assert_eq!(awaited(&state, 2), None);
    let early = |epoch: Epoch| Claim::Writer(Writer { front_end: 8, epoch, turn: 9, is_uncertain: false });
    assert_eq!(kind(claim(&mut state, 2, target, early(writer.epoch))), ProblemKind::Fenced);

    claim(&mut state, 2, target, Claim::Read).unwrap();
    let borrowed = open(&mut state, "v", 102).unwrap();
    assert_eq!((borrowed.writer, awaited(&state, 1)), (Some(Writer::default()), Some(writer)));
    assert_eq!(kind(claim(&mut state, 2, target, early(borrowed.epoch))), ProblemKind::Conflict);
    claim(&mut state, 1, source, Claim::Write).unwrap();
    assert_eq!(open(&mut state, "v", 101).unwrap().writer, Some(writer));

    claim(&mut state, 2, target, Claim::Write).unwrap();
    assert_eq!(open(&mut state, "v", 102).unwrap().writer, Some(Writer::default()));
}

fn reassign(state: &mut State, node: u32, why: Reassignment) {
    let user = state.volume(VolumeId(1)).unwrap().user().unwrap();
    state.apply(&Reassign::new(VolumeId(1), user, NodeId(node), why)).unwrap();
}

fn fail_over(state: &mut State, node: u32) {
    let request = UpdateVolume { failover: Some("any".into()), ..UpdateVolume::default() };
    state.apply(&OnVolume { name: "v".into(), request }).unwrap();
    reassign(state, node, Reassignment::Failover);
}

/// The gateway is not reopened for the new user, so it still sends the former user's tenure.
#[test]
fn a_user_who_connects_after_a_failover_is_recorded() {
    let (mut state, tenure, former) = written();
    fail_over(&mut state, 2);
    let writer = Writer { front_end: 8, epoch: open(&mut state, "v", 102).unwrap().epoch, ..former };
    reassign(&mut state, 2, Reassignment::Keep);
    assert_eq!(kind(claim(&mut state, 1, tenure, Claim::Writer(writer))), ProblemKind::Fenced, "another node");
    assert_eq!(kind(claim(&mut state, 2, tenure, Claim::Writer(former))), ProblemKind::Fenced, "another epoch");
    assert_eq!(kind(claim(&mut state, 2, tenure - 1, Claim::Writer(writer))), ProblemKind::Fenced, "another tenure");
    assert_eq!(kind(claim(&mut state, 2, tenure, Claim::Write)), ProblemKind::Fenced, "another claim");
    claim(&mut state, 2, tenure, Claim::Writer(writer)).unwrap();

    let command = BeginMigration { name: "v".into(), node: "n3".into(), alive: everyone(&state) };
    state.apply(&command).unwrap();
    let next = Writer { front_end: 9, turn: writer.turn + 1, ..writer };
    claim(&mut state, 2, tenure, Claim::Writer(next)).unwrap();
    assert_eq!(serve(&mut state, 1).1.writer, Some(next));
}

/// A restarted daemon opens the socket that its intent names, and the guest reconnects to the one that it knows.
#[test]
fn a_user_who_connects_after_a_failover_keeps_its_socket() {
    let (mut state, ..) = written();
    let command = BeginMigration { name: "v".into(), node: "n2".into(), alive: everyone(&state) };
    let target = state.apply(&command).unwrap().migration.unwrap().id;
    claim(&mut state, 2, target, Claim::Write).unwrap();
    fail_over(&mut state, 3);
    let before = state.intent(NodeId(3), 0).unwrap();
    assert_eq!(before.attach[0].tenure, Tenure { id: target, second_socket: true });
    reassign(&mut state, 3, Reassignment::Keep);
    let after = state.intent(NodeId(3), 0).unwrap();
    assert_eq!(after.attach[0].tenure, Tenure { id: before.attach[0].attachment, second_socket: true });
    assert!(after.revision > before.revision);
}
