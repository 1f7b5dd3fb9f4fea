//! Attachments that commands make for their own work.

use crate::common::*;
use levee_meta_state::{
    Attach, AttachAndKeep, AttachTemporarily, BeginMigration, DetachOwned, DetachTenure, EnableFeature, OnVolume, State,
};
use levee_proto::api::*;

fn borrow(state: &mut State, name: &str, owner: u64, movable: bool) -> VolumeInfo {
    let attach = Attach { name: name.into(), node: Some("n1".into()), alive: everyone(state) };
    state.apply(&AttachTemporarily { attach, temporary: TemporaryUse { owner: uuid(owner), movable } }).unwrap()
}

/// The node that the volume stays attached to.
fn release(state: &mut State, name: &str, owner: u64) -> Option<String> {
    let volume = state.apply(&DetachOwned { name: name.into(), owner: uuid(owner) }).unwrap();
    state.check().unwrap();
    volume.attachment.map(|attachment| attachment.node_name)
}

#[test]
fn only_the_owner_ends_a_temporary_attachment() {
    for name in ["golden", "golden@s"] {
        let mut state = detached_golden();
        assert_eq!(borrow(&mut state, name, 1, false).attachment_owner(), Some(uuid(1)));
        assert_eq!(borrow(&mut state, name, 2, false).attachment_owner(), Some(uuid(1)), "the first one keeps it");
        assert_eq!(release(&mut state, name, 2).as_deref(), Some("n1"));
        assert_eq!(release(&mut state, name, 1), None);
        assert_eq!(borrow(&mut state, name, 2, false).attachment_owner(), Some(uuid(2)));
        assert_eq!(release(&mut state, name, 1).as_deref(), Some("n1"));
        assert_eq!(release(&mut state, name, 2), None);

        attach(&mut state, name, Some("n1")).unwrap();
        assert_eq!(release(&mut state, name, 2).as_deref(), Some("n1"));
        assert_eq!(borrow(&mut state, name, 3, true).attachment_owner(), None, "it is the user's");
        assert_eq!(release(&mut state, name, 3).as_deref(), Some("n1"));
    }
}

#[test]
fn a_session_ends_only_its_own_tenure_and_only_if_nobody_keeps_it() {
    for name in ["golden", "golden@s"] {
        let mut state = detached_golden();
        let stays = |state: &mut State, tenure, unless_kept| {
            state.apply(&DetachTenure { name: name.into(), tenure, unless_kept }).unwrap().attachment.is_some()
        };
        let first = attach(&mut state, name, Some("n1")).unwrap().attachment.unwrap().tenure();
        state.apply(&AttachAndKeep(Attach { name: name.into(), node: None, alive: everyone(&state) })).unwrap();
        assert!(stays(&mut state, first, true) && !stays(&mut state, first, false));
        let second = attach(&mut state, name, Some("n1")).unwrap().attachment.unwrap().tenure();
        assert!(stays(&mut state, first, false) && !stays(&mut state, second, true));
    }
}

#[test]
fn a_user_takes_a_temporary_attachment_over() {
    for name in ["golden", "golden@s"] {
        for (node, movable) in [(None, false), (Some("n1"), false), (Some("n2"), true)] {
            let mut state = detached_golden();
            let before = borrow(&mut state, name, 1, movable).attachment.unwrap();
            let after = attach(&mut state, name, node).unwrap().attachment.unwrap();
            assert_eq!((after.temporary, after.attachment != before.attachment), (None, movable));
            assert_eq!(release(&mut state, name, 1).as_deref(), node.or(Some("n1")));
        }
    }
}

#[test]
fn a_transfer_is_not_moved_and_an_import_is_not_taken_over() {
    for (job, node) in [(JobKind::Export, "n2"), (JobKind::Import, "n1")] {
        let mut state = detached_golden();
        let request = BeginJob { id: uuid(1), kind: job, by: "levee".into(), stream: None };
        state.apply(&OnVolume { name: "golden".into(), request }).unwrap();
        borrow(&mut state, "golden", 1, false);
        let before = state.clone();
        assert_eq!(kind(attach(&mut state, "golden", Some(node))), ProblemKind::Conflict);
        assert_eq!(state, before);
        let taken = attach(&mut state, "golden", None).map(|volume| volume.job);
        assert_eq!(taken.ok(), (job == JobKind::Export).then_some(None));
    }
}

#[test]
fn only_a_user_gets_the_usual_socket() {
    for (movable, is_enabled) in [(false, true), (true, true), (false, false)] {
        let (mut state, name) = (cluster(&[]), "v");
        let node = RegisterNode { software: Some(Software::current()), ..node_named("n1", 101, &[(1001, 100)]) };
        let node = register(&mut state, &node).unwrap().node;
        if is_enabled {
            state.apply(&EnableFeature { feature: FEATURE_PRIVATE_SOCKETS.into() }).unwrap();
        }
        create(&mut state, name, 1 << 30, 1).unwrap();
        borrow(&mut state, name, 1, movable);
        let migration = BeginMigration { name: name.into(), node: "n1".into(), alive: everyone(&state) };
        assert_eq!(state.apply(&migration).unwrap_err().detail.contains("has no user"), is_enabled);
        let before = state.intent(node, 0).unwrap().attach.remove(0);
        attach(&mut state, name, None).unwrap();
        let after = state.intent(node, 0).unwrap().attach.remove(0);
        assert_eq!((before.private_socket, after.private_socket), (is_enabled, false));
        assert_eq!(before.attachment != after.attachment, is_enabled, "a socket moves only with a new attachment");
        assert_eq!(release(&mut state, name, 1).as_deref(), Some("n1"));
    }
}
