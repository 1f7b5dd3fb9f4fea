//! Volume types, and the I/O limits of volumes and projects.

use crate::common::*;
use levee_meta_state::{DeleteVolumeType, OnVolume, SetProjectQos, State, UpdateVolumeType};
use levee_proto::NodeId;
use levee_proto::api::*;

fn policy(iops: u64, iops_per_gib: Option<u64>) -> IoPolicy {
    IoPolicy { limits: IoRates { iops: Some(iops), ..IoRates::default() }, iops_per_gib, ..IoPolicy::default() }
}

fn gold(per_gib: u64) -> VolumeType {
    VolumeType { name: "gold".into(), policy: policy(500, Some(per_gib)), storage: Default::default(), cold: None }
}

fn retype(state: &mut State, name: &str, to: &str) -> Result<VolumeInfo, Problem> {
    state.apply(&OnVolume {
        name: name.into(),
        request: RetypeVolume { volume_type: to.into(), storage: Default::default() },
    })
}

fn default_to_gold(state: &mut State, project: &str) {
    let qos = ProjectQos { default_type: Some("gold".into()), ..ProjectQos::default() };
    state.apply(&SetProjectQos { name: project.into(), qos }).unwrap();
}

/// The limit that the volume's gateway is told.
fn iops(state: &State, name: &str) -> Option<u64> {
    state.check().unwrap();
    state.volume_versions(name).unwrap().qos?.limits.iops
}

#[test]
fn limits_follow_type_and_size() {
    let mut state = golden();
    assert_eq!(kind(retype(&mut state, "golden", "gold")), ProblemKind::NotFound);
    state.apply(&gold(50)).unwrap();
    default_to_gold(&mut state, DEFAULT_PROJECT);
    assert_eq!(kind(state.apply(&DeleteVolumeType { name: "gold".into() })), ProblemKind::Conflict);
    create(&mut state, "v", 4096, 1).unwrap();
    assert_eq!((iops(&state, "golden"), iops(&state, "v")), (None, Some(50)));
    resize(&mut state, "v", 2 * GIB, false).unwrap();
    assert_eq!(iops(&state, "v"), Some(100));
    for (per_gib, expected) in [(1, 10), (400, 500)] {
        state.apply(&UpdateVolumeType(gold(per_gib))).unwrap();
        assert_eq!(iops(&state, "v"), Some(expected));
    }
}

#[test]
fn snapshots_clones_and_types_are_no_way_around_limits() {
    let mut state = golden();
    state.apply(&gold(50)).unwrap();
    let reader = attach(&mut state, "golden@s", Some("n2")).unwrap().id;
    let before = state.volume_versions("golden@s").unwrap().number;
    let source = state.apply(&OnVolume { name: "golden".into(), request: policy(20, None) }).unwrap().id;
    assert!(state.volume_versions("golden@s").unwrap().number > before, "its gateway is told");
    clone(&mut state, "golden@s", Family::single("c")).unwrap();
    retype(&mut state, "c", "gold").unwrap();
    assert_eq!(["golden", "golden@s", "c"].map(|name| iops(&state, name)), [Some(20); 3]);
    assert_eq!(state.io_pools(NodeId(2), reader).unwrap().pools[0].0, levee_meta_state::Pool::Volume(source));
    assert_eq!(state.io_pools(NodeId(1), reader), None, "a node speaks only for its own volumes");
}

#[test]
fn a_project_stays_within_its_quota_on_iops() {
    let mut state = golden();
    state.apply(&gold(50)).unwrap();
    state
        .apply(&VolumeType {
            name: "free".into(),
            policy: IoPolicy::default(),
            storage: Default::default(),
            cold: None,
        })
        .unwrap();
    state
        .apply(&VolumeType { name: "fast".into(), policy: policy(101, None), storage: Default::default(), cold: None })
        .unwrap();
    state.apply(&CreateProject { name: "p".into(), quotas: [(Resource::Iops, 100)].into() }).unwrap();
    assert_eq!(kind(create(&mut state, "p:v", GIB, 1)), ProblemKind::OverQuota);
    default_to_gold(&mut state, "p");
    create(&mut state, "p:v", 2 * GIB, 1).unwrap();
    snapshot(&mut state, &["p:v@s"]).unwrap();
    let refusals = [
        kind(retype(&mut state, "p:v", "free")),
        kind(retype(&mut state, "p:v", "fast")),
        kind(resize(&mut state, "p:v", 3 * GIB, false)),
        kind(clone(&mut state, "p:v@s", Family::single("p:c"))),
    ];
    assert_eq!(refusals, [ProblemKind::OverQuota; 4]);
    state.apply(&UpdateVolumeType(gold(25))).unwrap();
    clone(&mut state, "p:v@s", Family::single("p:c")).unwrap();
    assert_eq!(iops(&state, "p:c"), Some(50));
}
