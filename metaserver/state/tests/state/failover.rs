//! Failover: the leader's decisions, and who may have a volume afterwards.

use crate::common::*;
use levee_meta_state::limits::{MAX_FAILOVERS, MAX_FAILOVERS_IN_A_ROW};
use levee_meta_state::{Detach, Failovers, OnVolume, Reassign, Reassignment, Sight, State};
use levee_proto::api::*;
use levee_proto::{NodeId, VolumeId};
use std::time::Duration;

fn set_policy(state: &mut State, name: &str, policy: &str) -> Result<VolumeInfo, Problem> {
    let request = UpdateVolume { failover: Some(policy.into()), ..UpdateVolume::default() };
    state.apply(&OnVolume { name: name.into(), request })
}

/// Three nodes, of which the first serves the volumes `v0`, `v1` and so on.
fn serving(count: usize, policy: &str) -> State {
    let mut state = cluster(&[100, 100]);
    register(&mut state, &RegisterNode { rack: Some("r".into()), ..node_named("n3", 103, &[]) }).unwrap();
    for name in (0..count).map(|n| format!("v{n}")) {
        create(&mut state, &name, 4096, 1).unwrap();
        set_policy(&mut state, &name, policy).unwrap();
        attach(&mut state, &name, Some("n1")).unwrap();
    }
    state
}

/// These nodes are silent. Either all volumes of the others are served, or none is ever ready.
struct Silent<'a> {
    nodes: &'a [u32],
    is_served: bool,
}

impl Sight for Silent<'_> {
    fn silence(&self, node: NodeId) -> Option<Duration> {
        (!self.nodes.contains(&node.0)).then_some(Duration::ZERO)
    }
    fn is_reached(&self, _: NodeId) -> bool {
        false
    }
    fn is_maintained(&self, _: NodeId) -> bool {
        false
    }
    fn has_room(&self, _: NodeId) -> bool {
        true
    }
    fn is_served(&self, _: VolumeId) -> bool {
        self.is_served
    }
    fn was_used(&self, _: VolumeId) -> bool {
        false
    }
}

/// A new leader looks at these seconds. Returns how many volumes each node has then.
fn lead(state: &mut State, silent: &'static [u32], seconds: impl IntoIterator<Item = u64>) -> [usize; 3] {
    let mut failovers = Failovers::new(Duration::from_secs(3));
    for second in seconds {
        for command in failovers.look(state, &Silent { nodes: silent, is_served: false }, Duration::from_secs(second)) {
            state.apply(&command).unwrap();
        }
        state.check().unwrap();
    }
    [1, 2, 3].map(|node| state.attached_to(NodeId(node)))
}

fn reassign(state: &State, to: u32, why: Reassignment) -> Reassign {
    Reassign::new(VolumeId(1), state.volume(VolumeId(1)).unwrap().user().unwrap(), NodeId(to), why)
}

#[test]
fn volumes_go_where_their_policy_allows() {
    for (policy, expected) in [("any", [0, 2, 2]), ("n1,r", [0, 0, 4]), ("n1", [4, 0, 0]), ("none", [4, 0, 0])] {
        assert_eq!(lead(&mut serving(4, policy), &[1], 0..9), expected, "{policy}");
    }
    let state = &mut serving(1, "any");
    assert_eq!(kind(set_policy(state, "v0", "n1,typo")), ProblemKind::NotFound);
    assert_eq!(kind(set_policy(state, "v0", "n1,")), ProblemKind::Invalid);
    let decided = reassign(state, 2, Reassignment::Failover);
    assert_eq!(set_policy(state, "v0", "none").unwrap().failover, None);
    assert_eq!(kind(state.apply(&decided)), ProblemKind::Conflict);
}

#[test]
fn an_attached_snapshot_fails_over_like_its_volume() {
    let state = &mut golden();
    attach(state, "golden@s", Some("n1")).unwrap();
    set_policy(state, "golden", "n3").unwrap();
    assert_eq!(lead(state, &[1], 0..9), [0, 0, 2]);
}

#[test]
fn a_leader_that_is_new_paused_or_cut_off_moves_nothing() {
    let state = &mut serving(1, "any");
    assert_eq!(lead(state, &[1], 0..2), [1, 0, 0]);
    assert_eq!(lead(state, &[1], [0, 1, 9, 10, 11]), [1, 0, 0]);
    assert_eq!(lead(state, &[1, 2], 0..99), [1, 0, 0]);
}

