//! Guests, and an operator who first acts at random and in the end follows `levee doctor`.

use super::check;
use super::cluster::{BLOCK, Cluster};
use super::gateways::serving;
use super::world::{GROUP, World};
use levee_core::ports::Runtime;
use levee_core::sync::timeout;
use levee_meta_state::{
    AdoptVolumes, Attach, BeginSnapshots, Change, Demote, DemotionCheck, Detach, OnGroup, OnVolume, Rejoin, Resync,
    SyncGroup, VerifyGroup,
};
use levee_proto::VolumeId;
use levee_proto::api::*;
use std::fmt::Debug;
use std::rc::Rc;
use std::time::Duration;

/// For replicators that were stopped, and for their leases.
const SETTLE_LIMIT: Duration = Duration::from_secs(240);

fn on_group<R>(world: &World, site: usize, request: R) -> bool
where
    OnGroup<R>: Change + Debug,
{
    world.apply(site, &OnGroup { name: GROUP.into(), request }).is_ok()
}

fn unique(world: &World, prefix: &str) -> String {
    format!("{prefix}{}", world.between(0, 1 << 40))
}

fn create(world: &World, site: usize) -> String {
    let (name, size) = (unique(world, "v"), world.between(4, 12) * BLOCK);
    let request = CreateVolume::new(name.clone(), size, 1, 1);
    world.apply(site, &request).expect("a new volume");
    name
}

pub fn set_up(world: &World) {
    let volumes = (0..world.between(1, 3)).map(|_| create(world, 0)).collect();
    let rate = world.one_in(2).then_some(MIN_REPLICATION_RATE);
    let settings = ReplicationSettings { interval_seconds: MIN_INTERVAL_S, rate, copies: None };
    let group = CreateReplicationGroup { name: GROUP.into(), volumes, peers: vec!["site-1:1".into()], settings };
    world.apply(0, &group).expect("a new group");
    attach(world, 0);
}

/// Writes to all volumes of a site that a user has attached, each time after the last response.
pub async fn guest(world: Rc<World>, site: usize) {
    let cluster = &world.sites[site];
    while !world.is_calm.get() {
        let is_used = |(_, name): &(_, String)| {
            let attachment = cluster.state.borrow().volume_named(name).ok().and_then(|volume| volume.attachment);
            attachment.is_some_and(|attachment| !attachment.repair && attachment.temporary.is_none())
        };
        let used: Vec<_> = cluster.volumes().into_iter().filter(is_used).collect();
        let gateway = world.pick(used).and_then(|(id, _)| serving(&world, site, id));
        if let Some(gateway) = &gateway {
            let block = world.between(0, gateway.versions.borrow().size / BLOCK - 1);
            world.writes.set(world.writes.get() + 1);
            let value = if world.one_in(6) { 0 } else { world.writes.get() };
            if let Some(version) = gateway.write(&world, block, value) {
                let replaced = check::written(&world, site, gateway.volume, block, value);
                while gateway.holds_back(version) && !gateway.is_fenced(&world) {
                    cluster.changed.listen().await;
                }
                check::acknowledged(&world, site, replaced);
            }
        }
        // Fastest while a point is being taken.
        if gateway.is_some() && is_freezing(cluster) {
            world.pause(10).await;
            continue;
        }
        let frozen = async {
            while gateway.is_none() || !is_freezing(cluster) {
                cluster.changed.listen().await;
            }
        };
        match world.one_in(40) {
            true => world.pause(20_000).await,
            false => _ = timeout(&world.rt, Duration::from_millis(world.between(1, 1000)), frozen).await,
        }
    }
}

fn is_freezing(cluster: &Cluster) -> bool {
    let state = cluster.state.borrow();
    state.volumes_above(VolumeId(0)).any(|(_, volume)| volume.history().pending().is_some())
}

fn attach(world: &World, site: usize) {
    for (_, name) in world.sites[site].volumes() {
        _ = world.apply(site, &Attach { name, node: None, alive: world.sites[site].alive() });
    }
}

