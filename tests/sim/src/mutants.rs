//! Deliberate bugs: each switches off a rule of the protocol or of the store, and the simulator has to notice.
//!
//! They exist only in builds with the feature `mutants` (`make mutants`); see [`levee_core::probe`].

use crate::campaign::{Plan, Simulation, campaign};
use crate::fencing::FENCING_MUTANTS;
use crate::setup::Fault;
use crate::sites::SITE_MUTANTS;
use anyhow::{Result, bail, ensure};
use levee_core::probe;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Every deliberate bug, by name.
pub const MUTANTS: &[&str] = &[
    "a backlog evicts its copy",
    "a checkpoint releases another one's segment",
    "a checkpoint shifts the index of a chunk",
    "a chunk forgets its newest version",
    "a chunk is sealed while it is replaced",
    "a chunk is written while it is replaced",
    "a chunk with data is freed",
    "a clone gives a block up unconfirmed",
    "a clone gives a pack up unconfirmed",
    "a closed chunk confirms reads",
    "a copy behind in adoption lacks all",
    "a copy that is away counts as bad",
    "a damaged copy is a witness",
    "a difference omits the pack",
    "a disk is left behind though it is needed",
    "a fence does not wait for a slow disk",
    "a fence misses a new core",
    "a flush does not wait for the takeover",
    "a freed chunk is still written to",
    "a lost copy misses nothing",
    "a lost fragment goes unnoticed",
    "a merge omits the older pack",
    "a new gateway forgets the writer",
    "a new writer does not wait for its record",
    "a newcomer counts as filled",
    "a newcomer trusts old writes",
    "a pack is committed after a write",
    "a pack is given up unconfirmed",
    "a pack is not sealed",
    "a pack omits late writes",
    "a pack omits snapshots",
    "a pack omits tombstones",
    "a packed ancestor reads as zeros",
    "a packed block is not checked",
    "a packed chunk counts as freed",
    "a partial read starts at its block",
    "a quarantine ignores recovery",
    "a read is confirmed by one copy too few",
    "a read without members is not confirmed",
    "a rebuilt fragment is not checked",
    "a removed copy is still read",
    "a repair clears later damage",
    "a repeated write does not wait for the first",
    "a replay begins before the segment list",
    "a replica hides that it lost entries",
    "a retry without a response counts as failed",
    "a root is converted without a backup",
    "a segment is opened while it is discarded",
    "a snapshot is written to",
    "a start forgets the space that was allocated ahead",
    "a stuck copy leaves before its successor is filled",
    "a takeover gives a block up unconfirmed",
    "a torn tail is taken for whole",
    "acknowledged by one copy too few",
    "adoptions forgotten at a restart",
    "an ancestor's answer is not checked",
    "an ancestor's presence omits its pack",
    "an earlier probe confirms a read",
    "an outdated segment list is trusted",
    "an unreadable sector is the whole disk's",
    "ancestors are read with the clone's key",
    "answers before its group has moved",
    "attested copies need not confirm a read",
    "attested copies not waited for",
    "blocks that were only written before a rollback are not pruned",
    "checkpoint published before it is durable",
    "clones of a backup are sent plaintext",
    "compaction is not paced",
    "compaction puts old over new",
    "copies attested unseen",
    "defragmentation copies a bad read",
    "disks do not record freeing",
    "disks do not record rollbacks",
    "each start takes a segment from the reserve",
    "epochs are given out again",
    "every process gets the same epoch",
    "failback from under a new user",
    "failover by a leader that was deaf",
    "failover during maintenance",
    "failover ignores the policy",
    "failover of a node that others reach",
    "failovers are not limited",
    "fence answered before it is durable",
    "fences left out of checkpoints",
    "flattening overwrites a pack",
    "gateways are known by name",
    "later pages of a fence are ignored",
    "log goes on after a failed write",
    "log not synced",
    "lost batches go unnoticed",
    "lost entries are taken for absent",
    "lower fence accepted",
    "merge without holding the blocks",
    "moved before it is fenced",
    "newcomers alone decide",
    "nothing is told of what disks hold",
    "one copy of the segment list is trusted",
    "one holder is enough to adopt",
    "only healthy chunks are pruned",
    "overlaps not ordered",
    "overwritten blocks stay live",
    "pruning ignores packs",
    "pruning skips unwritten chunks",
    "read before adopted",
    "reads are not confirmed",
    "reads do not wait for writes",
    "recovery ignores deleted snapshots",
    "repair merges older epochs",
    "repair undoes newer writes",
    "replay ends with the first segment",
    "replica answered before it is made",
    "requests of older links are handled",
    "retry reads the guest's pages again",
    "salvage gives up any dead disk",
    "salvage lets a damaged copy void entries",
    "salvage reads no stored pages",
    "salvaged copies adopt before all are merged",
    "salvaged without a copy that is away",
    "salvaged without a listing",
    "scrubbing ignores parity",
    "sealed while it owes writes",
    "served before enough have adopted",
    "served without its keys",
    "slow disks are not compared",
    "space is freed without an absent adopter",
    "stored checksums ignored",
    "takeover with one answer too few",
    "the fast path ignores ancestors",
    "the fast path ignores overlaps",
    "the last batch is dropped",
    "the last readable copy leaves as a surplus",
    "the log opens an unlisted segment",
    "the only source is evicted",
    "the order begins with the chunk",
    "the source of a comparison is whole",
    "unacknowledged writes hide",
    "unfenced epoch served",
    "unpaced writes starve a move",
    "versions share what is remembered",
    "void entries count",
    "what a copy lost is not compared",
    "what a fragment lacks reads as zeros",
    "what a restart reads is written over",
    "what was recovered is not made durable",
    "who stood aside writes over what has passed",
    "write below the fence accepted",
];

