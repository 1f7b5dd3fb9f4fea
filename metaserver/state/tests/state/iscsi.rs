//! Initiators, the claims of targets, and persistent reservations.

use crate::common::*;
use crate::random::{aim, command, volume_name};
use levee_meta_state::{
    Allow, Attach, BeginMigration, Command, Detach, Disallow, EnableFeature, OnNode, OnVolume, Reassign, Reassignment,
    Recover, Rollback, State, TrashVolume,
};
use levee_proto::NodeId;
use levee_proto::api::*;
use proptest::prelude::*;

fn on<R>(name: &str, request: R) -> OnVolume<R> {
    OnVolume { name: name.into(), request }
}

fn allow(host: usize) -> Allow {
    let random = ChapSecret(format!("random-secret-{host}"));
    Allow { initiator: format!("iqn.2026-01.test:{host}"), settings: AllowInitiator::default(), random, confirms: true }
}

/// Three nodes of this release, and the volume `v` with one initiator.
fn exported() -> State {
    let mut state = cluster(&[]);
    for node in 1..=3 {
        let request = node_named(&format!("n{node}"), 100 + node, &[(1000 + node, 100)]);
        register(&mut state, &RegisterNode { software: Some(Software::current()), ..request }).unwrap();
    }
    create(&mut state, "v", 1 << 30, 3).unwrap();
    state.apply(&on("v", allow(0))).unwrap();
    assert_eq!(kind(claim(&mut state, "n1")), ProblemKind::Unavailable, "gateways may not confirm reads yet");
    state.apply(&EnableFeature { feature: FEATURE_CONFIRMED_READS.into() }).unwrap();
    state
}

fn claim_of(state: &State, name: &str, node: &str) -> OnVolume<ClaimForTarget> {
    let found = state.volume_named(name).ok();
    let replaces = found.as_ref().filter(|it| it.is_served_by_target()).map(|_| attachment(state, name).attachment);
    on(name, ClaimForTarget { volume: found.map(|it| it.id).unwrap_or_default(), node: node.into(), replaces })
}

fn claim(state: &mut State, node: &str) -> Result<VolumeInfo, Problem> {
    state.apply(&claim_of(state, "v", node))
}

fn table(revision: u64, key: u64) -> Reservations {
    let one = KeyRegistration { initiator: allow(0).initiator, isid: None, key: format!("{key:016x}"), holder: true };
    let reservation = Some(ReservationType::WriteExclusive);
    Reservations { revision, registrations: vec![one], reservation, ..Reservations::default() }
}

fn store(state: &mut State, tenure: u64, reservations: Reservations) -> Result<(), Problem> {
    state.apply(&on("v", SetReservations { tenure, reservations }))
}

#[test]
fn only_a_shared_volume_has_several_initiators_and_at_most_sixteen() {
    let mut state = exported();
    assert_eq!(kind(state.apply(&on("v", allow(1)))), ProblemKind::Conflict);
    state.apply(&on("v", SetSharing { shared: true })).unwrap();
    (0..16).for_each(|host| drop(state.apply(&on("v", allow(host))).unwrap()));
    assert_eq!(kind(state.apply(&on("v", allow(16)))), ProblemKind::Conflict);
    assert_eq!(kind(state.apply(&on("v", SetSharing { shared: false }))), ProblemKind::Conflict);
    let again = Allow { random: allow(7).random, ..allow(0) };
    let shown = state.apply(&on("v", again)).unwrap();
    assert_eq!(state.iscsi_login("v", &allow(0).initiator).unwrap().secret, allow(0).random);
    assert!(!serde_json::to_string(&shown).unwrap().contains("secret") && !format!("{state:?}").contains("random-"));
}

#[test]
fn each_claim_fences_the_earlier_target_and_gets_its_reservations() {
    let mut state = exported();
    let (first, outdated) = (claim(&mut state, "n1").unwrap(), claim_of(&state, "v", "n3"));
    let tenure = attachment(&state, "v").tenure();
    assert!(open(&mut state, "v", 101).unwrap().confirm_reads);
    store(&mut state, tenure, table(1, 1)).unwrap();
    store(&mut state, tenure, table(2, 2)).unwrap();
    store(&mut state, tenure, table(2, 2)).expect("a repetition");
    assert_eq!(kind(store(&mut state, tenure, table(1, 1))), ProblemKind::Conflict, "a late repetition");
    let second = claim(&mut state, "n2").unwrap();
    assert!(second.seizures != first.seizures && second.iscsi.unwrap().reservations == table(2, 2));
    assert_eq!(kind(state.apply(&outdated)), ProblemKind::Conflict);
    assert_eq!(kind(store(&mut state, tenure, table(3, 3))), ProblemKind::Fenced);
    assert!(state.apply(&on("v", ReleaseFromTarget { tenure })).unwrap().is_served_by_target());
}

#[test]
fn after_each_recovery_a_volume_waits_until_all_its_initiators_are_confirmed_or_removed() {
    let mut state = exported();
    state.apply(&on("v", SetSharing { shared: true })).unwrap();
    for at_ms in [1000, 2000] {
        state.apply(&on("v", allow(1))).unwrap();
        claim(&mut state, "n1").unwrap();
        let tenure = attachment(&state, "v").tenure();
        state.apply(&Recover { at_ms }).unwrap();
        assert_eq!(kind(store(&mut state, tenure, table(1, 1))), ProblemKind::Fenced);
        state.apply(&on("v", Allow { random: allow(7).random, ..allow(0) })).unwrap();
        assert_eq!(state.iscsi_login("v", &allow(0).initiator).unwrap().secret, allow(0).random);
        // A driver fetches the secret in this way.
        state.apply(&on("v", Allow { confirms: false, ..allow(1) })).unwrap();
        assert_eq!(Vec::from_iter(state.unconfirmed_initiators()), [("v", &[allow(1).initiator][..])]);
        assert_eq!(kind(claim(&mut state, "n1")), ProblemKind::Conflict);
        state.apply(&on("v", Disallow { initiator: Some(allow(1).initiator) })).unwrap();
        assert!(claim(&mut state, "n1").unwrap().is_served_by_target());
    }
}

