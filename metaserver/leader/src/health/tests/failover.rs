//! Nodes that keep going down, and advice for a volume that has used up its failovers.

use super::*;

#[test]
fn a_volume_that_may_crash_its_daemons_is_named() {
    let scene = Scene::well();
    let mut view = scene.view();
    view.held_failovers.push(VolumeId(1));
    let found = health(&view, &scene.members);
    let [held] = &found.conditions[..] else { panic!("{found:?}") };
    assert_eq!((found.healthy, held.kind, held.word, &*held.subject), (false, EventKind::Volume, W::Flapping, "v"));
    assert!(held.text.contains("a node is unstable") && held.doing[0].contains("start its node"), "{held:?}");
    assert!(held.doing[0].contains("`levee volume detach v --force`"), "{held:?}");
}

#[test]
fn a_flapping_node_that_goes_down_is_not_called_stable() {
    let mut scene = Scene::well();
    for _ in 0..FLAPS + 2 {
        let beat = scene.beats.remove(&2).expect("it is there");
        scene.pass(DOWN * 2);
        scene.beats.insert(2, beat);
        scene.pass(DOWN);
    }
    let told = format!("{:?}", scene.told);
    assert!(told.contains("flapping") && !told.contains("stable again"), "{told}");
}