/// Those that need executions which random faults do not bring about, and the rule that the model checker then finds
/// broken: `levee-model mutants`, which `make mutants` runs first, fails if it does not.
const FOUND_BY_MODEL: &[(&str, &str)] = &[
    ("a newcomer trusts old writes", "newcomer-misses-open"),
    ("requests of older links are handled", "old-links-are-dead"),
    ("the source of a comparison is whole", "owed-is-doubtful"),
];

/// Those that random faults seldom bring about, and the core's test that finds them.
const FOUND_BY_TEST: &[(&str, &str)] = &[
    ("a closed chunk confirms reads", "confirmed::the_members_of_a_chunk_that_may_be_freed_confirm_nothing"),
    ("a flush does not wait for the takeover", "confirmed::a_flush_waits_until_the_earlier_gateway_is_fenced"),
    ("a read is confirmed by one copy too few", "confirmed::only_an_unconfirmed_read_returns_overwritten_data"),
    ("a read without members is not confirmed", "confirmed::a_deposed_gateway_reads_no_outdated_zeros"),
    ("an earlier probe confirms a read", "confirmed::only_an_unconfirmed_read_returns_overwritten_data"),
    ("attested copies need not confirm a read", "confirmed::while_the_set_changes_all_members_that_stay_confirm"),
    (
        "the last readable copy leaves as a surplus",
        "gateway::chunk::surplus::tests::an_absent_copy_stays_while_the_other_cannot_read_a_block",
    ),
    (
        "a checkpoint releases another one's segment",
        "store::tests::full::a_checkpoint_keeps_a_segment_that_the_older_root_names",
    ),
    ("a chunk forgets its newest version", "unwritten::a_difference_asks_only_for_written_chunks"),
    ("pruning skips unwritten chunks", "unwritten::an_unwritten_chunk_is_pruned_only_when_one_of_its_readers_goes"),
    ("a fence misses a new core", "cores::a_gateway_waits_until_it_knows_all_cores_of_a_node"),
    (
        "a replay begins before the segment list",
        "store::tests::start::a_fallback_to_a_root_that_the_list_does_not_cover_scans_the_disk",
    ),
    (
        "a segment is opened while it is discarded",
        "store::tests::discard::writes_never_land_in_a_segment_that_is_being_discarded",
    ),
    (
        "an outdated segment list is trusted",
        "store::tests::start::a_list_that_an_older_release_has_not_maintained_is_ignored",
    ),
    (
        "one copy of the segment list is trusted",
        "store::tests::start::an_outdated_copy_of_the_list_hides_nothing_and_a_damaged_one_costs_one_scan",
    ),
    (
        "a start forgets the space that was allocated ahead",
        "store::tests::discard::a_file_with_holes_finds_its_reserve_after_a_restart_in_a_full_file_system",
    ),
    (
        "a checkpoint shifts the index of a chunk",
        "store::tests::history::only_a_disk_of_version_2_records_the_index_of_a_chunk",
    ),
    ("the only source is evicted", "bad_sectors::a_takeover_waits_for_a_slow_disk_that_alone_can_read_a_block"),
    (
        "a copy behind in adoption lacks all",
        "gateway::takeover::decide::tests::a_member_that_missed_an_adoption_does_not_lack_what_it_holds",
    ),
    ("each start takes a segment from the reserve", "store::tests::full::a_crash_loop_does_not_use_up_the_reserve"),
    ("a clone gives a block up unconfirmed", "bad_sectors::a_clone_reads_each_block_of_its_ancestor_where_it_is_good"),
    ("a copy that is away counts as bad", "bad_sectors::a_rebuild_goes_on_beside_a_bad_sector_of_its_only_source"),
    ("a damaged copy is a witness", "damage::a_copy_that_lost_part_of_its_log_is_no_witness_and_is_made_whole"),
    (
        "a retry without a response counts as failed",
        "bad_sectors::a_retry_without_a_response_is_no_proof_that_a_block_is_lost",
    ),
    (
        "a root is converted without a backup",
        "store::tests::convert::large_roots_survive_two_crashes_at_any_operations",
    ),
    (
        "a repeated write does not wait for the first",
        "replica::a_repeated_write_is_acknowledged_only_when_the_first_is_durable",
    ),
    ("adoptions forgotten at a restart", "store::tests::basic::what_was_written_is_read_and_survives"),
    ("what was recovered is not made durable", "store::tests::crash::what_was_recovered_after_a_failed_sync_stays"),
    ("a snapshot is written to", "readers::a_snapshot_is_read_while_its_volume_is_written"),
    (
        "a stuck copy leaves before its successor is filled",
        "full_disks::two_copies_on_full_disks_do_not_block_each_other",
    ),
    (
        "a takeover gives a block up unconfirmed",
        "bad_sectors::a_takeover_gives_up_no_block_whose_holder_did_not_respond_to_the_retry",
    ),
    ("a torn tail is taken for whole", "store::tests::tail::a_tail_cut_anywhere_is_old_or_new"),
    ("an ancestor's answer is not checked", "shared::an_answer_that_is_not_what_its_checksum_says_is_not_remembered"),
    ("answers before its group has moved", "groups::nobody_waits_for_long_and_that_is_confessed_before_it_is_sealed"),
    (
        "attested copies not waited for",
        "changes::a_write_while_the_set_changes_is_answered_only_when_all_that_stay_have_it",
    ),
    (
        "blocks that were only written before a rollback are not pruned",
        "replica::versions::what_no_view_reads_is_pruned_up_to_the_commit_point",
    ),
    ("checkpoint published before it is durable", "store::tests::crash::what_was_recovered_after_a_failed_sync_stays"),
    ("clones of a backup are sent plaintext", "encryption::a_backup_is_read_while_it_is_restored"),
    ("compaction is not paced", "store::tests::pacing::writes_go_on_while_a_nearly_full_shard_is_compacted"),
    ("compaction puts old over new", "store::index::tests::a_move_needs_the_old_location"),
    ("copies attested unseen", "changes::what_only_a_leaving_member_and_another_hold_reaches_those_that_stay_first"),
    ("defragmentation copies a bad read", "store::tests::defragment::a_bad_read_does_not_replace_good_data"),
    ("disks do not record freeing", "clones::disks_record_that_a_flattened_clone_has_freed_a_chunk"),
    ("fences left out of checkpoints", "store::tests::basic::what_was_written_is_read_and_survives"),
    (
        "lower fence accepted",
        "epochs::a_volume_whose_epochs_were_spent_is_opened_in_another_era_with_all_that_was_written",
    ),
    ("lost entries are taken for absent", "store::tests::pages::a_page_that_is_lost_flags_its_replica"),
    ("moved before it is fenced", "groups::a_volume_has_not_moved_while_the_gateway_before_may_still_answer"),
    ("newcomers alone decide", "changes::an_unfilled_newcomer_does_not_speak_for_what_was_before"),
    ("one holder is enough to adopt", "cases::fewer_nodes_than_copies_wanted_do_not_keep_an_open_waiting"),
    ("read before adopted", "replica::guests_read_only_what_was_adopted"),
    (
        "recovery ignores deleted snapshots",
        "control::inventory::tests::a_deletion_that_one_shard_has_recorded_is_reported",
    ),
    ("replica answered before it is made", "replica::a_replica_that_was_made_outlives_a_crash"),
    ("salvage gives up any dead disk", "salvage::a_dead_disk_that_the_consent_does_not_name_is_waited_for"),
    (
        "salvage lets a damaged copy void entries",
        "salvage::a_damaged_copy_is_merged_with_a_stale_one_only_with_consent",
    ),
    ("salvage reads no stored pages", "salvage::damage_that_no_node_has_noticed_yet_is_found_while_the_consent_lasts"),
    ("salvaged copies adopt before all are merged", "salvage::a_salvage_that_is_interrupted_at_any_step_loses_nothing"),
    ("salvaged without a copy that is away", "salvage::a_copy_that_may_return_is_waited_for"),
    ("salvaged without a listing", "salvage::a_salvage_that_is_interrupted_at_any_step_loses_nothing"),
    ("sealed while it owes writes", "snapshots::a_member_that_owes_a_write_is_not_sealed"),
    ("served before enough have adopted", "cases::nothing_is_served_before_enough_copies_have_adopted"),
    ("served without its keys", "encryption::a_gateway_without_keys_repairs_and_does_nothing_else"),
    ("space is freed without an absent adopter", "full_disks::a_takeover_keeps_what_an_absent_member_may_bring_back"),
    ("unacknowledged writes hide", "full_disks::an_unacknowledged_write_hides_nothing"),
    ("unfenced epoch served", "damage::a_copy_that_lost_part_of_its_log_is_no_witness_and_is_made_whole"),
    ("unpaced writes starve a move", "store::tests::defragment::a_stream_of_writes_does_not_hold_up_a_move"),
    ("versions share what is remembered", "shared::versions_of_one_volume_are_told_apart_also_after_a_rollback"),
    ("void entries count", "cases::a_write_that_a_takeover_did_not_see_does_not_come_back_after_the_next"),
    (
        "what a restart reads is written over",
        "store::tests::pages::a_restart_finds_the_entries_that_its_checkpoint_names",
    ),
    ("what a copy lost is not compared", "damage::a_copy_that_lost_part_of_its_log_is_no_witness_and_is_made_whole"),
    ("a backlog evicts its copy", "overload::a_stream_is_slowed_to_the_rate_of_the_slowest_normal_copy"),
    (
        "a repair clears later damage",
        "store::tests::pages::a_page_that_is_lost_in_a_replay_flags_its_replica_whatever_follows",
    ),
    ("a replica hides that it lost entries", "lost_pages::a_chunk_is_not_freed_because_one_copy_lost_its_entries"),
    (
        "fence answered before it is durable",
        "replica::a_fence_is_answered_behind_every_earlier_write_and_outlives_a_crash",
    ),
    ("lost batches go unnoticed", "damage::a_copy_that_lost_part_of_its_log_is_no_witness_and_is_made_whole"),
    ("write below the fence accepted", "replica::a_fence_is_answered_behind_every_earlier_write_and_outlives_a_crash"),
    ("a chunk is sealed while it is replaced", "packs::a_snapshot_waits_for_the_successor"),
    ("a chunk is written while it is replaced", "packs::no_write_is_acknowledged_in_a_replaced_chunk"),
    ("a clone gives a pack up unconfirmed", "pack_repair::a_clone_finds_fragments_that_have_moved"),
    ("a difference omits the pack", "packs::every_view_reads_the_same_after_packing_and_merging"),
    ("a lost fragment goes unnoticed", "pack_repair::a_fragment_that_its_disk_has_lost_returns_without_a_read"),
    ("a merge omits the older pack", "packs::clones_with_old_maps_follow_the_pack"),
    ("a pack is committed after a write", "packs::a_slow_fragment_holds_no_write_and_its_pack_misses_none"),
    ("a pack is given up unconfirmed", "pack_repair::a_replaced_gateway_takes_no_merged_pack_for_lost"),
    ("a pack is not sealed", "pack_repair::a_clone_finds_fragments_that_have_moved"),
    ("a pack omits late writes", "packs::writes_during_packing_are_in_the_pack_and_hardly_wait"),
    ("a pack omits snapshots", "packs::clones_with_old_maps_follow_the_pack"),
    ("a pack omits tombstones", "packs::clones_with_old_maps_follow_the_pack"),
    ("a packed ancestor reads as zeros", "packs::clones_with_old_maps_follow_the_pack"),
    ("a packed block is not checked", "pack_repair::a_fragment_with_wrong_bytes_is_found_by_a_read"),
    ("a packed chunk counts as freed", "packs::a_read_that_outlasts_its_chunk_starts_over"),
    ("a rebuilt fragment is not checked", "pack_repair::wrong_parity_does_not_spread_to_a_rebuilt_fragment"),
    ("an ancestor's presence omits its pack", "packs::clones_with_old_maps_follow_the_pack"),
    ("flattening overwrites a pack", "packs::flattening_keeps_what_the_clone_has_packed"),
    ("pruning ignores packs", "packs::pruning_removes_what_a_rollback_has_hidden_from_packs"),
    ("scrubbing ignores parity", "pack_repair::wrong_parity_is_found_by_a_scrub"),
    ("what a fragment lacks reads as zeros", "pack_repair::blocks_that_a_fragment_lacks_are_decoded_and_rewritten"),
];

