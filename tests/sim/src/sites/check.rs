//! What must hold at every moment, and in the end.

use super::cluster::{Cluster, Content};
use super::world::World;
use levee_proto::api::*;
use levee_proto::{Version, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// What the run has seen so far.
#[derive(Default)]
pub struct Ledger {
    /// What each volume of a point holds, by its key.
    points: BTreeMap<Uuid, BTreeMap<Uuid, Content>>,
    sites: [SiteLedger; 2],
    may_lose_points: bool,
    has_shared: bool,
    is_salvaged: bool,
    /// Of a volume that all points have had, unless it was removed.
    first_key: Option<Uuid>,
}

#[derive(Default)]
struct SiteLedger {
    /// What users expect of the volumes that are no standbys.
    expected: BTreeMap<VolumeId, Content>,
    /// Each earlier and the present value of `expected`, with the time at which its successor was acknowledged.
    history: Vec<(BTreeMap<VolumeId, Content>, Option<u64>)>,
    /// Points that were complete here at some time.
    had: BTreeSet<Uuid>,
    /// The last term in which it has sent.
    led: u64,
    /// Snapshots from rejoins.
    kept: Vec<(VolumeId, Version, Content)>,
}

impl SiteLedger {
    /// Returns the position of the entry that is replaced.
    fn record(&mut self) -> usize {
        self.history.push((self.expected.clone(), None));
        self.history.len().saturating_sub(2)
    }
}

pub fn written(world: &World, site: usize, id: VolumeId, block: u64, value: u64) -> usize {
    let own = &mut world.ledger.borrow_mut().sites[site];
    world.ensure(own.expected.contains_key(&id), "guests do not write to a standby", || format!("volume {id}"));
    let content = own.expected.entry(id).or_default();
    content.insert(block, value);
    content.retain(|_, value| *value != 0);
    own.record()
}

pub fn acknowledged(world: &World, site: usize, replaced: usize) {
    for (_, until) in &mut world.ledger.borrow_mut().sites[site].history[..=replaced] {
        until.get_or_insert(world.clock_ms(site));
    }
}

/// A command has changed what a volume holds.
pub fn replaced(world: &World, at: usize, id: VolumeId) {
    let replaced = {
        let own = &mut world.ledger.borrow_mut().sites[at];
        own.expected.entry(id).and_modify(|content| *content = world.sites[at].head(id));
        own.record()
    };
    acknowledged(world, at, replaced);
    site(world, at);
}

pub fn gives_up_points(world: &World) {
    world.ledger.borrow_mut().may_lose_points = true;
}

pub fn salvaged(world: &World, at: usize, id: VolumeId) {
    {
        let mut ledger = world.ledger.borrow_mut();
        (ledger.may_lose_points, ledger.is_salvaged) = (true, true);
        ledger.sites[at].kept.clear();
        // Its clones have changed too.
        ledger.sites[at].expected.iter_mut().for_each(|(id, content)| *content = world.sites[at].head(*id));
    }
    replaced(world, at, id);
}

/// After every change of a site.
pub fn site(world: &World, at: usize) {
    let sound = world.sites[at].state.borrow().check();
    world.ensure(sound.is_ok(), "the state is sound", || format!("{sound:?}"));
    let (mut ledger, group) = (world.ledger.borrow_mut(), world.sites[at].progress());
    volumes(world, at, &mut ledger, group.as_ref());
    let Some(group) = group else { return };
    ledger.first_key = ledger.first_key.or(group.volumes.first().map(|volume| volume.key));
    for point in group.points.iter().filter(|point| point.is_complete) {
        self::point(world, at, &mut ledger, &group, point);
    }
    let Some(other) = world.sites[1 - at].progress() else { return };
    let is_outdone = group.state.role == SiteRole::Superseded && other.state.term == group.state.term;
    let has_known = other.state.replaced_term.is_none_or(|term| term >= ledger.sites[at].led) || ledger.is_salvaged;
    world.ensure(!is_outdone || has_known, "no primary is superseded unknowingly", || format!("{:?}", other.state));
    if group.state.role.sends() {
        ledger.sites[at].led = group.state.term;
    }
    let is_shared = group.state.points.iter().any(|point| other.state.points.contains(point));
    ledger.has_shared |= is_shared || group.delivered.is_some() && group.state.role.sends();
    // A point ends with the last of its volumes.
    let has_volume = |group: &GroupProgress| group.volumes.iter().any(|volume| ledger.first_key == Some(volume.key));
    let is_removed = ledger.has_shared && !(has_volume(&group) && has_volume(&other));
    ledger.may_lose_points |= is_removed;
    let holds = is_shared || !ledger.has_shared || ledger.may_lose_points;
    world.ensure(holds, "the sites share a complete point", || format!("{:?}, {:?}", group.state, other.state));
}

/// Only its users change a volume, and one that becomes a standby loses nothing.
fn volumes(world: &World, at: usize, ledger: &mut Ledger, group: Option<&GroupProgress>) {
    let cluster = &world.sites[at];
    let standby = group.filter(|group| group.state.role == SiteRole::Standby);
    let mut has_changed = false;
    for (id, name) in cluster.volumes() {
        let member = standby.and_then(|group| Some((group, group.volumes.iter().find(|volume| volume.name == name)?)));
        let Some((group, member)) = member else {
            let head = cluster.head(id);
            has_changed |= !ledger.sites[at].expected.contains_key(&id);
            let expected = ledger.sites[at].expected.entry(id).or_insert_with(|| head.clone());
            world.ensure(head == *expected, "only users change a volume", || {
                format!("{name}: {head:?}, not {expected:?}")
            });
            continue;
        };
        world.ensure(!cluster.has_usual_socket(id), "no guest reaches a standby", || name.clone());
        let Some(expected) = ledger.sites[at].expected.remove(&id) else { continue };
        let newest = group.points.last().and_then(|point| Some((point.id, point.snapshot(member.key)?)));
        let adopted = newest.is_none().then(|| newest_unshipped(cluster, id)).flatten();
        ledger.sites[at].kept.extend(adopted.map(|version| (id, version, expected.clone())));
        let is_adopted = adopted.is_some_and(|version| cluster.snapshot(id, version).as_ref() == Some(&expected));
        let is_kept = is_adopted
            || newest.is_some_and(|(point, snapshot)| {
                let is_visible = snapshot.name.starts_with("unshipped");
                ledger.sites[at].kept.extend(is_visible.then(|| (id, snapshot.version, expected.clone())));
                (is_visible || ledger.sites[1 - at].had.contains(&point))
                    && cluster.snapshot(id, snapshot.version) == Some(expected)
            });
        world.ensure(is_kept, "a site that becomes the standby loses nothing", || name.clone());
    }
    if has_changed {
        ledger.sites[at].record();
    }
}

fn newest_unshipped(cluster: &Cluster, id: VolumeId) -> Option<Version> {
    let state = cluster.state.borrow();
    let mut snapshots = state.volume(id)?.history().snapshots.iter();
    snapshots.rfind(|(_, snapshot)| snapshot.name.starts_with("unshipped")).map(|(version, _)| *version)
}

/// A point is one moment of the primary, as recent as it says, and the same at both sites for ever.
fn point(world: &World, at: usize, ledger: &mut Ledger, group: &GroupProgress, point: &RecoveryPoint) {
    let cluster = &world.sites[at];
    let read = |of: &PointSnapshot| {
        cluster.id(&of.volume).and_then(|id| Some((of.key, id, cluster.snapshot(id, of.version)?)))
    };
    let contents: Vec<(Uuid, VolumeId, Content)> = point.snapshots.iter().filter_map(read).collect();
    let own = &mut ledger.sites[at];
    own.had.insert(point.id);
    let is_new = !ledger.points.contains_key(&point.id);
    if is_new || group.state.role.sends() && point.term == group.state.term {
        let is_recent = |until: &Option<u64>| until.is_none_or(|until| until >= point.current_ms);
        let mut recent = own.history.iter().rev().take_while(|(_, until)| is_recent(until));
        let is_moment = recent.any(|(all, _)| contents.iter().all(|(_, id, content)| all.get(id) == Some(content)));
        world.ensure(is_moment, "a point is one moment, and as recent as it says", || {
            format!("{point:?}: {contents:?}")
        });
    }
    let known = ledger.points.entry(point.id).or_default();
    let is_whole = !point.is_final || is_new || contents.len() == known.len() || point.term < group.state.term;
    world.ensure(is_whole, "a final point has all volumes", || format!("{point:?}"));
    for (key, id, content) in contents {
        let first = known.entry(key).or_insert_with(|| content.clone());
        world.ensure(*first == content, "a point is the same at both sites", || {
            format!("volume {id} at site {at}: {content:?}, not {first:?}")
        });
    }
}

pub fn step(world: &World, step: &ReplicatorStep, group: &GroupProgress) {
    match step {
        ReplicatorStep::Accept { greeting, .. } if group.session.is_some() => {
            world.ensure(greeting.state.term == group.state.term, "only the highest term sends", || {
                format!("{greeting:?}")
            });
        }
        ReplicatorStep::Begin { .. } if group.plans.iter().any(|plan| plan.complete > 0) => {
            world.reach("a transfer was resumed")
        }
        ReplicatorStep::Begin { .. } if group.plans.iter().any(|plan| plan.zero_to > 0) => {
            world.reach("a full copy replaced data")
        }
        ReplicatorStep::Compared { differing_bytes, .. } => {
            world.reach("a window was verified");
            let is_suspect = world.ledger.borrow().is_salvaged;
            world
                .ensure(*differing_bytes == 0 || is_suspect, "equal sites pass a verification", || format!("{step:?}"));
        }
        ReplicatorStep::Missing { volumes } if !volumes.is_empty() => world.reach("a volume was left out"),
        ReplicatorStep::Heard { peer } if peer.role.sends() && group.state.role.sends() => {
            world.reach("two primaries met");
        }
        ReplicatorStep::Commit { .. } => world.reach("a point arrived"),
        ReplicatorStep::Confirm { .. } => world.reach("an idle point was confirmed"),
        ReplicatorStep::Discard { .. } => world.reach("an unreadable point was discarded"),
        ReplicatorStep::Abandon => world.reach("a transfer did not fit"),
        ReplicatorStep::Dismiss { .. } => world.reach("the standby lost a member"),
        _ => {}
    }
}

/// A promoted standby shows its newest point in all volumes, and without force that is the final one.
pub fn promoted(world: &World, at: usize, before: GroupProgress, request: PromoteGroup) {
    if before.state.role == SiteRole::Standby && request.content.is_none() {
        let (cluster, point) = (&world.sites[at], before.points.last().expect("it has a point"));
        world.reach(match (request.force, before.state.receiving) {
            (false, _) => "a planned switch",
            (true, None) => "a forced promotion",
            (true, Some(_)) => "a forced promotion during a transfer",
        });
        world.ensure(request.force || point.is_final, "a planned switch loses nothing", || format!("{point:?}"));
        let members = cluster.progress().expect("it was promoted").volumes;
        for volume in &members {
            let id = cluster.id(&volume.name).expect("a member");
            let shown = point.snapshot(volume.key).and_then(|snapshot| cluster.snapshot(id, snapshot.version));
            world.ensure(shown == Some(cluster.head(id)), "a promoted group shows one point", || volume.name.clone());
        }
        world.ensure(members.len() == point.snapshots.len(), "a promoted group has all volumes", || {
            format!("{point:?}")
        });
    }
    site(world, at);
}

/// Why the sites are not a primary and an equal standby yet.
pub fn difference(world: &World) -> Option<String> {
    let [Some(one), Some(other)] = [0, 1].map(|site| world.sites[site].progress()) else {
        return Some("no standby".into());
    };
    let roles = [&one, &other].map(|group| (group.state.role, group.state.is_suspended));
    if !roles.contains(&(SiteRole::Primary, false)) || !roles.contains(&(SiteRole::Standby, false)) {
        return Some(format!("the roles are {roles:?}"));
    }
    let is_idle = |group: &GroupProgress| group.points.len() == 1 && group.delivered == Some(group.points[0].id);
    if !is_idle(&one) || !is_idle(&other) || one.delivered != other.delivered {
        return Some("the points differ".into());
    }
    let contents = |site: usize, group: &GroupProgress| -> Vec<_> {
        let cluster = &world.sites[site];
        group
            .volumes
            .iter()
            .map(|volume| (volume.name.clone(), cluster.id(&volume.name).map(|id| cluster.head(id))))
            .collect()
    };
    (contents(0, &one) != contents(1, &other)).then(|| "the volumes differ".into())
}

pub fn end(world: &World) {
    for (cluster, own) in world.sites.iter().zip(&world.ledger.borrow().sites) {
        for (id, version, content) in &own.kept {
            world.reach("unshipped writes were kept");
            let kept = cluster.snapshot(*id, *version);
            world.ensure(kept.as_ref() == Some(content), "unshipped writes are kept", || {
                format!("volume {id}: {kept:?}")
            });
        }
    }
}