#[test]
fn volumes_that_do_not_open_hold_up_the_others_only_for_a_while() {
    assert_eq!(lead(&mut serving(MAX_FAILOVERS + 1, "any"), &[1], 0..5)[0], 1);
    assert_eq!(lead(&mut serving(MAX_FAILOVERS + 1, "any"), &[1], 0..6)[0], 0);
}

#[test]
fn only_an_unclaimed_volume_returns_and_only_the_first_claim_wins() {
    use Reassignment::*;
    let mut state = serving(1, "any");
    let tenure = attachment(&state, "v0").tenure();
    assert_eq!(lead(&mut state, &[1], 0..9), [0, 1, 0]);
    for why in [Resume, Seize, Keep] {
        let state = &mut state.clone();
        let late = [reassign(state, 2, Resume), reassign(state, 3, Seize), reassign(state, 1, Failback)];
        state.apply(&reassign(state, 2, why)).unwrap();
        assert_eq!(late.map(|command| kind(state.apply(&command))), [ProblemKind::Conflict; 3]);
        assert_eq!(attachment(state, "v0").tenure() == tenure, why == Resume);
        assert_eq!(open(state, "v0", 102).unwrap().seizures.is_some(), why == Seize);
        assert_eq!(lead(state, &[], 0..9), [0, 1, 0]);
    }
    state.apply(&reassign(&state, 3, Failover)).unwrap();
    assert_eq!(lead(&mut state, &[], 0..9), [1, 0, 0]);
    assert_eq!(attachment(&state, "v0").tenure(), tenure);
}

/// A leader that looks once a second.
struct Leader {
    state: State,
    failovers: Failovers,
    now: Duration,
}

impl Leader {
    fn new() -> Leader {
        let failovers = Failovers::new(Duration::from_secs(3));
        let mut leader = Leader { state: serving(1, "any"), failovers, now: Duration::ZERO };
        leader.rest(3);
        leader
    }

    fn decide(&mut self, down: Option<NodeId>) -> Vec<Reassign> {
        self.now += Duration::from_secs(1);
        self.failovers.look(
            &self.state,
            &Silent { nodes: down.map(|node| node.0).as_slice(), is_served: true },
            self.now,
        )
    }

    fn commit(&mut self, down: Option<NodeId>) -> u32 {
        let commands = self.decide(down);
        commands.iter().for_each(|command| drop(self.state.apply(command).unwrap()));
        commands.iter().map(|command| u32::from(command.why == Reassignment::Failover)).sum()
    }

    fn rest(&mut self, seconds: u32) {
        (0..seconds).for_each(|_| assert_eq!(self.commit(None), 0));
    }

    /// The volume crashes each node that serves it, after so many seconds. Returns the number of failovers.
    fn crash(&mut self, times: u32, seconds: u32) -> u32 {
        let once = |_| {
            self.rest(seconds);
            self.commit(Some(attachment(&self.state, "v0").node))
        };
        (0..times).map(once).sum()
    }
}

#[test]
fn a_volume_that_crashes_its_nodes_stops_failing_over_until_it_is_served_or_attached_again() {
    let mut leader = Leader::new();
    assert_eq!((leader.crash(20, 3), leader.failovers.held().count()), (MAX_FAILOVERS_IN_A_ROW, 1));
    leader.rest(8);
    assert_eq!(leader.failovers.held().count(), 0);
    assert_eq!((leader.crash(20, 3), leader.failovers.held().count()), (MAX_FAILOVERS_IN_A_ROW, 1));
    leader.state.apply(&Detach { name: "v0".into() }).unwrap();
    attach(&mut leader.state, "v0", Some("n2")).unwrap();
    assert_eq!((leader.crash(1, 0), leader.failovers.held().count()), (1, 0));
}

#[test]
fn failovers_with_service_between_them_and_lost_proposals_do_not_add_up() {
    let mut leader = Leader::new();
    assert_eq!(leader.crash(20, 8), 20);
    leader.rest(8);
    (0..20).for_each(|_| assert_eq!(leader.decide(Some(NodeId(1))).len(), 1));
    assert_eq!(leader.crash(20, 1), MAX_FAILOVERS_IN_A_ROW);
}