/// Those that only one kind of fault reveals. Seeds without it are skipped.
const FOUND_BY_FAULT: &[(&str, Fault)] = &[
    ("a new gateway forgets the writer", Fault::Users),
    ("a new writer does not wait for its record", Fault::Users),
    ("an unreadable sector is the whole disk's", Fault::BadSectors),
    ("epochs are given out again", Fault::OldMeta),
    ("disks do not record rollbacks", Fault::OldMeta),
    ("failback from under a new user", Fault::Unattended),
    ("failover by a leader that was deaf", Fault::Unattended),
    ("failover during maintenance", Fault::Unattended),
    ("failover ignores the policy", Fault::Unattended),
    ("failover of a node that others reach", Fault::Unattended),
    ("failovers are not limited", Fault::Unattended),
    ("gateways are known by name", Fault::Recreate),
];
/// For these, so many times more seeds are considered. The rarest of the faults is in one seed of eight.
const SKIPPED_FACTOR: u64 = 8;

/// One more than the index of the one that is switched on in all threads.
static SWITCHED: AtomicUsize = AtomicUsize::new(0);

fn all() -> impl Iterator<Item = &'static str> {
    MUTANTS.iter().chain(SITE_MUTANTS).chain(FENCING_MUTANTS).copied()
}

/// Switches one on.
pub fn switch_on(name: &str) -> Result<()> {
    ensure!(probe::MUTABLE, "this build has no mutants to switch on: make mutants builds one that has");
    let Some(index) = all().position(|m| m == name) else {
        bail!("there is no mutant '{name}': one of {:?}", Vec::from_iter(all()));
    };
    SWITCHED.store(index + 1, Ordering::Relaxed);
    prepare();
    Ok(())
}