#[test]
fn initiators_exclude_other_users_also_between_their_logins() {
    let mut state = exported();
    snapshot(&mut state, &["v@s"]).unwrap();
    let import = BeginJob { id: uuid(1), kind: JobKind::Import, by: "levee volume import".into(), stream: None };
    let others: [Command; 6] = [
        Attach { name: "v".into(), node: None, alive: everyone(&state) }.into(),
        BeginMigration { name: "v".into(), node: "n2".into(), alive: everyone(&state) }.into(),
        Rollback(at("v@s")).into(),
        TrashVolume { name: "v".into() }.into(),
        on("v", ResizeVolume { size: 1 << 29, allow_shrink: true }).into(),
        on("v", import).into(),
    ];
    let refuses = |state: &mut State, command: &Command| {
        let problem = state.apply(command).unwrap_err();
        assert!(problem.detail.contains("used over iSCSI"), "{command:?}: {problem}");
    };
    others.iter().for_each(|command| refuses(&mut state, command));
    let id = claim(&mut state, "n1").unwrap().id;
    others.iter().for_each(|command| refuses(&mut state, command));
    let user = state.volume(id).unwrap().user().unwrap().clone();
    for why in [Reassignment::Resume, Reassignment::Seize] {
        refuses(&mut state, &Reassign::new(id, &user, NodeId(2), why).into());
    }
}

#[test]
fn the_last_initiator_takes_attachment_and_reservations_along_and_a_guest_keeps_initiators_out() {
    let mut state = exported();
    let tenure = claim(&mut state, "n1").unwrap().attachment.unwrap().tenure();
    store(&mut state, tenure, table(1, 1)).unwrap();
    let after = state.apply(&on("v", Disallow { initiator: Some(allow(0).initiator) })).unwrap();
    assert_eq!((after.attachment, after.iscsi, state.exported_volumes().count()), (None, None, 0));
    attach(&mut state, "v", Some("n1")).unwrap();
    assert!(!open(&mut state, "v", 101).unwrap().confirm_reads);
    assert_eq!(kind(state.apply(&on("v", allow(1)))), ProblemKind::Conflict);
    state.apply(&Detach { name: "v".into() }).unwrap();
    assert_eq!(state.apply(&on("v", allow(1))).unwrap().iscsi.unwrap().reservations, Reservations::default());
}

#[test]
fn malformed_names_secrets_portals_and_tables_are_refused() {
    let mut state = exported();
    let portal = |text: &str| OnNode {
        node: NodeId(1),
        request: SetPortal { address: Some(text.into()), ..Default::default() },
    };
    let without_holder = Reservations { registrations: Vec::new(), ..table(1, 1) };
    let commands: [Command; 6] = [
        on("v", Allow { initiator: "host".into(), ..allow(0) }).into(),
        on("v", Allow { initiator: "iqn.a b".into(), ..allow(0) }).into(),
        on("v", Allow { random: ChapSecret("short".into()), ..allow(0) }).into(),
        portal("0.0.0.0:3260").into(),
        portal("host:3260").into(),
        on("v", SetReservations { tenure: 1, reservations: without_holder }).into(),
    ];
    commands.iter().for_each(|command| assert_eq!(kind(state.apply(command)), ProblemKind::Invalid, "{command:?}"));
}

fn iscsi_command(state: &State, name: &str, choice: usize) -> Command {
    let volume = state.volume_named(name).ok();
    let tenure = volume.as_ref().and_then(|it| Some(it.attachment.as_ref()?.tenure())).unwrap_or(0);
    let revision = volume.and_then(|it| Some(it.iscsi?.reservations.revision)).unwrap_or(0);
    match choice {
        0..3 => on(name, allow(choice)).into(),
        3..6 => claim_of(state, name, &format!("n{}", choice - 2)).into(),
        6 | 7 => on(name, SetSharing { shared: choice == 6 }).into(),
        8 => on(name, Disallow { initiator: Some(allow(0).initiator) }).into(),
        9 => on(name, ReleaseFromTarget { tenure }).into(),
        _ => on(name, SetReservations { tenure, reservations: table(revision + 1, 1) }).into(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn among_any_other_commands_the_state_stays_consistent(
        steps in proptest::collection::vec((command(), volume_name(), 0..12usize), 150)
    ) {
        let mut state = exported();
        for (other, name, choice) in steps {
            drop(state.apply(&aim(other, &state)));
            let (before, command) = (state.clone(), iscsi_command(&state, &name, choice));
            prop_assert!(state.apply(&command).is_ok() || state == before, "{command:?} was refused, with an effect");
            prop_assert_eq!(state.check(), Ok(()), "{:?}", command);
            for exported in state.exported_volumes() {
                let volume = state.volume_named(&exported.name).unwrap();
                let is_user = |it: &Attachment| !it.repair && it.temporary.is_none_or(|used| !used.movable);
                prop_assert!(volume.is_served_by_target() || !volume.attachment.as_ref().is_some_and(is_user));
            }
        }
    }
}

#[test]
fn a_target_has_a_private_socket() {
    let mut state = exported();
    state.apply(&EnableFeature { feature: FEATURE_PRIVATE_SOCKETS.into() }).unwrap();
    let node = claim(&mut state, "n1").unwrap().attachment.unwrap().node;
    assert!(state.intent(node, 0).unwrap().attach[0].private_socket);
}
