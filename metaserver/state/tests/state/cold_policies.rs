//! Cold policies of volumes and types, and passes over whole volumes.

use crate::common::*;
use crate::packs::*;
use levee_meta_state::{
    AttachRepair, DeleteVolumeType, DetachRepair, EnableFeature, OnVolume, PackUnused, PackVolume, SetTypeCold,
    SetTypeStorage, State,
};
use levee_proto::api::*;
use levee_proto::*;

const NARROW: ColdPolicy = ColdPolicy { code: PackCode { data: 2, parity: 2 }, ..POLICY };
const ON_HDDS: ColdPolicy = ColdPolicy { class: Some(DiskClass::Hdd), ..POLICY };
const V: VolumeId = VolumeId(1);

fn refusal(state: &mut State, policy: ColdPolicy) -> Problem {
    let before = state.clone();
    let problem = set_policy(state, "v", Some(policy)).unwrap_err();
    assert_eq!(*state, before);
    problem
}

fn with_plain_volume(mut state: State) -> State {
    create(&mut state, "v", 1 << 30, 3).unwrap();
    state
}

/// Six nodes with an SSD, and four with a hard disk.
fn two_classes() -> State {
    let mut state = cluster_in(&[None; 6]);
    (7..=10).for_each(|number| join(&mut state, number, None, &[DiskClass::Hdd]));
    with_plain_volume(state)
}

fn create_type(state: &mut State, name: &str, class: Option<ClassChoice>, cold: Option<ColdPolicy>) -> bool {
    let storage = StorageSettings { class, copies: None };
    state.apply(&VolumeType { name: name.into(), policy: IoPolicy::default(), storage, cold }).is_ok()
}

fn retype(state: &mut State, name: &str) -> Result<VolumeInfo, Problem> {
    let request = RetypeVolume { volume_type: name.into(), storage: Default::default() };
    state.apply(&OnVolume { name: "v".into(), request })
}

fn set_class(state: &mut State, class: ClassChoice) -> Result<VolumeInfo, Problem> {
    state.apply(&OnVolume { name: "v".into(), request: UpdateVolume { class: Some(class), ..Default::default() } })
}

/// The policy that the gateway is given.
fn ordered(state: &State) -> Option<ColdPolicy> {
    state.volume_versions("v").unwrap().cold?.policy
}

#[test]
fn malformed_policies_are_invalid() {
    let mut state = two_classes();
    let single = ColdPolicy { code: PackCode { data: 2, parity: 1 }, ..POLICY };
    for policy in [
        single,
        ColdPolicy { code: PackCode { data: 1, parity: 2 }, ..POLICY },
        ColdPolicy { code: PackCode { data: 4, parity: 0 }, single_parity: true, ..POLICY },
        ColdPolicy { after_s: 0, ..POLICY },
        ColdPolicy { after_s: u64::MAX, ..POLICY },
        ColdPolicy { hot_bytes: 1, ..POLICY },
    ] {
        assert_eq!(refusal(&mut state, policy).kind, ProblemKind::Invalid, "{policy:?}");
        assert!(!create_type(&mut state, "t", None, Some(policy)), "{policy:?}");
    }
    set_policy(&mut state, "v", Some(ColdPolicy { single_parity: true, ..single })).unwrap();
}

#[test]
fn a_policy_needs_enough_nodes_in_service_and_zones() {
    let mut state = with_plain_volume(cluster_in(&[None; 4]));
    join(&mut state, 5, None, &[DiskClass::Ssd; 3]);
    assert!(refusal(&mut state, POLICY).detail.contains("needs 6 live nodes"));
    join(&mut state, 6, None, &[DiskClass::Ssd]);
    set_policy(&mut state.clone(), "v", Some(POLICY)).unwrap();
    fail(&mut state, DiskId(1));
    assert!(refusal(&mut state, POLICY).detail.contains("5 were found"));

    let mut state = with_plain_volume(cluster_in(&["a", "a", "a", "a", "b", "b", "c"].map(Some)));
    assert!(refusal(&mut state, POLICY).detail.contains("a zone would hold"));
    set_policy(&mut state, "v", Some(NARROW)).unwrap();
}