/// Switches on, in this thread, what is switched on.
pub fn prepare() {
    let index = SWITCHED.load(Ordering::Relaxed);
    probe::set_mutant(index.checked_sub(1).and_then(|i| all().nth(i)));
}

/// Rounds of seeds: a budget that is the same on every machine, however fast.
const ROUNDS: u32 = 2;
/// The seeds within which the other simulations have to find each of their mutants.
const OTHER_SEEDS: u64 = 10_000;
/// Seconds. Some bugs make a test wait for ever.
const TEST_LIMIT: &str = "300";
/// Campaigns of seeds among the core's tests: those are the simulator's part.
const CAMPAIGNS: [&str; 4] = ["crashes_of", "five_nodes", "whatever_happens", "campaign"];

/// Has each found: by the test or the model that is known to, or by seeds, all for a few of them, those that are left
/// for twice as many. Those that are left then have to be found by any of `tests`: executables of the core's own tests,
/// which tell single executions step by step in a simulated cluster. Whether all were found.
pub fn hunt_all(plan: Plan, only: &str, tests: &[PathBuf]) -> Result<bool> {
    ensure!(probe::MUTABLE, "this build has no mutants: make mutants builds one that has");
    // What they break is not news.
    std::panic::set_hook(Box::new(|_| {}));
    let begun = Instant::now();
    let chosen: Vec<&str> = MUTANTS.iter().copied().filter(|m| m.contains(only)).collect();
    let mut left = Vec::new();
    for name in &chosen {
        if !is_known(name, tests)? {
            left.push(*name);
        }
    }
    let mut plan = plan;
    for _ in 0..ROUNDS {
        for name in std::mem::take(&mut left) {
            let limit = plan.limit.map(|limit| limit.saturating_sub(begun.elapsed()));
            if !hunt(name, Plan { limit, ..plan })? {
                left.push(name);
            }
        }
        plan = Plan { from: plan.from + plan.seeds, seeds: plan.seeds * 2, ..plan };
    }
    let mut survivors = hunt_in_other_simulations(plan, only)?;
    for name in &left {
        let campaigns = CAMPAIGNS.iter().flat_map(|campaign| ["--skip", campaign]);
        match found_by(name, tests, &campaigns.collect::<Vec<_>>())? {
            Some(test) => println!("{name:<46}      test   {test}: put it into FOUND_BY_TEST"),
            None => {
                survivors += 1;
                println!("{name:<46} SURVIVED {} seeds and all tests", plan.from);
            }
        }
    }
    println!(
        "{} deliberate bugs, {} not found, {:.0} s",
        all().filter(|name| name.contains(only)).count(),
        survivors,
        begun.elapsed().as_secs_f64()
    );
    Ok(survivors == 0)
}