fn detach(world: &World, site: usize) {
    let is_standby = world.sites[site].group().is_some_and(|group| group.role == SiteRole::Standby);
    for (_, name) in world.sites[site].volumes().into_iter().filter(|_| !is_standby || world.fails(4)) {
        _ = world.apply(site, &Detach { name });
    }
}

/// Waits for the other site's confirmation, as the API does.
async fn promote_plainly(world: &World, site: usize) -> bool {
    let (mut check, other) = (DemotionCheck::default(), world.sites[1 - site].group());
    for _ in 0..40 {
        if check.is_passed(&world.sites[site].state.borrow(), GROUP) {
            let own = world.sites[site].group().filter(|group| group.role == SiteRole::Standby);
            let is_promoted = promote(world, site, false);
            let is_stale = is_promoted && own.zip(other).is_some_and(|(own, other)| other.term > own.term);
            world.ensure(!is_stale, "a planned switch loses nothing", || "the demotion had been undone".into());
            return is_promoted;
        }
        world.rt.sleep(Duration::from_millis(200)).await;
    }
    false
}

fn promote(world: &World, site: usize, force: bool) -> bool {
    let contents = [None, Some(PromotedContent::Point), Some(PromotedContent::Current)];
    contents.into_iter().take(if force { 3 } else { 1 }).any(|content| {
        let (before, request) = (world.sites[site].progress(), PromoteGroup { force, content });
        let promoted = world.apply_unchecked(site, &OnGroup { name: GROUP.into(), request });
        promoted.is_ok().then(|| check::promoted(world, site, before.expect("it was promoted"), request)).is_some()
    })
}

pub async fn run(world: Rc<World>) {
    let longest_ms = world.between(1000, 8000);
    loop {
        world.rt.sleep(Duration::from_millis(world.between(1, longest_ms))).await;
        if world.is_calm.get() {
            return;
        }
        let site = world.between(0, 1) as usize;
        match world.between(0, 11) {
            0 | 1 => attach(&world, site),
            2 => detach(&world, site),
            3 | 4 => {
                if !world.one_in(4) {
                    detach(&world, site);
                }
                on_group(&world, site, Demote);
                world.pause(8000).await;
                if world.one_in(4) && promote(&world, site, true) {
                    world.reach("a demotion was undone");
                    attach(&world, site);
                }
                promote_plainly(&world, 1 - site).await;
                attach(&world, 1 - site);
            }
            5 => {
                promote(&world, site, true);
                attach(&world, site);
            }
            6 | 7
                if world.sites[site]
                    .group()
                    .is_some_and(|it| it.role == SiteRole::Superseded || it.suspended.is_some() || it.is_contested) =>
            {
                detach(&world, site);
                on_group(&world, site, Rejoin);
            }
            6 => _ = on_group(&world, site, SyncGroup),
            7 => _ = on_group(&world, site, VerifyGroup),
            _ => _ = use_volumes(&world, site),
        }
    }
}

/// Commands about single volumes, and about the members of the group.
fn use_volumes(world: &World, site: usize) -> Option<()> {
    let cluster = &world.sites[site];
    let members = cluster.group()?.volumes;
    let (name, is_small) = (world.pick(members.clone())?, cluster.volumes().len() < 6);
    let update = UpdateReplicationGroup::default();
    match world.between(0, 9) {
        7 => {
            check::gives_up_points(world);
            on_group(world, site, Resync(vec![name]));
        }
        // The standby then has a volume of that name already.
        8 if on_group(world, site, UpdateReplicationGroup { remove: vec![name.clone()], ..update.clone() }) => {
            on_group(world, site, UpdateReplicationGroup { add: vec![name], ..update });
        }
        9 => adopt(world, site),
        0 if is_small => _ = on_group(world, site, UpdateReplicationGroup { add: vec![create(world, site)], ..update }),
        // A clone from a drill.
        1 => {
            let (_, other) = world.pick(cluster.volumes()).filter(|(_, other)| other.contains('-'))?;
            on_group(world, site, UpdateReplicationGroup { add: vec![other], ..update });
        }
        2 => _ = on_group(world, site, UpdateReplicationGroup { remove: vec![name], ..update }),
        3 => {
            let size = cluster.state.borrow().volume_named(&name).ok()?.size + 2 * BLOCK;
            world.apply(site, &OnVolume { name, request: ResizeVolume { size, allow_shrink: false } }).ok()?;
        }
        4 => {
            let snapshot = unique(world, "s");
            let snapshots =
                members.into_iter().map(|volume| SnapshotName { volume, snapshot: snapshot.clone() }).collect();
            let request = CreateSnapshots { snapshots, ..CreateSnapshots::default() };
            world.apply(site, &BeginSnapshots { request, created_ms: 0 }).ok()?;
        }
        5 => {
            let snapshots = cluster.state.borrow().snapshots_after(Some(&name), Default::default(), 100).ok()?;
            let snapshot = world.pick(snapshots)?;
            detach(world, site);
            roll_back(world, site, snapshot);
        }
        _ if is_small => _ = on_group(world, site, TestGroup { suffix: unique(world, "d") }),
        _ => {}
    }
    None
}

