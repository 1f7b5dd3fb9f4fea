//! The meta servers go on with an older state: most of them were lost for good, and the one that is left had not heard
//! of everything.
//!
//! What gateways did meanwhile stays: what was answered must be there when they have been taken over. The lost part may
//! have snapshots, deletions of snapshots, rollbacks and packs. It has no other new or freed chunk that is still on
//! disks, and no replica set that was changed so often that nobody can tell who is in it: what becomes of those is for
//! an operator to decide (and tests of the state machine tell it).

use crate::faults;
use crate::meta::Meta;
use crate::setup::Fault;
use crate::snapshots;
use crate::world::World;
use levee_core::ports::Runtime;
use levee_core::sync::timeout;
use levee_core::{mutant, reached};
use levee_meta_state::{AcceptLoss, Decider, Parent, Recover, SetDisk, State};
use levee_proto::api::{DiskState, HoldReason, MAX_COPIES};
use levee_proto::{ChunkId, ConfigNo, Version, VolumeId};
use std::collections::BTreeSet;
use std::time::Duration;

/// Changes of a replica set after which all that were members still fit into one.
const MAX_CHANGES: u32 = 2;
/// The longest pause of a guest that is waited for between two changes.
const MAX_THINK: Duration = Duration::from_millis(500);
/// The operator checks the progress of a recovery at this interval.
const POLL: Duration = Duration::from_millis(20);

/// What an operator would have to decide about if it differed.
#[derive(PartialEq)]
struct Kept {
    name: String,
    size: u64,
    indexes: Vec<u32>,
    parent: Option<Parent>,
}

fn kept(state: &State, id: VolumeId) -> Option<Kept> {
    let volume = state.volume(id)?;
    Some(Kept {
        name: volume.name.clone(),
        size: volume.size,
        indexes: volume.chunks.keys().copied().collect(),
        parent: volume.parent,
    })
}

/// Keeps the state as it is, or goes back to the one that was kept.
pub async fn strike(world: &World) {
    let meta = world.meta();
    if world.setup().faults.iter().any(|(fault, _)| *fault == Fault::Snapshot) && world.one_in(2) {
        // More happens to snapshots than between two other faults, before the state is kept and afterwards.
        change_snapshots(world).await;
        meta.keep();
        change_snapshots(world).await;
    }
    restore_kept(world).await;
}

/// Goes back to the state that was kept. If that is not possible, keeps the present one instead.
pub async fn restore_kept(world: &World) {
    let meta = world.meta();
    let Some(old) = meta.kept().filter(|old| is_possible(world, old)) else { return meta.keep() };
    let lost = lost_history(&meta.state(), &old);
    if lost.rollback {
        reached!("rollback lost with the meta servers");
    }
    if lost.deletion {
        reached!("snapshot deletion lost with the meta servers");
    }
    let loses_packs = loses_packs(&meta.state(), &old);
    meta.has_lost_packs().update(|before| before || loses_packs);
    go_back(world, meta, old);
    world.rt().spawn(accept_empty_volumes(world.clone(), loses_packs));
    if lost.rollback || lost.deletion || loses_packs {
        // No disk is declared dead meanwhile: a history that is reported late needs an operator's decision.
        faults::unsettle(world);
        timeout(world.rt(), 4 * faults::LONGEST, until_reported(world)).await;
    }
}

async fn change_snapshots(world: &World) {
    for _ in 0..2 + world.below(3) {
        snapshots::change_history(world);
        // Guests write for a while, and pruning may begin.
        world.rt().sleep(world.setup().think.min(MAX_THINK) + world.some_time(1500)).await;
    }
}

async fn until_reported(world: &World) {
    while !world.meta().state().recovery_info().awaited.is_empty() {
        world.rt().sleep(POLL).await;
    }
}

/// A volume with chunks that were never created on disks looks deleted or flattened. The operator knows better.
/// So does a volume whose successor was not created on all its disks.
async fn accept_empty_volumes(world: World, loses_packs: bool) {
    until_reported(&world).await;
    let held = world.meta().state().recovery_info().held;
    match (loses_packs, held.is_empty()) {
        (true, true) => reached!("packs returned by themselves"),
        (true, false) => reached!("packs returned after an operator's decision"),
        (false, _) => {}
    }
    let lacks_copies =
        |reason| matches!(reason, HoldReason::CopiesDeleted | HoldReason::Flattened | HoldReason::DisksAbsent);
    accept(&world, held.into_iter().filter(|h| h.reason.map_or(loses_packs, lacks_copies)).filter_map(|h| h.name));
}

