//! Damaged copies of a detached volume, and its salvage.

use super::*;
use crate::limits::REPAIR_STALL;
use crate::work::salvages::Salvages;
use crate::work::scheduler::Scheduler;
use levee_meta_state::{Allow, EndSalvage};

impl Scene {
    fn detached() -> Scene {
        let mut scene = Scene::well();
        scene.apply(Command::Detach(Detach { name: "v".into() }));
        scene
    }

    fn damage(&mut self, node: u32, chunk: u64) {
        let copy = DamagedCopy { volume: VolumeId(1), chunk: ChunkId(chunk), disk: DiskId(node) };
        self.beats.get_mut(&node).unwrap().damaged = vec![copy];
        self.pass(DOWN);
    }

    fn begin_salvage(&mut self) {
        let request = SalvageVolume { disks: vec![], volumes: vec!["v".into()] };
        let command = salvage::command(&self.view(), "v".into(), request).unwrap();
        let Answer::Volume(info) = self.apply(command.into()) else { panic!() };
        let attachment = info.attachment.unwrap().attachment;
        let request = OpenVolume { node: NodeId(1), incarnation: Uuid::from_u128(1), attachment, fenced: None };
        let Answer::Opened(opened) = self.apply(OnVolume { name: "v".into(), request }.into()) else { panic!() };
        self.degrade();
        (self.report().epoch, self.report().waiting_chunks) = (opened.epoch, 1);
    }

    /// `None` if the salvage goes on after that time; otherwise its blocker, if any.
    fn salvage_after(&mut self, salvages: &mut Salvages, time: Duration) -> Option<Option<String>> {
        self.pass(time);
        let mut commands = Vec::new();
        salvages.tend(&self.view(), &mut commands);
        let Command::EndSalvage(EndSalvage { blocker, .. }) = commands.pop()? else { panic!() };
        Some(blocker)
    }
}

#[test]
fn damaged_copies_are_shown_and_repaired_and_salvage_is_advised_once_they_block() {
    let mut scene = Scene::detached();
    scene.damage(2, 77);
    assert_eq!(scene.found(), [], "not a chunk of the volume");
    scene.damage(2, 1);
    assert_eq!(scene.found(), [(EventKind::Volume, W::Degraded, Severity::Warning)]);
    let mut commands = Vec::new();
    Scheduler::default().tend(&scene.view(), &mut commands);
    assert!(matches!(commands[..], [Command::AttachRepair(AttachRepair { volume: VolumeId(1), .. })]), "{commands:?}");
    scene.damage(3, 1);
    assert_eq!(scene.found(), [(EventKind::Volume, W::Waiting, Severity::Error)]);
    assert!(derive(&scene.view(), &scene.members)[0].doing[0].contains("`levee volume salvage v`"));
}

#[test]
fn salvage_is_refused_for_a_disk_that_is_only_unreachable_or_works_again() {
    let mut scene = Scene::detached();
    let beat = scene.beats.remove(&3).unwrap();
    scene.pass(DOWN * 2);
    assert!(salvage::plan(&scene.view(), "v").unwrap_err().detail.contains("levee disk fail 3"));
    scene.set_disk(3, DiskState::Dead);
    assert_eq!(salvage::plan(&scene.view(), "v").unwrap().disks, [DiskId(3)]);
    scene.beats.insert(3, beat);
    scene.pass(DOWN);
    assert!(salvage::plan(&scene.view(), "v").unwrap_err().detail.contains("levee disk undrain 3"));
    scene.observed = Observed::new(2, scene.now, DOWN);
    assert_eq!(salvage::plan(&scene.view(), "v").unwrap_err().kind, ProblemKind::Unavailable, "a new leader");
}

#[test]
fn a_salvage_succeeds_only_when_no_chunk_waits_and_fails_with_its_blocker() {
    let (mut scene, mut salvages) = (Scene::detached(), Salvages::default());
    scene.begin_salvage();
    assert_eq!(scene.salvage_after(&mut salvages, DOWN), None);
    assert!(scene.salvage_after(&mut salvages, REPAIR_STALL).flatten().unwrap().contains("disk 2 on node n2"));
    scene.report().waiting_chunks = 0;
    assert_eq!(scene.salvage_after(&mut salvages, DOWN), Some(None));
    [2, 3].into_iter().for_each(|disk| scene.set_disk(disk, DiskState::Dead));
    assert_eq!(scene.salvage_after(&mut salvages, DOWN), None, "the next gateway would find no quorum");
    scene.beats.remove(&1);
    assert!(scene.salvage_after(&mut salvages, DOWN * 2).flatten().unwrap().contains("n1"));
}

#[test]
fn a_volume_that_is_served_despite_its_damage_is_not_advised_to_be_detached() {
    let mut scene = Scene::well();
    scene.damage(2, 1);
    scene.damage(3, 1);
    assert_eq!(scene.found(), [(EventKind::Volume, W::Degraded, Severity::Warning)]);
    assert!(derive(&scene.view(), &scene.members)[0].doing[0].contains("`levee volume verify v` before you detach"));
}

#[test]
fn a_repository_that_is_away_is_told() {
    let mut scene = Scene::well();
    scene.repair();
    scene.report().detail = Some("what is not restored yet cannot be read: the bucket is closed".into());
    scene.pass(DOWN);
    let all = derive(&scene.view(), &scene.members);
    let found = all.iter().find(|c| c.word == W::Waiting).expect("it is told");
    assert!(found.text.ends_with("the bucket is closed") && found.doing[0].contains("n1"), "{found:?}");
}

#[test]
fn a_volume_with_initiators_gets_no_advice_that_they_would_block() {
    let mut scene = Scene::detached();
    let (initiator, random) = ("iqn.2026-01.test:a".into(), ChapSecret("a-random-secret".into()));
    let request = Allow { initiator, settings: AllowInitiator::default(), random, confirms: true };
    scene.apply(OnVolume { name: "v".into(), request }.into());
    scene.damage(2, 1);
    scene.damage(3, 1);
    let advice = derive(&scene.view(), &scene.members).into_iter().flat_map(|found| found.doing).collect::<String>();
    assert!(advice.contains("`levee volume disallow v --all`, and then `levee volume salvage v`"), "{advice}");
}
