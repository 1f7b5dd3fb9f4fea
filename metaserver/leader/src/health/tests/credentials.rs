//! Tokens and certificates that expire.

use super::*;
use crate::health::credentials::seconds_left;
use levee_meta_state::{AddToken, Certify, Proof, RevokeToken, Secure};

const DAY: u64 = 86_400_000;

fn on_day(scene: &Scene, day: u64) -> Vec<String> {
    let mut view = scene.view();
    view.now_ms = day * DAY;
    let found = derive(&view, &scene.members);
    let is_alerted = seconds_left(&view, &scene.members).iter().any(|(_, seconds)| *seconds < 14 * 86_400);
    assert_eq!(is_alerted, found.iter().any(|it| it.severity == Severity::Warning));
    found.iter().map(|it| format!("{:?} {}", it.severity, it.subject)).collect()
}

#[test]
fn expiry_is_announced_two_weeks_ahead_until_the_advice_is_followed() {
    let mut scene = Scene::well();
    let (authority, key) = (Authority { id: "ca".into(), certificate: String::new() }, Secret(String::new()));
    scene.apply(Secure { authority, key, admin_hash: "0".repeat(64), stage: SecurityStage::Enforced }.into());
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
