//! A few seeds of each kind, and that a seed tells everything.

use levee_sim::campaign::Simulation;
use std::collections::BTreeSet;

/// The seeds of `make test-full`.
const SEEDS: std::ops::Range<u64> = 0..40;

#[test]
fn a_few_seeds_of_each_simulation_pass() {
    for (simulation, count) in
        [(Simulation::Cluster, 8), (Simulation::Sites, 8), (Simulation::Fencing, 20), (Simulation::Repair, 6)]
    {
        for seed in 0..count {
            assert_eq!(simulation.run(seed, false).failure, None, "{simulation:?}, seed {seed}");
        }
    }
}

/// The dead disk of a fragment returns while a repair of its pack fails. Other scenes need another seed.
#[test]
fn a_pack_is_repaired_from_a_disk_that_returns_during_a_failing_repair() {
    assert_eq!(Simulation::Repair.run(600_940, false).failure, None);
}

/// A write that is to fail hangs until after the faults have stopped.
#[test]
fn a_shard_that_fails_at_the_end_of_a_hang_is_restarted() {
    assert_eq!(Simulation::Cluster.run(1_799_199, false).failure, None);
}

/// Five replicas of a chunk are on the disks, and the daemons are of a release that takes only four.
#[test]
fn the_meta_servers_do_not_go_back_to_a_set_that_needs_an_operator() {
    assert_eq!(Simulation::Cluster.run(1_887_865, false).failure, None);
}

/// The meta servers are lost while a successor has one replica, and slow disks still have all earlier chunks.
#[test]
fn a_recovery_does_not_go_back_to_a_chunk_that_packs_have_replaced() {
    assert_eq!(Simulation::Cluster.run(1_923_757, false).failure, None);
}

/// All disks take over 100 ms per operation, when a volume creates its first replicas or writes to them.
#[test]
fn the_first_requests_of_a_volume_evict_no_slow_disk() {
    for seed in [1_873_015, 1_892_871] {
        assert_eq!(Simulation::Cluster.run(seed, false).failure, None, "seed {seed}");
    }
}

#[test]
fn clusters_survive_what_happens_to_them() {
    for seed in SEEDS {
        let outcome = Simulation::Cluster.run(seed, false);
        assert_eq!(outcome.failure, None, "seed {seed}");
        assert!(outcome.answered > 0, "seed {seed}: no request was answered");
    }
}

#[test]
fn a_seed_repeats_exactly_whether_it_is_watched_or_not() {
    for seed in [1, 7, 11] {
        let (one, other) = (Simulation::Cluster.run(seed, false), Simulation::Cluster.run(seed, true));
        assert_eq!((one.trace, one.polls, one.answered), (other.trace, other.polls, other.answered), "seed {seed}");
        assert_eq!(one.reached, other.reached);
        assert!(!other.events.is_empty() && one.events.is_empty());
    }
    assert_ne!(Simulation::Cluster.run(1, false).trace, Simulation::Cluster.run(2, false).trace);
}

#[test]
fn two_sites_survive_what_happens_to_them() {
    for seed in 0..200 {
        assert_eq!(Simulation::Sites.run(seed, false).failure, None, "seed {seed}");
    }
}

#[test]
fn fenced_hosts_stay_fenced() {
    let mut reached = BTreeSet::new();
    for seed in 0..200 {
        let outcome = Simulation::Fencing.run(seed, false);
        assert_eq!(outcome.failure, None, "seed {seed}");
        reached.extend(outcome.reached.into_keys());
    }
    for event in ["preempted", "removed", "recovered from an older state", "allowed by the operator"] {
        assert!(reached.contains(event), "{event}");
    }
}
