//! A time without an operator: a node or the leader is in trouble, and the shipping [`Failovers`] decide what moves.
//!
//! Guests check the data as always. The decisions are checked here against what really happened, which the leader does
//! not know. Each mutant takes from one rule what it needs. Times are a tenth of the real ones, to keep runs short.

use crate::meta::META;
use crate::world::{Node, World};
use levee_core::ports::Runtime;
use levee_core::{mutant, reached};
use levee_meta_state::{Failovers, OnVolume, Reassign, Reassignment, Sight};
use levee_proto::api::UpdateVolume;
use levee_proto::{NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

const DOWN_AFTER: Duration = Duration::from_millis(300);
const TICK: Duration = Duration::from_millis(10);
/// Ticks between the heartbeats of a node.
const HEARTBEAT: u32 = 5;
/// Ticks in which the leader warms up, or a node comes to count as down.
const PHASE: u32 = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Dead,
    Frozen,
    Maintained,
    /// The node reaches everything but the leader.
    Unheard,
    LeaderCutOff,
    LeaderPaused,
    NewLeader,
}

struct Scene {
    world: World,
    victim: Rc<Node>,
    trouble: Trouble,
    /// Whether the trouble has begun and not ended.
    is_acute: bool,
    heard: BTreeMap<NodeId, Duration>,
    /// When each node last failed for a reason of its own.
    failed: BTreeMap<NodeId, Duration>,
    /// Where the operator lets each volume go.
    allowed: BTreeMap<VolumeId, BTreeSet<NodeId>>,
    /// Volumes that got a new user after their failover.
    used: BTreeSet<VolumeId>,
    moves: usize,
}

pub async fn strike(world: &World) {
    use Trouble::*;
    let Some(guest) = world.some_guest() else { return };
    let serves = |node: &Rc<Node>| world.meta().state().serves(node.id, guest.volume());
    let Some(victim) = world.nodes().into_iter().find(serves) else { return };
    let trouble = [Dead, Dead, Frozen, Maintained, Unheard, LeaderCutOff, LeaderPaused, NewLeader];
    let trouble = trouble[world.below(trouble.len() as u64) as usize];
    world.log(|| format!("{trouble:?}, node {}", victim.id));
    let (heard, failed, used) = Default::default();
    let (leader, allowed) = (&mut new_leader(), set_policies(world));
    let world = world.clone();
    let mut scene = Scene { world, victim, trouble, is_acute: false, heard, failed, allowed, used, moves: 0 };
    scene.pass(leader).await;
    scene.suffer(leader, guest.volume()).await;
    scene.pass(leader).await;
}

fn new_leader() -> Failovers {
    let mut failovers = Failovers::new(DOWN_AFTER);
    if !mutant!("failovers are not limited") {
        failovers.at_a_time = 1;
    }
    if mutant!("failover by a leader that was deaf") {
        failovers.warm_up = Duration::ZERO;
    }
    failovers
}

fn set_policies(world: &World) -> BTreeMap<VolumeId, BTreeSet<NodeId>> {
    let mut allowed = BTreeMap::new();
    for guest in world.guests() {
        let (one, other) = (world.some_node().id, world.some_node().id);
        let (policy, nodes) = match world.below(5) {
            0 => ("none".into(), BTreeSet::new()),
            1 => (format!("n{one},n{other}"), BTreeSet::from([one, other])),
            _ => ("any".into(), world.nodes().iter().map(|node| node.id).collect()),
        };
        let failover = Some(if mutant!("failover ignores the policy") { "any".into() } else { policy });
        let request = UpdateVolume { failover, ..UpdateVolume::default() };
        if let Ok(volume) = world.meta().apply(&OnVolume { name: guest.name().into(), request }) {
            allowed.insert(volume.id, nodes);
        }
    }
    allowed
}