/// A damaged log can bring back a replica that a lost pack had replaced. Reported after the recovery, it blocks its
/// volume. The checks still require every acknowledged write.
pub fn accept_late_reports(world: &World) {
    if world.meta().has_lost_packs().get() {
        let held = world.meta().state().recovery_info().held;
        accept(world, held.into_iter().filter(|h| h.reason.is_none()).filter_map(|h| h.name));
    }
}

fn accept(world: &World, names: impl Iterator<Item = String>) {
    for name in names {
        if let Err(problem) = world.meta().apply(&AcceptLoss { name }) {
            world.fail("meta", &format!("a loss cannot be accepted: {}", problem.detail));
        }
    }
}

struct LostHistory {
    rollback: bool,
    deletion: bool,
}

fn lost_history(now: &State, old: &State) -> LostHistory {
    let snapshots = |state: &State, id| -> BTreeSet<Version> {
        state.volume(id).into_iter().flat_map(|volume| volume.history().snapshots.keys().copied()).collect()
    };
    LostHistory {
        rollback: old.volume_ids().any(|id| is_rolled_back(now, old, id)),
        deletion: old.volume_ids().any(|id| !snapshots(old, id).is_subset(&snapshots(now, id))),
    }
}

fn is_rolled_back(now: &State, old: &State, id: VolumeId) -> bool {
    let last_hidden = |state: &State| state.volume(id).map(|volume| volume.view().last_hidden());
    last_hidden(now) != last_hidden(old)
}

fn is_possible(world: &World, old: &State) -> bool {
    let now = meta_state(world);
    let ids = |state: &State| state.volume_ids().collect::<Vec<_>>();
    ids(&now) == ids(old)
        && ids(old).into_iter().all(|id| kept(&now, id) == kept(old, id) && changes(&now, old, id) <= MAX_CHANGES)
        && ids(old).into_iter().all(|id| former_members_fit(world, &now, old, id))
        && ids(old).into_iter().all(|id| are_same_or_packed(&now, old, id))
        && if loses_packs(&now, old) {
            are_all_disks_awaited(world, &now, old)
        } else {
            being_deleted(world, &now).is_subset(&known(world, old))
        }
        && is_history_certain(world, &now, old)
        && !(may_damage(world) && is_deleting_a_pack_of(world, &now, old))
}

fn may_damage(world: &World) -> bool {
    world.setup().faults.iter().any(|(fault, _)| matches!(fault, Fault::Corruption | Fault::BadSectors))
}

/// Such a pack may return with a fragment missing. Damage to another fragment is then more than its parity covers.
fn is_deleting_a_pack_of(world: &World, now: &State, old: &State) -> bool {
    let deleted = being_deleted(world, now);
    let chunks = old.volume_ids().filter_map(|id| old.volume(id)).flat_map(|volume| volume.chunks.values());
    chunks.filter_map(|chunk| chunk.pack.as_ref()).any(|pack| deleted.contains(&pack.id))
}

/// Whether a pack was committed, or a fragment moved, since the old state.
fn loses_packs(now: &State, old: &State) -> bool {
    let packs = |state: &State| {
        let chunks = state.volume_ids().filter_map(|id| state.volume(id)).flat_map(|volume| volume.chunks.values());
        chunks.filter_map(|chunk| chunk.pack.clone()).collect::<Vec<_>>()
    };
    packs(now) != packs(old)
}

fn are_same_or_packed(now: &State, old: &State, id: VolumeId) -> bool {
    let (Some(volume), Some(before)) = (now.volume(id), old.volume(id)) else { return true };
    volume.chunks.iter().all(|(index, chunk)| chunk.id == before.chunks[index].id || chunk.pack.is_some())
}

/// A pack returns only with the reports of its disks.
fn are_all_disks_awaited(world: &World, now: &State, old: &State) -> bool {
    let is_whole = |state: &State| state.disks().all(|(_, disk)| disk.state() != DiskState::Dead);
    is_whole(now) && is_whole(old) && world.nodes().iter().all(|node| !node.lost.get())
}

