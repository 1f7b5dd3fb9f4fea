//! Cold policies: in some runs, chunks are packed and merged all the time, under every other fault.

use crate::check;
use crate::faults;
use crate::guest::Guest;
use crate::restore;
use crate::setup::Fault;
use crate::world::World;
use levee_core::ports::Runtime;
use levee_core::sync::timeout;
use levee_meta_state::{EnableFeature, OnVolume, PackVolume, State, Volume};
use levee_proto::api::{
    ColdPolicy, DiskClass, DiskState, FEATURE_DISK_2, FEATURE_FINDINGS, FEATURE_PACK_1, PackCode, PackInfo,
    SetColdPolicy,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a fault waits for the next step of a pack.
const MAX_WAIT: Duration = Duration::from_secs(2);

pub fn enable(world: &World) {
    for feature in
        [FEATURE_DISK_2, FEATURE_PACK_1, FEATURE_FINDINGS].into_iter().filter(|_| world.setup().cold.is_some())
    {
        world.meta().apply(&EnableFeature { feature: feature.into() }).expect("all nodes have it");
    }
}

/// Has some volume packed now and then, for as long as it is polled.
pub async fn keep_packing(world: &World) {
    while world.setup().cold.is_some() {
        world.rt().sleep(Duration::from_millis(20) + world.some_time(1500)).await;
        world.some_guest().iter().for_each(|guest| pack(world, guest));
    }
    std::future::pending().await
}

/// A refusal is no failure: disks may be out of service.
pub fn pack(world: &World, guest: &Guest) {
    let Some(mut code) = world.setup().cold else { return };
    if world.one_in(8) && code.data > 2 {
        code.data -= 1;
    }
    let after_s = if world.one_in(2) { 1 } else { 3600 };
    let class = (world.setup().has(Fault::Storage) && world.one_in(2)).then_some(DiskClass::Hdd);
    let hot_bytes = class.map_or(0, |_| world.below(2) << 20);
    let policy = Some(ColdPolicy { code, after_s, class, hot_bytes, single_parity: true });
    let (name, request) = (guest.name().to_string(), SetColdPolicy { policy: policy.filter(|_| !world.one_in(16)) });
    let has_policy =
        world.meta().state().volume(guest.volume()).is_some_and(|v| world.meta().state().cold_policy(v).is_some());
    if !has_policy || world.one_in(4) {
        let outcome = world.meta().apply(&OnVolume { name: name.clone(), request });
        world.log(|| format!("{name} gets {request:?}: {:?}", outcome.err()));
    }
    let outcome = world.meta().apply(&PackVolume { name: name.clone() });
    world.log(|| format!("{name} is to be packed: {:?}", outcome.err()));
}

/// Something happens while a pack is built, or just as it is committed.
pub async fn strike(world: &World) {
    let Some(guest) = world.some_guest() else { return };
    pack(world, &guest);
    let is_reserved = || {
        let state = world.meta().state();
        state.volume(guest.volume()).and_then(|volume| volume.cold.as_ref()).is_some_and(|cold| cold.reserved.is_some())
    };
    let until = async |wanted: bool| {
        while is_reserved() != wanted {
            world.meta().changed().await;
        }
    };
    timeout(world.rt(), MAX_WAIT, until(true)).await;
    if world.setup().has(Fault::OldMeta) && world.one_in(3) {
        // The commit is lost with the meta servers: the chunk may be deleted already, and has no successor yet.
        world.meta().keep();
        timeout(world.rt(), MAX_WAIT, until(false)).await;
        let withheld = world.some_time(3000);
        world.meta().withhold_pack_responses(withheld);
        world.rt().sleep(withheld).await;
        return restore::restore_kept(world).await;
    }
    if world.one_in(3) {
        world.rt().sleep(world.some_time(40)).await;
    } else {
        timeout(world.rt(), MAX_WAIT, until(false)).await;
    }
    match world.below(6) {
        0 => faults::unsettle(world),
        1 => faults::failover(world).await,
        2 => crate::snapshots::change_history(world),
        // The gateway does not learn the outcome for a while, though others act on it.
        _ => {
            world.meta().withhold_pack_responses(world.some_time(3000));
            if world.one_in(2) {
                crate::snapshots::change_history(world);
            }
        }
    }
}

fn packs(volume: &Volume) -> impl Iterator<Item = &PackInfo> {
    volume.chunks.values().filter_map(|chunk| chunk.pack.as_deref())
}

/// Whether there are too few nodes to write a pack, so that merges and moves have to wait.
pub fn lack_nodes(world: &World) -> bool {
    world.setup().cold.is_some_and(|code| check::nodes_in_service(world) < code.width().into())
}

/// What is left to do about the volume's packs.
pub fn unfinished(world: &World, guest: &Guest) -> Option<String> {
    let state = world.meta().state();
    let volume = state.volume(guest.volume())?;
    let is_reserved = volume.cold.as_ref().is_some_and(|cold| cold.reserved.is_some());
    if is_reserved || volume.history().pack.is_some() {
        return Some(format!("{} is still being packed: {:?}", guest.name(), guest.device()?.gateway.report().packs));
    }
    let late = packs(volume).find(|pack| !lack_nodes(world) && !is_in_place(&state, pack))?;
    Some(format!("{}: fragments are not moved: {late:?}; {:?}", guest.name(), guest.device()?.gateway.report().packs))
}

fn is_in_place(state: &State, pack: &PackInfo) -> bool {
    let in_service =
        pack.fragments.iter().filter(|f| state.disk(f.disk).is_some_and(|d| d.state() == DiskState::InService));
    in_service.map(|fragment| fragment.node).collect::<BTreeSet<_>>().len() == usize::from(pack.code.width())
}

/// Stops packing, so that the final comparison sees chunks that stay.
pub fn remove_policies(world: &World) {
    for guest in world.guests().iter().filter(|_| world.setup().cold.is_some()) {
        let set = |policy| {
            drop(world.meta().apply(&OnVolume { name: guest.name().into(), request: SetColdPolicy { policy } }))
        };
        // Packs would stay in their cold class, which may have lost too many disks.
        if world
            .meta()
            .state()
            .volume(guest.volume())
            .is_some_and(|v| v.cold.as_ref().is_some_and(|cold| cold.class.is_some()))
        {
            let code = PackCode { data: 2, parity: 1 };
            set(Some(ColdPolicy { code, after_s: 3600, class: None, hot_bytes: 0, single_parity: true }));
        }
        set(None);
    }
}