/// A volume with so many copies, on nodes with these zones and racks, such as "a1". A space stands for none.
fn with_volume_in(places: &[&str], copies: u8) -> State {
    let mut state = cluster_in(&vec![None; places.len()]);
    for (number, place) in (1..).zip(places) {
        let [zone, rack] = [&place[..1], &place[1..]].map(|name| (name != " ").then(|| name.to_string()));
        let node = node_named(&format!("n{number}"), 100 + number, &[(1000 + number, 100)]);
        register(&mut state, &RegisterNode { zone, rack, software: Some(Software::current()), ..node }).unwrap();
    }
    create(&mut state, "v", 1 << 30, copies).unwrap();
    state
}

#[test]
fn a_policy_must_survive_the_loss_of_any_domain_that_the_copies_survive() {
    for (places, copies, lost) in [
        (&[" 1", " 2", " 2", " 3", " 3", " 3", " 3"][..], 3, Some("rack")),
        (&["a1", "a2", "a2", "a3", "a3", "a3"], 3, Some("rack")),
        (&[" 1", " 1", " 1", " 1", "  ", "  "], 3, Some("rack")),
        (&["a ", "a ", "a ", "a ", "  ", "  "], 3, Some("zone")),
        (&[" 1", " 1", " 1", " 2", " 2", " 2"], 2, Some("rack")),
        (&["a ", "a ", "a ", "b ", "b ", "b "], 2, Some("zone")),
        (&[" 1", " 1", " 1", " 2", " 2", " 2"], 3, None),
        (&[" 1", " 2", " 2", " 3", " 3", " 3"], 1, None),
        (&["a1", "a1", "b1", "b1", "c1", "c1"], 3, None),
    ] {
        let refusal = set_policy(&mut with_volume_in(places, copies), "v", Some(POLICY)).err();
        let domain = refusal.as_ref().and_then(|problem| problem.detail.split(' ').nth(1));
        assert_eq!(domain, lost, "{places:?} with {copies} copies: {refusal:?}");
    }
}

#[test]
fn zones_are_uneven_where_a_rack_would_get_too_many_fragments() {
    let mut state = with_volume_in(&["a1", "a1", "a1", "a1", "b1", "b1", "b2", "b2"], 3);
    set_policy(&mut state, "v", Some(POLICY)).unwrap();
    let epoch = reopen(&mut state, "v");
    allocate(&mut state, "v", epoch, &[0]).unwrap();
    let pack = begin(&mut state, "v", 0);
    assert_eq!(pack.fragments.iter().filter(|one| one.node <= NodeId(4)).count(), 2);
    commit(&mut state, "v", 0, &pack);
    let volume = volume(&state, "v");
    assert!(!levee_meta_state::Spread::of(&state).is_crowded(volume, &volume.chunks[&0]), "no move is allowed");
}

#[test]
fn a_policy_needs_enough_disks_of_its_class() {
    let mut state = two_classes();
    assert!(refusal(&mut state, ON_HDDS).detail.contains("class hdd"));
    set_policy(&mut state, "v", Some(POLICY)).unwrap();
    assert!(set_class(&mut state, ClassChoice::Hdd).unwrap_err().detail.contains("class hdd"));
    (11..=12).for_each(|number| join(&mut state, number, None, &[DiskClass::Hdd]));
    fail(&mut state, DiskId(1));
    assert!(refusal(&mut state, ColdPolicy { hot_bytes: 1 << 30, ..ON_HDDS }).detail.contains("class ssd"));

    set_policy(&mut state, "v", Some(ON_HDDS)).unwrap();
    let epoch = reopen(&mut state, "v");
    let chunk = allocate(&mut state, "v", epoch, &[0]).unwrap()[0].chunk;
    let pack = step(&mut state, "v", PackStep::Begin { index: 0, chunk, code: CODE, class: ON_HDDS.class }).reserved;
    let classes = pack.unwrap().fragments.into_iter().map(|one| (one.class, state.disk(one.disk).unwrap().class));
    assert!(classes.eq([(DiskClass::Hdd, DiskClass::Hdd); 6]));
}