fn roll_back(world: &World, site: usize, (id, snapshot): (VolumeId, SnapshotInfo)) {
    let name = SnapshotName { volume: snapshot.volume, snapshot: snapshot.name };
    if world.apply_unchecked(site, &levee_meta_state::Rollback(name)).is_ok() {
        check::replaced(world, site, id);
    }
}

/// A volume that left its group during its first transfer can be neither adopted nor renamed before this.
fn roll_back_incomplete(world: &World, site: usize) {
    let cluster = &world.sites[site];
    for (id, name) in cluster.volumes() {
        let is_blocked = cluster.state.borrow().explain_blocking_import(id).is_some();
        let snapshots = cluster.state.borrow().snapshots_after(Some(&name), Default::default(), 1000);
        let unshipped = snapshots.into_iter().flatten().rfind(|(_, it)| it.name.starts_with("unshipped-"));
        if let Some(snapshot) = unshipped.filter(|_| is_blocked) {
            roll_back(world, site, snapshot);
        }
    }
}

fn adopt(world: &World, site: usize) {
    for missing in world.sites[site].group().into_iter().flat_map(|group| group.missing) {
        if on_group(world, site, AdoptVolumes(vec![missing.name])) {
            world.reach("a volume was adopted");
        }
    }
}

/// Follows the advice until both sites are equal.
pub async fn settle(world: &World) {
    let (end, winner) = (world.rt.now() + SETTLE_LIMIT, world.between(0, 1) as usize);
    let mut why = String::new();
    while world.rt.now() < end {
        world.rt.sleep(Duration::from_secs(3)).await;
        match check::difference(world) {
            Some(difference) => why = difference,
            None => return check::end(world),
        }
        let groups = [0, 1].map(|site| world.sites[site].group());
        let leads = |group: &ReplicationGroup| group.role == SiteRole::Primary && group.suspended.is_none();
        for site in [winner, 1 - winner] {
            let (Some(group), other) = (&groups[site], groups[1 - site].as_ref()) else { continue };
            if !leads(group) && !other.is_some_and(leads) {
                if promote_plainly(world, site).await || world.one_in(3) && promote(world, site, true) {
                    break;
                }
            } else if group.role == SiteRole::Superseded && other.is_some_and(|other| other.term < group.term) {
                promote(world, site, true);
            } else if !leads(group) || group.is_contested && site != winner {
                detach(world, site);
                on_group(world, site, Rejoin);
                roll_back_incomplete(world, site);
                adopt(world, site);
                free_names(world, site, &world.sites[site].group().map(|it| it.volumes).unwrap_or_default());
            }
        }
    }
    world.ensure(false, "the sites become equal", || {
        format!("{why}: {:?}", [0, 1].map(|site| world.sites[site].group()))
    });
}

/// Renames the standby's ordinary volumes, whose names the primary may need.
fn free_names(world: &World, site: usize, members: &[String]) {
    for (_, name) in world.sites[site].volumes() {
        if !members.contains(&name) && !name.starts_with("old") {
            _ = world.apply(site, &Detach { name: name.clone() });
            _ = world.apply(site, &OnVolume { name, request: Rename { name: unique(world, "old") } });
        }
    }
}