/// Whether guests know what their volumes hold after the recovery. A rollback without a write after it may be lost.
fn is_history_certain(world: &World, now: &State, old: &State) -> bool {
    let LostHistory { rollback, deletion } = lost_history(now, old);
    let is_alive = |disk| old.disk(disk).is_some_and(|disk| disk.state() != DiskState::Dead);
    let are_awaited = world.nodes().iter().all(|n| n.lost.get() || n.disks.iter().any(|d| is_alive(d.id.get())));
    let are_written =
        world.guests().iter().all(|g| !is_rolled_back(now, old, g.volume()) || g.has_written_since_rollback());
    (are_awaited && are_written) || !(rollback || deletion)
}

/// How often a replica set of the volume was changed since, at most.
fn changes(now: &State, old: &State, id: VolumeId) -> u32 {
    let config = |state: &State, index: &u32| state.volume(id).map_or(0, |v| v.chunks[index].config.0);
    let chunks = now.volume(id).into_iter().flat_map(|volume| volume.chunks.keys());
    let id_at = |state: &State, index: &u32| state.volume(id).map(|v| v.chunks[index].id);
    let since = |index: &u32| match id_at(now, index) == id_at(old, index) {
        true => config(now, index) - config(old, index),
        // All replicas that it ever had may be reported.
        false => config(now, index).saturating_sub(ConfigNo::FIRST_OF_SUCCESSOR.0),
    };
    chunks.map(since).max().unwrap_or(0)
}

/// A dead disk cannot report that its replica has left, and a set has room for only one member more than its copies.
/// Replicas that have left but are not yet deleted also return. Only daemons that can change copies take more of them.
fn former_members_fit(world: &World, now: &State, old: &State, id: VolumeId) -> bool {
    let (Some(volume), Some(before)) = (now.volume(id), old.volume(id)) else { return true };
    let most = usize::from(if world.setup().software().is_some() { MAX_COPIES } else { volume.copies }) + 1;
    volume.chunks.iter().filter(|(index, chunk)| chunk.id == before.chunks[index].id).all(|(index, chunk)| {
        let left = before.chunks[index].replicas.iter().filter(|place| !chunk.replicas.contains(place));
        let dead = left.filter(|place| now.disk(place.disk).is_none_or(|disk| disk.state() == DiskState::Dead));
        let undeleted = now.disks().filter(|(_, disk)| {
            let has_it = disk.retired.contains_key(&chunk.id) || disk.deletes.iter().any(|it| it.chunk == chunk.id);
            has_it && disk.state() != DiskState::Dead
        });
        let members = chunk.replicas.len() + dead.count();
        members <= usize::from(volume.copies) + 1 && members + undeleted.count() <= most
    })
}

/// Chunks of which replicas are to be deleted.
fn being_deleted(world: &World, state: &State) -> BTreeSet<ChunkId> {
    let intents = world.nodes().iter().filter_map(|node| state.intent(node.id, 0)).collect::<Vec<_>>();
    intents.iter().flat_map(|intent| &intent.deletes).map(|replica| replica.chunk).collect()
}

fn known(world: &World, state: &State) -> BTreeSet<ChunkId> {
    let volumes = state.volume_ids().filter_map(|id| state.volume(id));
    let used = volumes.flat_map(|volume| volume.places().map(|(chunk, _)| chunk));
    used.chain(being_deleted(world, state)).collect()
}

fn meta_state(world: &World) -> State {
    world.meta().state().clone()
}

fn go_back(world: &World, meta: &Meta, old: State) {
    reached!("meta servers went on with an older state");
    world.log(|| "-- the meta servers go on with an older state".into());
    meta.replace(old);
    if !mutant!("epochs are given out again") {
        let at_ms = world.clock_ms();
        if let Err(problem) = meta.apply(&Recover { at_ms }) {
            world.fail("meta", &format!("the state cannot be gone on with: {}", problem.detail));
        }
    }
    // An operator knows which nodes are gone.
    for disk in world.nodes().iter().filter(|n| n.lost.get()).flat_map(|n| n.disks.clone()) {
        let dead = SetDisk { disk: disk.id.get(), state: DiskState::Dead, reason: None, by: Decider::Operator };
        if let Err(problem) = meta.apply(&dead) {
            world.fail("meta", &format!("a disk cannot be given up: {}", problem.detail));
        }
    }
}