#[test]
fn a_daemon_of_an_earlier_release_prevents_policies_and_packs() {
    let mut state = cluster(&[100]);
    (2..=7).for_each(|number| join(&mut state, number, None, &[DiskClass::Ssd]));
    let mut state = with_plain_volume(state);
    assert!(refusal(&mut state, POLICY).detail.contains("node 'n1' runs an earlier release"));
    assert!(!create_type(&mut state, "t", None, Some(POLICY)));
    assert!(create_type(&mut state, "t", None, None));
    assert_eq!(kind(state.apply(&SetTypeCold { name: "t".into(), policy: Some(POLICY) })), ProblemKind::Conflict);
    let epoch = reopen(&mut state, "v");
    allocate(&mut state, "v", epoch, &[0]).unwrap();
    assert_eq!(kind(state.apply(&request(&state, "v", begin_step(&state, "v", 0)))), ProblemKind::Conflict);

    assert!(register(&mut cold_cluster(7), &node_named("old", 9, &[(9, 100)])).is_err());
}

#[test]
fn a_request_that_precedes_the_features_succeeds_when_it_is_retried_with_its_key() {
    let mut state = cluster(&[]);
    assert_eq!(kind(state.check_cold(&POLICY, 3, None)), ProblemKind::Conflict);
    (1..=6).for_each(|number| join(&mut state, number, None, &[DiskClass::Ssd]));
    let mut state = with_plain_volume(state);
    let command = OnVolume { name: "v".into(), request: SetColdPolicy { policy: Some(POLICY) } };
    let request = crate::keys::keyed("k", 0, "f", command.into());
    assert_eq!(kind(state.apply(&request)), ProblemKind::Unavailable);
    Software::current().features.into_iter().for_each(|feature| state.apply(&EnableFeature { feature }).unwrap());
    state.apply(&request).unwrap();
    assert_eq!(ordered(&state), Some(POLICY));
}

#[test]
fn the_packs_of_a_volume_stay_on_hard_disks_if_its_type_says_so() {
    let mut state = two_classes();
    assert!(create_type(&mut state, "cheap", Some(ClassChoice::Hdd), None));
    retype(&mut state, "cheap").unwrap();
    let on_hdds = ColdPolicy { class: Some(DiskClass::Hdd), ..NARROW };
    for policy in [ColdPolicy { class: Some(DiskClass::Ssd), ..NARROW }, ColdPolicy { hot_bytes: 1, ..on_hdds }] {
        assert!(refusal(&mut state, policy).detail.contains("keeps it on hdd"));
    }
    set_policy(&mut state, "v", Some(on_hdds)).unwrap();

    let tiered = ColdPolicy { hot_bytes: 1 << 20, ..on_hdds };
    assert!(create_type(&mut state, "tiered", Some(ClassChoice::Hdd), Some(tiered)));
    retype(&mut state, "tiered").unwrap();
    set_policy(&mut state, "v", Some(ColdPolicy { after_s: 5, ..tiered })).unwrap();
    assert!(retype(&mut state, "cheap").unwrap_err().detail.contains("keeps it on hdd"));
    assert!(create_type(&mut state, "any", None, None));
    retype(&mut state, "any").unwrap();
    let storage = StorageSettings { class: Some(ClassChoice::Hdd), copies: None };
    assert!(
        state.apply(&SetTypeStorage { name: "any".into(), storage }).unwrap_err().detail.contains("keeps it on hdd")
    );
}

#[test]
fn without_a_policy_packs_are_still_merged_and_no_chunk_is_packed() {
    let mut state = cold_cluster(7);
    pack(&mut state, "v", 0);
    let cold = set_policy(&mut state, "v", None).unwrap().cold.unwrap();
    assert_eq!((cold.policy, cold.packs), (None, 1));
    pack(&mut state, "v", 0);
    let other = begin_step(&state, "v", 1);
    assert!(step(&mut state, "v", other).refused.unwrap().contains("no cold policy"));
}