/// Returns how many mutants of replication and of fencing were not found.
fn hunt_in_other_simulations(plan: Plan, only: &str) -> Result<usize> {
    let mut survivors = 0;
    for (simulation, names) in [(Simulation::Sites, SITE_MUTANTS), (Simulation::Fencing, FENCING_MUTANTS)] {
        for name in names.iter().filter(|name| name.contains(only)) {
            if !hunt(name, Plan { from: 0, seeds: OTHER_SEEDS, only: None, simulation, ..plan })? {
                survivors += 1;
                println!("{name:<46} SURVIVED {OTHER_SEEDS} seeds of the simulation {simulation:?}");
            }
        }
    }
    Ok(survivors)
}

/// Whether it is found where it is known to be.
fn is_known(name: &str, tests: &[PathBuf]) -> Result<bool> {
    if let Some((_, rule)) = FOUND_BY_MODEL.iter().find(|(of, _)| *of == name) {
        println!("{name:<46}      model  {rule}");
        return Ok(true);
    }
    let Some((_, test)) = FOUND_BY_TEST.iter().find(|(of, _)| *of == name) else { return Ok(false) };
    let found = found_by(name, tests, &["--exact", test])?.is_some();
    match found {
        true => println!("{name:<46}      test   {test}"),
        false => println!("{name:<46}      is not found any more by {test}"),
    }
    Ok(found)
}