impl Scene {
    async fn suffer(&mut self, leader: &mut Failovers, volume: VolumeId) {
        let (world, victim, trouble) = (self.world.clone(), self.victim.clone(), self.trouble);
        let frozen = victim.process.borrow().clone().filter(|_| trouble == Trouble::Frozen);
        frozen.iter().for_each(|process| process.rt.stop());
        if matches!(trouble, Trouble::Dead | Trouble::Maintained) {
            world.kill(&victim, world.one_in(2));
        }
        self.is_acute = true;
        self.pass(leader).await;
        let is_dead = self.heard.get(&victim.id).is_none_or(|at| world.rt().now() > *at + DOWN_AFTER);
        let is_alone = trouble == Trouble::Dead && is_dead && self.failed.keys().eq([&victim.id]);
        let may_go = self.allowed.get(&volume).is_some_and(|nodes| nodes.iter().any(|node| *node != victim.id));
        // A volume does not fail over during a migration, which an earlier fault may have left pending.
        let is_migrating = world.meta().state().volume(volume).is_some_and(|it| it.migration.is_some());
        if is_alone && may_go && !is_migrating && self.moves == 0 && world.meta().state().serves(victim.id, volume) {
            world.fail("failover", &format!("volume {volume} stays on a dead node"));
        }
        self.is_acute = false;
        if trouble == Trouble::NewLeader {
            (*leader, self.heard) = (new_leader(), BTreeMap::new());
        }
        frozen.iter().for_each(|process| process.rt.go_on());
        world.start(&victim);
    }

    async fn pass(&mut self, leader: &mut Failovers) {
        for tick in 0..PHASE {
            self.world.rt().sleep(TICK).await;
            self.hear(tick);
            if self.is_acute && self.trouble == Trouble::LeaderPaused {
                continue;
            }
            let commands = leader.look(&self.world.meta().state(), self, self.world.rt().now());
            if commands.iter().filter(|command| command.why != Reassignment::Keep).count() > 1 {
                self.world.fail("failover", "too many volumes move at once");
            }
            commands.into_iter().for_each(|command| self.commit(command));
        }
    }

    fn hear(&mut self, tick: u32) {
        let (now, alive) = (self.world.rt().now(), self.world.alive());
        let is_deaf =
            self.is_acute && matches!(self.trouble, Trouble::LeaderCutOff | Trouble::LeaderPaused | Trouble::NewLeader);
        for node in self.world.nodes().iter().map(|node| node.id) {
            if !alive.contains(&node) || self.suffers(node, Trouble::Frozen) || self.world.net().is_cut(node, META) {
                self.failed.insert(node, now);
            } else if (tick + node.0).is_multiple_of(HEARTBEAT) && !is_deaf && !self.suffers(node, Trouble::Unheard) {
                self.heard.insert(node, now);
            }
        }
    }

    fn suffers(&self, node: NodeId, trouble: Trouble) -> bool {
        self.is_acute && (node, trouble) == (self.victim.id, self.trouble)
    }

    fn commit(&mut self, command: Reassign) {
        self.world.log(|| format!("{command:?}"));
        let (volume, from) = (command.from.volume, self.world.meta().state().node_of(command.from).unwrap_or(META));
        let is_right = match command.why {
            Reassignment::Failover => {
                reached!("volume failed over");
                self.used.remove(&volume);
                self.used.extend(self.world.one_in(2).then_some(volume));
                self.failed.get(&from).is_some_and(|at| self.world.rt().now() < *at + DOWN_AFTER)
                    && !self.suffers(from, Trouble::Maintained)
                    && self.allowed.get(&volume).is_none_or(|nodes| nodes.contains(&command.to))
            }
            Reassignment::Failback => {
                reached!("volume failed back");
                !self.used.contains(&volume)
            }
            _ => self.used.contains(&volume),
        };
        self.moves += 1;
        if !is_right || self.world.meta().apply(&command).is_err() {
            self.world.fail("failover", &format!("{command:?} is wrong"));
        }
    }
}

impl Sight for Scene {
    fn silence(&self, node: NodeId) -> Option<Duration> {
        self.heard.get(&node).map(|at| self.world.rt().now() - *at)
    }

    /// Otherwise nobody vouches for a node, as for one without disks. That is the harder case for the other rules.
    fn is_reached(&self, node: NodeId) -> bool {
        (node, Trouble::Unheard) == (self.victim.id, self.trouble) && !mutant!("failover of a node that others reach")
    }

    fn is_maintained(&self, node: NodeId) -> bool {
        self.suffers(node, Trouble::Maintained) && !mutant!("failover during maintenance")
    }

    fn has_room(&self, _: NodeId) -> bool {
        true
    }

    fn is_served(&self, volume: VolumeId) -> bool {
        let state = self.world.meta().state();
        state.volume(volume).and_then(|volume| volume.user()).is_some_and(|user| user.opened_by.is_some())
    }

    fn was_used(&self, volume: VolumeId) -> bool {
        self.used.contains(&volume) && !mutant!("failback from under a new user")
    }
}