#[test]
fn the_policy_of_a_type_applies_unless_the_volume_has_its_own() {
    let mut state = two_classes();
    assert!(create_type(&mut state, "cold", None, Some(POLICY)) && create_type(&mut state, "plain", None, None));
    let epoch = reopen(&mut state, "v");
    allocate(&mut state, "v", epoch, &[0]).unwrap();
    assert!(retype(&mut state, "cold").unwrap().cold.unwrap().from_type);
    pack(&mut state, "v", 0);

    let number = volume(&state, "v").history().number;
    state.apply(&SetTypeCold { name: "cold".into(), policy: Some(NARROW) }).unwrap();
    assert_eq!((ordered(&state), volume(&state, "v").history().number), (Some(NARROW), number + 1));
    assert!(!set_policy(&mut state, "v", Some(POLICY)).unwrap().cold.unwrap().from_type);
    assert_eq!(ordered(&reload(&state)), Some(POLICY));
    set_policy(&mut state, "v", None).unwrap();
    assert_eq!(ordered(&state), Some(NARROW));

    retype(&mut state, "plain").unwrap();
    state.apply(&DeleteVolumeType { name: "cold".into() }).unwrap();
    assert!(create_type(&mut state, "cold", None, None));
    assert_eq!(retype(&mut state, "cold").unwrap().cold.map(|cold| (cold.policy, cold.packs)), Some((None, 1)));
}

#[test]
fn the_policy_of_a_type_must_fit_the_classes_of_its_volumes() {
    let mut state = two_classes();
    assert!(!create_type(&mut state, "t", Some(ClassChoice::Hdd), Some(POLICY)));
    assert!(create_type(&mut state, "cold", None, Some(POLICY)) && create_type(&mut state, "plain", None, None));
    set_class(&mut state, ClassChoice::Hdd).unwrap();
    assert_eq!(kind(retype(&mut state, "cold")), ProblemKind::Conflict);
    retype(&mut state, "plain").unwrap();
    assert_eq!(kind(state.apply(&SetTypeCold { name: "plain".into(), policy: Some(POLICY) })), ProblemKind::Conflict);
    assert_eq!(kind(state.apply(&SetTypeCold { name: "other".into(), policy: None })), ProblemKind::NotFound);
}

#[test]
fn a_new_volume_or_clone_needs_a_class_that_fits_the_policy_of_its_type() {
    let mut state = two_classes();
    assert!(create_type(&mut state, "t", None, Some(POLICY)));
    let options = VolumeOptions { volume_type: Some("t".into()), ..VolumeOptions::default() };
    let new = |class| CreateVolume {
        name: "w".into(),
        size: 1 << 30,
        copies: Some(3),
        min_copies: 2,
        class,
        options: options.clone(),
    };
    assert!(state.apply(&new(Some(DiskClass::Hdd))).unwrap_err().detail.contains("needs 6 live nodes"));
    state.apply(&new(Some(DiskClass::Ssd))).unwrap();

    set_class(&mut state, ClassChoice::Hdd).unwrap();
    reopen(&mut state, "v");
    crate::pack_operations::take_snapshot(&mut state);
    let (from, names) = (at("v@s"), Family::single("c"));
    let clone = CreateClones { options, ..CreateClones::new(from, names) };
    assert!(state.apply(&clone).unwrap_err().detail.contains("needs 6 live nodes"));
}

#[test]
fn packs_keep_their_class_without_a_policy_until_that_of_the_volume_changes() {
    let mut state = two_classes();
    let class = |state: &State| state.volume_versions("v").unwrap().cold.unwrap().class;
    set_class(&mut state, ClassChoice::Ssd).unwrap();
    set_policy(&mut state, "v", Some(ColdPolicy { class: Some(DiskClass::Hdd), ..NARROW })).unwrap();
    set_policy(&mut state, "v", None).unwrap();
    assert_eq!(class(&state), Some(DiskClass::Hdd));
    set_class(&mut state, ClassChoice::Any).unwrap();
    assert_eq!(class(&state), None);
}

