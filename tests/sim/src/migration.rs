//! Live migrations, in which both nodes claim the volume in any order while other faults go on.
//!
//! The guest follows the newest gateway, and also sends requests to replaced ones; `Device::admit` checks what is let
//! through. The leader's rule that makes some claims wait is left out, because safety must not depend on it.

use crate::world::World;
use levee_core::ports::Runtime;
use levee_core::reached;
use levee_meta_state::{BeginMigration, OnVolume};
use levee_proto::api::{Claim, EndMigration, MigrationSide};
use levee_proto::{NodeId, VolumeId};

pub async fn strike(world: &World, unsettle: fn(&World)) {
    let Some(guest) = world.some_guest() else { return };
    let (name, volume) = (guest.name().to_string(), guest.volume());
    let Some(node) = world.meta().state().node(world.some_node().id).map(|node| node.name.clone()) else { return };
    // If that is refused, an earlier migration may still be pending.
    let _ = world.meta().apply(&BeginMigration { name: name.clone(), node, alive: world.alive() });
    let Some(pending) = world.meta().state().volume(volume).and_then(|it| it.migration.clone()) else { return };
    for _ in 0..world.below(10) {
        world.rt().sleep(world.some_time(200)).await;
        match world.below(10) {
            0..4 => claim(world, pending.target.node, volume, Claim::Read),
            4..7 => claim(world, pending.source.node, volume, Claim::Write),
            7 => claim(world, pending.target.node, volume, Claim::Arrival),
            _ => unsettle(world),
        }
    }
    if world.one_in(2) {
        let keep = if world.one_in(2) { MigrationSide::Source } else { MigrationSide::Target };
        let _ = world.meta().apply(&OnVolume { name, request: EndMigration { keep, migration: None } });
    }
    crate::moves::follow_gateways(world);
}

fn claim(world: &World, node: NodeId, volume: VolumeId, claim: Claim) {
    let process = world.nodes().iter().find(|it| it.id == node).and_then(|it| it.process.borrow().clone());
    let Some(process) = process else { return };
    let Some(admission) = process.standby.borrow().get(&volume).cloned() else { return };
    process.rt.spawn(async move {
        if claim == Claim::Arrival {
            admission.admit_guest().await;
        } else if admission.admit(claim).await.is_ok() && admission.is_free() {
            reached!("migration: a standby got the volume");
        }
    });
}