/// A test that fails with this one switched on, among those that `which` leaves.
fn found_by(name: &str, tests: &[PathBuf], which: &[&str]) -> Result<Option<String>> {
    for test in tests {
        let mut command = Command::new("timeout");
        let output = command.arg(TEST_LIMIT).arg(test).args(which).env("LEVEE_MUTANT", name).output()?;
        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stdout);
            let failed = text.lines().find_map(|line| line.strip_suffix(" ... FAILED")?.strip_prefix("test "));
            // A test that does not end in time proves nothing: the machine may only be slow.
            if let Some(failed) = failed {
                return Ok(Some(failed.to_string()));
            }
        }
    }
    Ok(None)
}

/// Whether it is found.
fn hunt(name: &str, plan: Plan) -> Result<bool> {
    switch_on(name)?;
    let directed = FOUND_BY_FAULT.iter().find(|(of, _)| *of == name).map(|(_, fault)| Plan {
        from: plan.from * SKIPPED_FACTOR,
        seeds: plan.seeds * SKIPPED_FACTOR,
        only: Some(*fault),
        ..plan
    });
    let report = campaign(directed.unwrap_or(plan), prepare, |_, _: Duration| {});
    let Some((seed, failure)) = report.failures.first_key_value() else { return Ok(false) };
    println!("{name:<46} {:>5} seeds  {} (seed {seed})", plan.from + report.seeds, failure.check);
    Ok(true)
}