#[test]
fn a_pass_reaches_the_gateway_after_the_type_has_lost_its_policy() {
    let mut state = two_classes();
    assert!(create_type(&mut state, "t", None, Some(POLICY)));
    retype(&mut state, "t").unwrap();
    let epoch = reopen(&mut state, "v");
    allocate(&mut state, "v", epoch, &[0]).unwrap();
    state.apply(&PackVolume { name: "v".into() }).unwrap();
    state.apply(&SetTypeCold { name: "t".into(), policy: None }).unwrap();
    assert!(state.volume_versions("v").unwrap().cold.is_some_and(|orders| orders.pass));
}

fn is_packing(state: &State) -> bool {
    state.volume_versions("v").unwrap().cold.unwrap().pass
}

#[test]
fn a_delayed_end_of_a_pass_does_not_end_the_next() {
    assert_eq!(kind(two_classes().apply(&PackVolume { name: "v".into() })), ProblemKind::Conflict);
    let mut state = cold_cluster(7);
    let [first, second] = [(); 2].map(|()| {
        assert!(state.apply(&PackVolume { name: "v".into() }).unwrap().cold.unwrap().packing);
        PackStep::EndPass { number: volume(&state, "v").history().number }
    });
    step(&mut state, "v", first);
    assert!(is_packing(&state));
    step(&mut state, "v", second);
    assert!(!is_packing(&state));
}

#[test]
fn a_failed_pass_is_reported_until_the_next_pack() {
    let mut state = cold_cluster(7);
    state.apply(&PackVolume { name: "v".into() }).unwrap();
    let number = volume(&state, "v").history().number;
    step(&mut state, "v", PackStep::FailPass { number, problem: "no\u{1b} room".into() });
    let problem = |state: &State| state.volume_named("v").unwrap().cold.unwrap().problem;
    assert_eq!((is_packing(&state), problem(&reload(&state)).as_deref()), (false, Some("no room")));
    pack(&mut state, "v", 0);
    assert_eq!(problem(&state), None);
}

#[test]
fn an_unused_volume_gets_one_pass_after_each_use_and_each_change_of_its_policy() {
    let mut state = cold_cluster(7);
    state.apply(&PackUnused { volume: V }).unwrap();
    state.apply(&PackUnused { volume: VolumeId(99) }).unwrap();
    assert!(!is_packing(&state), "it is in use");
    let uses: [fn(&mut State); 3] = [
        |_| {},
        |state| assert!(reopen(state, "v") > Epoch(1)),
        |state| drop(set_policy(state, "v", Some(NARROW)).unwrap()),
    ];
    for used in uses {
        used(&mut state);
        detach(&mut state, "v");
        state.apply(&PackUnused { volume: V }).unwrap();
        assert!(is_packing(&state));
        state.apply(&AttachRepair { volume: V, node: NodeId(1) }).unwrap();
        open(&mut state, "v", 101).unwrap();
        let number = volume(&state, "v").history().number;
        step(&mut state, "v", PackStep::EndPass { number });
        let attachment = attachment(&state, "v").attachment;
        state.apply(&DetachRepair { volume: V, attachment }).unwrap();
        state.apply(&PackUnused { volume: V }).unwrap();
        assert!(!is_packing(&state));
    }
}

#[test]
fn a_retype_is_checked_against_the_policy_that_applies_afterwards() {
    let mut state = two_classes();
    assert!(create_type(&mut state, "wide", None, Some(POLICY)));
    assert!(create_type(&mut state, "narrow", Some(ClassChoice::Hdd), Some(NARROW)));
    retype(&mut state, "wide").unwrap();
    assert_eq!(retype(&mut state.clone(), "narrow").unwrap().cold.unwrap().policy, Some(NARROW));
    set_policy(&mut state, "v", Some(POLICY)).unwrap();
    assert_eq!(kind(retype(&mut state, "narrow")), ProblemKind::Conflict);
}
