//! Advice for a volume that has used up its failovers.

use super::*;

#[test]
fn a_volume_that_may_crash_its_daemons_is_named() {
    let scene = Scene::well();
    let mut view = scene.view();
    view.held_failovers.push(VolumeId(1));
    let found = health(&view, &scene.members);
    let [held] = &found.conditions[..] else { panic!("{found:?}") };
    assert_eq!((found.healthy, held.kind, held.word, &*held.subject), (false, EventKind::Volume, W::Flapping, "v"));
    assert!(held.doing[0].contains("`levee volume detach v --force`"), "{held:?}");
}
