//! An operator changes the class and the copies of volumes, often before the previous change has ended.

use crate::setup::{Fault, Setup};
use crate::world::World;
use levee_core::ports::Runtime;
use levee_core::reached;
use levee_meta_state::{EnableFeature, OnVolume, SkipMoves, StepStorageChange, StoragePass, StorageStatus, Targets};
use levee_proto::VolumeId;
use levee_proto::api::{ClassChoice, DiskState, FEATURE_SET_COPIES, MAX_COPIES, UpdateVolume};
use std::collections::BTreeSet;
use std::time::Duration;

/// The interval of the leader's steps. It is shorter than the real one, so that more happens in a run.
const TICK: Duration = Duration::from_millis(100);

/// Enables changes of copies, and starts the leader's part.
pub fn start(world: &World) {
    if !world.setup().has(Fault::Storage) {
        return;
    }
    world.meta().apply(&EnableFeature { feature: FEATURE_SET_COPIES.into() }).expect("all nodes have it");
    let leader = world.clone();
    world.rt().spawn(async move {
        loop {
            leader.rt().sleep(TICK).await;
            let changing: Vec<VolumeId> = leader.meta().state().storage_changes().collect();
            changing.into_iter().for_each(|id| step(&leader, id));
        }
    });
}

/// `unsettle` causes a small fault.
pub async fn strike(world: &World, unsettle: fn(&World)) {
    for _ in 0..1 + world.below(3) {
        let Some(guest) = world.some_guest() else { return };
        let Some(min_copies) = world.meta().state().volume(guest.volume()).map(|v| v.min_copies) else { return };
        let new_min_copies = some_min_copies(world, min_copies);
        let (least, most) = copies_range(world.setup(), new_min_copies.unwrap_or(min_copies));
        let copies = (least <= most && !world.one_in(4)).then(|| (least + world.below(most - least + 1)) as u8);
        let class = [ClassChoice::Any, ClassChoice::Ssd, ClassChoice::Hdd].get(world.below(4) as usize).copied();
        set(world, guest.name(), UpdateVolume { class, copies, min_copies: new_min_copies, ..UpdateVolume::default() });
        world.rt().sleep(world.some_time(600)).await;
        if world.one_in(2) {
            unsettle(world);
        }
    }
}

/// It is lowered only where a single copy is never lost, and the meta servers forget nothing.
fn some_min_copies(world: &World, before: u8) -> Option<u8> {
    let setup = world.setup();
    let least = if may_lose_a_copy(setup) || setup.has(Fault::OldMeta) { before } else { 1 };
    let wanted = 1 + world.below(3) as u8;
    (setup.has_quorums && !setup.has(Fault::LoseNode) && wanted >= least && world.one_in(2)).then_some(wanted)
}

fn may_lose_a_copy(setup: &Setup) -> bool {
    [Fault::Corruption, Fault::BadSectors, Fault::LoseNode].into_iter().any(|fault| setup.has(fault))
}

/// A node may be lost only while each volume has a copy to spare, and a node to replace it on.
fn copies_range(setup: &Setup, min_copies: u8) -> (u64, u64) {
    let spare = u64::from(setup.has(Fault::LoseNode));
    // Two copies go on with one.
    let fewest = if setup.has_quorums && may_lose_a_copy(setup) { 3 } else { 1 };
    ((u64::from(min_copies) + spare).max(fewest), (u64::from(setup.nodes) - spare).min(MAX_COPIES.into()))
}

fn set(world: &World, name: &str, request: UpdateVolume) {
    let settings = format!("{} {:?}", request.storage(), request.min_copies);
    match world.meta().apply(&OnVolume { name: name.into(), request }) {
        Ok(_) => world.log(|| format!("{name} is set to {settings}")),
        Err(problem) => world.log(|| format!("{name} is not set to {settings}: {}", problem.detail)),
    }
}

fn step(world: &World, volume: VolumeId) {
    let (meta, alive) = (world.meta(), world.alive());
    let is_blocked = |to| meta.state().disk(to).is_none_or(|disk| !alive.contains(&disk.node));
    let replicas: BTreeSet<_> = meta.state().local_moves().filter(|m| is_blocked(m.to)).map(|m| m.replica).collect();
    if !replicas.is_empty() {
        meta.apply(&SkipMoves { replicas }).expect("moves can always be skipped");
    }
    // Unlike the real leader, this one moves copies during repairs too.
    let targets = Targets { alive: &alive, full: &BTreeSet::new(), space: None, planned: &[], may_move: true };
    let (moves, status) = meta.state().plan_storage_step(volume, &mut StoragePass::default(), targets);
    let Some(status) = status.filter(|status| !moves.is_empty() || *status == StorageStatus::Done) else { return };
    match meta.apply(&StepStorageChange { volume, moves, status }) {
        Ok(()) if status == StorageStatus::Done => reached!("change of class or copies completed"),
        Ok(()) => reached!("copies moved to another class"),
        Err(_) => {}
    }
}

fn are_all_in_service(world: &World) -> bool {
    world.meta().state().disks().all(|(_, disk)| disk.state() == DiskState::InService)
}

/// Whether a pack of the volume has more fragments than there are nodes with a disk of its class.
fn is_class_too_narrow(world: &World, volume: VolumeId) -> bool {
    let state = world.meta().state();
    let Some(volume) = state.volume(volume) else { return false };
    let of_class = state.disks().filter(|(_, disk)| Some(disk.class) == volume.class);
    let nodes = of_class.map(|(_, disk)| disk.node).collect::<BTreeSet<_>>().len();
    volume.chunks.values().filter_map(|chunk| chunk.pack.as_ref()).any(|pack| usize::from(pack.code.width()) > nodes)
}

/// When faults have stopped: volumes whose class has lost disks, or is too small for their packs, may use all disks.
pub fn lift_classes(world: &World) {
    for guest in
        world.guests().iter().filter(|guest| !are_all_in_service(world) || is_class_too_narrow(world, guest.volume()))
    {
        if world.meta().state().volume(guest.volume()).is_some_and(|volume| volume.class.is_some()) {
            set(world, guest.name(), UpdateVolume { class: Some(ClassChoice::Any), ..UpdateVolume::default() });
        }
    }
}

/// A change that has not ended although all disks are in service.
pub fn unfinished(world: &World, volume: VolumeId) -> Option<String> {
    let state = world.meta().state();
    let volume = state.volume(volume).filter(|volume| volume.storage_change.is_some() && are_all_in_service(world))?;
    Some(format!(
        "{} does not get class {:?} and {} copies: {:?}",
        volume.name, volume.class, volume.copies, volume.chunks
    ))
}
