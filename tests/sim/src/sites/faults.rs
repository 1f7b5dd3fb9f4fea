//! What goes wrong until the run calms down.

use super::check;
use super::replicator::start;
use super::world::World;
use levee_core::ports::Runtime;
use levee_meta_state::{Decider, Detach, EndSalvage, Salvage, SetDisk};
use levee_proto::api::{AttachmentId, DiskState, SalvageVolume};
use std::collections::BTreeSet;
use std::rc::{Rc, Weak};
use std::time::Duration;

pub async fn run(world: Rc<World>) {
    let (longest_ms, has_salvages) = (world.between(2000, 12_000), world.one_in(4));
    loop {
        world.rt.sleep(Duration::from_millis(world.between(1, longest_ms))).await;
        if world.is_calm.get() {
            return;
        }
        let all: Vec<_> = world.replicators.borrow().iter().map(|(at, process)| (*at, process.clone())).collect();
        let ((site, node), process) = world.pick(all).expect("replicators run");
        match world.between(0, 6) {
            0 | 1 => cut_links(&world),
            2 => {
                world.is_partitioned.set(true);
                cut_links(&world);
                world.pause(20_000).await;
                world.is_partitioned.set(false);
            }
            3 => start(&world, site, node),
            4 => {
                process.stop();
                later(&world, 50_000, move || process.go_on());
            }
            5 => world.sites[site].start_daemons(),
            _ if has_salvages => _ = salvage(&world, site),
            // In the other seeds, the sites always share a point.
            _ if longest_ms % 3 == 0 => give_up_points(&world, site),
            _ => {
                world.full_site.set(Some(site));
                let own = world.clone();
                later(&world, 40_000, move || own.full_site.set(None));
            }
        }
    }
}

fn later(world: &Rc<World>, most_ms: u64, action: impl FnOnce() + 'static) {
    let own = world.clone();
    world.rt.spawn(async move {
        own.pause(most_ms).await;
        action();
    });
}

fn cut_links(world: &Rc<World>) {
    let wires: Vec<_> = world.wires.borrow().iter().filter_map(Weak::upgrade).collect();
    for wire in wires {
        wire.cut();
        for end in 0..2 {
            let wire = wire.clone();
            later(world, 20_000, move || wire.lose(end));
        }
    }
}

/// As the leader does when the primary's disks are full.
fn give_up_points(world: &World, site: usize) {
    let held = world.sites[site].state.borrow().held_points().next();
    if let Some(held) = held {
        check::gives_up_points(world);
        world.reach("a primary gave up its points");
        world.apply(site, &held.command).expect("it is never refused");
    }
}

/// A volume loses its only chunk, in all of its versions.
fn salvage(world: &World, site: usize) -> Option<()> {
    let cluster = &world.sites[site];
    let name = world.pick(cluster.group()?.volumes)?;
    let id = cluster.id(&name)?;
    let disk = cluster.state.borrow().volume(id)?.chunks.values().next()?.replicas[0].disk;
    let set = |state| world.apply(site, &SetDisk { disk, state, reason: None, by: Decider::Operator });
    world.apply(site, &Detach { name: name.clone() }).ok()?;
    set(DiskState::Dead).ok()?;
    let plan = cluster.state.borrow().salvage_plan(&name, &BTreeSet::new());
    let salvaged = plan.and_then(|plan| {
        let request = SalvageVolume { disks: plan.disks, volumes: plan.volumes };
        world.apply_unchecked(site, &Salvage { name, request, damaged: BTreeSet::new(), alive: cluster.alive() })
    });
    if let Some(attachment) = salvaged.ok().and_then(|volume| volume.attachment) {
        world.reach("a volume was salvaged");
        cluster.entries.borrow_mut().remove(&id);
        cluster.gateways.borrow_mut().remove(&id);
        check::salvaged(world, site, id);
        let of = AttachmentId { volume: id, attachment: attachment.attachment };
        world.apply(site, &EndSalvage { of, blocker: None }).expect("it ends");
    }
    set(DiskState::InService).ok().map(drop)
}
