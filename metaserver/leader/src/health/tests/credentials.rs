//! Tokens and certificates that expire.

use super::*;
use crate::health::credentials::seconds_left;
use levee_meta_state::{AddToken, Certify, ChangeTrust, Proof, RecordCaExpiry, RevokeToken, Secure};

const DAY: u64 = 86_400_000;

fn on_day(scene: &Scene, day: u64) -> Vec<String> {
    let mut view = scene.view();
    view.now_ms = day * DAY;
    let found = derive(&view, &scene.members);
    let is_alerted = seconds_left(&view, &scene.members).iter().any(|(_, seconds)| *seconds < 14 * 86_400);
    assert_eq!(is_alerted, found.iter().any(|it| it.severity == Severity::Warning));
    found.iter().map(|it| format!("{:?} {}", it.severity, it.subject)).collect()
}

fn secured() -> Scene {
    let mut scene = Scene::well();
    let (authority, key) = (Authority { id: "ca".into(), certificate: String::new() }, Secret(String::new()));
    scene.apply(Secure { authority, key, admin_hash: "0".repeat(64), stage: SecurityStage::Enforced }.into());
    scene
}

#[test]
fn expiry_is_announced_two_weeks_ahead_until_the_advice_is_followed() {
    let mut scene = secured();
    let certify = |serial| Certify { principal: Principal::Meta(1), proof: Proof::Certificate(1), serial, trust: 0 };
    scene.apply(certify(100 * DAY).into());
    for (name, expires_ms) in [("job", DAY), ("hook", 90 * DAY)] {
        let info = TokenInfo { name: name.into(), role: Role::Operator, project: None, created_ms: 0, expires_ms };
        scene.apply(AddToken { hash: name.into(), info }.into());
    }
    scene.pass(2 * SETTLE);
    assert!(scene.told.iter().any(|note| note.subject == "token job" && note.text.starts_with("expires in")));
    assert_eq!(on_day(&scene, 0), ["Info token job"]);
    [2, 75, 105].into_iter().for_each(|day| assert_eq!(on_day(&scene, day), [""; 0]));
    [77, 91].into_iter().for_each(|day| assert_eq!(on_day(&scene, day), ["Warning token hook"]));
    assert_eq!(on_day(&scene, 455), ["Warning certificate of meta/1"]);

    scene.apply(RevokeToken { name: "hook".into() }.into());
    scene.apply(certify(455 * DAY).into());
    [77, 455].into_iter().for_each(|day| assert_eq!(on_day(&scene, day), [""; 0]));
}

#[test]
fn a_ca_is_announced_until_it_is_rotated_as_advised() {
    let mut scene = secured();
    scene.apply(RecordCaExpiry { id: "ca".into(), expires_ms: 10 * DAY }.into());
    scene.pass(2 * SETTLE);
    assert!(
        scene.told.iter().any(|note| note.subject == "certificate of CA ca" && note.text.starts_with("expires in"))
    );
    for (command, step) in [
        ("ca add", SecurityStep::AddAuthority),
        ("ca switch", SecurityStep::SwitchAuthority),
        ("ca retire", SecurityStep::RetireAuthority),
    ] {
        assert_eq!(on_day(&scene, 0), ["Warning certificate of CA ca"]);
        assert!(derive(&scene.view(), &scene.members)[0].doing[0].contains(command));
        let new = Some((Authority { id: "new".into(), certificate: String::new() }, Secret(String::new())));
        scene.apply(ChangeTrust { request: TakeStep { step, force: true }, new, members: vec![] }.into());
    }
    scene.apply(RecordCaExpiry { id: "new".into(), expires_ms: 15 * DAY }.into());
    assert_eq!((on_day(&scene, 0).len(), on_day(&scene, 2).len()), (0, 1));
}

#[test]
fn a_site_certificate_is_announced_until_it_is_replaced_or_its_replicator_is_gone() {
    let mut scene = Scene::well();
    let node = scene.view().name(NodeId(1));
    scene.apply(ReportSiteCertificate { node: node.clone(), expires_ms: 13 * DAY }.into());
    assert_eq!(on_day(&scene, 0), [format!("Warning certificate of the replicator on {node}")]);
    assert_eq!(on_day(&scene, 2), [""; 0]);
    scene.apply(ReportSiteCertificate { node, expires_ms: 15 * DAY }.into());
    assert_eq!(on_day(&scene, 0), [""; 0]);
}

#[test]
fn only_a_new_token_of_the_same_name_ends_the_warning_of_an_expired_one() {
    let mut scene = secured();
    let mut add = |name: &str, day: u64| {
        let (created_ms, expires_ms) = (day * DAY, (day + 90) * DAY);
        scene.state.set_clock(created_ms);
        let info = TokenInfo { name: name.into(), role: Role::Operator, project: None, created_ms, expires_ms };
        scene.apply(AddToken { hash: format!("{name}{day}"), info }.into());
        (on_day(&scene, day).join(", "), scene.state.tokens().count())
    };
    add("hook", 0);
    assert_eq!(add("other", 91), ("Warning token hook".into(), 3));
    assert_eq!(add("hook", 92), (String::new(), 3));
    assert_eq!(add("last", 200), (String::new(), 2));
}
