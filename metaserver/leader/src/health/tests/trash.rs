//! Whose trash gives way.

use super::*;
use crate::limits::TRASH_NOTICE;
use crate::work::trash::Trash;
use levee_meta_state::TrashVolume;

/// Full disks, with a volume of that name in the trash.
fn with_trashed(name: &str) -> Scene {
    let mut scene = Scene::well();
    if owner_of(name) != DEFAULT_PROJECT {
        scene.state.apply(&CreateProject { name: owner_of(name).into(), quotas: BTreeMap::new() }).unwrap();
    }
    scene.state.apply(&CreateVolume::new(name, CHUNK_SIZE, 3, 2)).unwrap();
    let alive: BTreeSet<NodeId> = scene.state.node_ids().collect();
    let attach = Attach { name: name.into(), node: Some("n1".into()), alive: alive.clone() };
    let attachment = scene.state.apply(&attach).unwrap().attachment.unwrap().attachment;
    let request = OpenVolume { node: NodeId(1), incarnation: Uuid::from_u128(1), attachment, fenced: None };
    let epoch = scene.state.apply(&OnVolume { name: name.into(), request }).unwrap().epoch;
    scene.state.apply(&Placing::new(name, AllocateChunks { epoch, indexes: vec![0] }, alive)).unwrap();
    scene.state.apply(&Detach { name: name.into() }).unwrap();
    scene.state.apply(&TrashVolume { name: name.into() }).unwrap();
    (1..=3).for_each(|node| scene.fill(node, CHUNKS * CHUNK_SIZE, 2, 100));
    scene
}

fn is_purged(mut scene: Scene) -> bool {
    let (mut trash, mut commands) = (Trash::default(), Vec::new());
    for _ in 0..2 * TRASH_NOTICE.as_secs() {
        scene.pass(Duration::from_secs(1));
        trash.tend(&scene.view(), &mut commands);
    }
    commands.iter().any(|command| matches!(command, Command::EvictTrash(_)))
}

#[test]
fn a_waiting_guest_purges_only_the_trash_of_its_own_project() {
    for (name, is_own) in [("old", true), ("shop:old", false)] {
        let mut scene = with_trashed(name);
        scene.report().full = true;
        assert_eq!(is_purged(scene), is_own, "{name}");
    }
}

#[test]
fn a_full_cluster_purges_nothing_if_another_project_may_have_filled_it() {
    assert!(is_purged(with_trashed("old")));
    assert!(!is_purged(with_trashed("shop:old")));
    let mut scene = with_trashed("old");
    scene.state.apply(&CreateProject { name: "lab".into(), quotas: BTreeMap::new() }).unwrap();
    assert!(!is_purged(scene));
}
