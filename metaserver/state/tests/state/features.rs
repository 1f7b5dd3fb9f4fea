//! Features of storage daemons.

use crate::common::*;
use levee_meta_state::{EnableFeature, SetNodeSoftware, State};
use levee_proto::NodeId;
use levee_proto::api::*;

fn software(features: &[&str]) -> Software {
    Software { version: "9.0.0".into(), commit: None, features: features.iter().map(ToString::to_string).collect() }
}

fn start(state: &mut State, node: u64, incarnation: u64, features: &[&str]) -> Result<Registered, Problem> {
    let request = node_named(&format!("n{node}"), incarnation, &[(1000 + node, 8)]);
    let registered = register(state, &RegisterNode { software: Some(software(features)), ..request });
    state.check().unwrap();
    registered
}

fn enable(state: &mut State, feature: &str) -> Result<(), Problem> {
    state.apply(&EnableFeature { feature: feature.into() })
}

#[test]
fn a_feature_is_enabled_only_when_all_nodes_have_it() {
    assert!(enable(&mut cluster(&[]), "packs").is_err(), "no node has it");
    let mut state = cluster(&[8, 8]);
    start(&mut state, 1, 1, &["packs"]).unwrap();
    assert!(enable(&mut state, "packs").is_err(), "the software of n2 is unknown");
    start(&mut state, 2, 2, &["packs"]).unwrap();
    start(&mut state, 1, 3, &[]).unwrap();
    assert!(enable(&mut state, "packs").is_err(), "n1 was downgraded");
    start(&mut state, 1, 4, &["packs", "other"]).unwrap();

    let before = state.intent(NodeId(2), 0).unwrap();
    enable(&mut state, "packs").unwrap();
    let after = state.intent(NodeId(2), 0).unwrap();
    assert!(before.features.is_empty() && after.revision > before.revision);
    assert_eq!(after.features, software(&["packs"]).features);
}

#[test]
fn a_daemon_without_an_enabled_feature_cannot_register() {
    let mut state = cluster(&[]);
    start(&mut state, 1, 1, &["packs"]).unwrap();
    enable(&mut state, "packs").unwrap();
    let before = state.clone();
    for node in [1, 2] {
        let refused = start(&mut state, node, 2, &["other"]).unwrap_err();
        assert_eq!(refused.kind, ProblemKind::Conflict);
        assert!(refused.detail.starts_with("version mismatch") && refused.detail.contains("packs"), "{refused}");
    }
    assert_eq!(register(&mut state, &node_named("n1", 2, &[])).unwrap_err().kind, ProblemKind::Unavailable);
    assert!(state == before);
    start(&mut state, 2, 3, &["packs", "other"]).unwrap();
}

#[test]
fn a_late_report_does_not_speak_for_a_later_process() {
    let mut state = cluster(&[8]);
    let report = |incarnation| SetNodeSoftware { node: NodeId(1), incarnation, software: software(&["packs"]) };
    state.apply(&report(uuid(7))).unwrap();
    assert!(!state.all_nodes_have("packs"));
    state.apply(&report(uuid(101))).unwrap();
    assert!(state.all_nodes_have("packs"));
}

#[test]
fn what_a_daemon_reports_of_its_software_is_bounded() {
    let many: Vec<String> = (0..65).map(|n| format!("f{n}")).collect();
    for wrong in [
        Software { version: String::new(), ..software(&[]) },
        Software { version: "1\n2".into(), ..software(&[]) },
        Software { commit: Some("c".repeat(65)), ..software(&[]) },
        Software { features: many.into_iter().collect(), ..software(&[]) },
        software(&["two words"]),
    ] {
        let request = RegisterNode { software: Some(wrong), ..node_named("n1", 1, &[]) };
        assert_eq!(register(&mut cluster(&[]), &request).unwrap_err().kind, ProblemKind::Invalid);
    }
}
