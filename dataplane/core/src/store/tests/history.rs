//! The histories of volumes, and the conversion of a disk to the format that has them.

use super::world::*;
use crate::store::history::{decode, encode};
use crate::store::*;
use levee_proto::api::HeldHistory;
use levee_proto::{DiskId, NodeId, Version, View, VolumeId};
use levee_testing::CrashStyle;

/// A volume that was rolled back to version 1.
fn history(snapshots: &[u32]) -> HeldHistory {
    let head = View::of(Version(1)).rolled_back(Version(3)).expect("valid");
    let snapshots = snapshots.iter().copied().map(Version).collect();
    HeldHistory { volume: VolumeId(7), head, snapshots, freed_at: Version(0) }
}

fn version(w: &World) -> u32 {
    w.rt.block_on(read_superblock(&w.disk)).expect("a superblock").version
}

#[test]
fn a_history_has_these_bytes_and_others_are_refused() {
    let bytes = [7, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1, 0, 2, 0, 0, 0, 3, 0, 0, 0, 1, 0, 0, 0];
    assert_eq!(encode(&history(&[1])), bytes);
    assert_eq!(decode(&bytes), Some((history(&[1]), &[][..])));
    assert!((0..bytes.len()).all(|len| decode(&bytes[..len]).is_none()));
    assert_eq!(decode(&encode(&history(&[2, 1]))), None);
    assert_eq!(decode(&encode(&history(&[4]))), None);
}

#[test]
fn a_disk_of_version_1_gets_no_history() {
    let w = World::new(1).in_format(1);
    let shard = w.open();
    shard.set_history(&history(&[1]));
    assert_eq!(w.rt.block_on(shard.checkpoint()), Ok(()));
    assert_eq!(shard.histories(), [history(&[1])]);
    w.crash(CrashStyle::Random);
    assert_eq!((w.open().histories(), version(&w)), (vec![], 1));
    w.rt.abort_all();
}

#[test]
fn the_newest_history_survives_in_the_log_and_in_checkpoints() {
    for checkpoint in [false, true] {
        let w = World::new(1).in_format(1);
        let shard = w.open();
        shard.set_history(&history(&[1, 2]));
        assert_eq!(w.rt.block_on(shard.convert_to(FORMAT_VERSION)), Ok(()));
        shard.set_history(&HeldHistory { freed_at: Version(4), ..history(&[1, 2]) });
        shard.set_history(&history(&[2]));
        shard.set_history(&history(&[1, 2]));
        assert_eq!(w.run(&shard, Op::Create(CHUNK, 1)), Ok(()));
        if checkpoint {
            assert_eq!(w.rt.block_on(shard.checkpoint()), Ok(()));
        }
        w.crash(CrashStyle::Random);
        let merged = HeldHistory { freed_at: Version(4), ..history(&[2]) };
        assert_eq!((w.open().histories(), version(&w)), (vec![merged], FORMAT_VERSION));
        w.rt.abort_all();
    }
}

#[test]
fn a_conversion_can_fail_at_every_write_and_is_repeated() {
    for (failing, seed) in (0..3).flat_map(|failing| (0..4).map(move |seed| (failing, seed))) {
        let w = World::new(seed).in_format(1);
        let shard = w.open();
        assert_eq!(w.run(&shard, Op::Create(CHUNK, 1)), Ok(()));
        shard.set_history(&history(&[1]));
        w.disk.fail_write(failing);
        let converted = w.rt.block_on(shard.convert_to(FORMAT_VERSION));
        assert!(converted.is_err(), "write {failing}");
        w.crash(CrashStyle::Random);
        let shard = w.open();
        assert!(shard.replica(CHUNK).is_some() && (shard.histories().is_empty() || version(&w) == FORMAT_VERSION));
        assert_eq!(w.rt.block_on(shard.convert_to(FORMAT_VERSION)), Ok(()));
        assert_eq!((w.disk.peek(0, 4096), version(&w)), (w.disk.peek(4096, 4096), FORMAT_VERSION));
        w.rt.abort_all();
    }
}

#[test]
fn a_claim_keeps_the_format_version() {
    let w = World::new(1).in_format(1);
    let before = w.rt.block_on(read_superblock(&w.disk)).expect("a superblock");
    let shard = w.open();
    assert_eq!(w.rt.block_on(shard.convert_to(FORMAT_VERSION)), Ok(()));
    w.rt.block_on(claim(&w.disk, &before, [9; 16], DiskId(4), NodeId(2))).expect("claims");
    assert_eq!(version(&w), FORMAT_VERSION);
    w.rt.abort_all();
}

#[test]
fn only_a_disk_of_version_2_records_the_index_of_a_chunk() {
    let last = levee_proto::units::MAX_CHUNKS - 1;
    for (is_converted, checkpoint, index) in [(false, true, 0), (true, false, 0), (true, true, 0), (true, true, last)] {
        let w = World::new(1).in_format(1);
        let shard = w.open();
        if is_converted {
            assert_eq!(w.rt.block_on(shard.convert_to(FORMAT_VERSION)), Ok(()));
        }
        assert_eq!(w.rt.block_on(shard.create_replica_at(new_replica(CHUNK, 1), Some(index))), Ok(()));
        if checkpoint {
            assert_eq!(w.rt.block_on(shard.checkpoint()), Ok(()));
        }
        w.crash(CrashStyle::Random);
        let replica = w.open().replica(CHUNK).expect("it is durable");
        assert_eq!((replica.index, replica.damaged), (is_converted.then_some(index), false));
        w.rt.abort_all();
    }
}
