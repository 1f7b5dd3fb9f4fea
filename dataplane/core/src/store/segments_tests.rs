//! Tests of the segment table.

use super::*;

#[test]
fn segments_that_are_packed_do_not_hide_those_that_are_nearly_empty() {
    const BLOCKS: u32 = 100;
    let mut table = SegmentTable::new(20, BLOCKS);
    let write = |table: &mut SegmentTable, segment: u32, count: u32| {
        (1..=count).for_each(|block| table.change(Place::ABSENT, Place(segment * BLOCKS + block)));
    };
    for segment in 0..20 {
        table.open(segment, u64::from(segment) + 1);
        write(&mut table, segment, if segment < 17 { BLOCKS - 1 } else { 1 });
    }
    assert_eq!(table.victims().emptiest(), Some(17), "two of them fit into one");
    table.set_unmovable(17);
    assert_eq!(table.victims().emptiest(), None, "one would only go elsewhere");
    assert_eq!(table.victims().least_unmovable(), Some(17));
}

/// The checkpoint in progress may have named the page already.
#[test]
fn a_segment_with_an_outdated_page_is_kept_until_a_later_checkpoint_is_durable() {
    let mut table = SegmentTable::new(2, 100);
    table.open(0, 1);
    table.change(Place::ABSENT, Place(1));
    table.open(1, 2);
    table.begin_checkpoint();
    table.retire(Place(1));
    for (checkpoint, state) in [(1, State::Log(1)), (2, State::Ready)] {
        table.set_checkpoint(checkpoint, 2, Vec::new());
        table.drop_retained();
        assert_eq!(table.state(0), state);
        table.begin_checkpoint();
    }
}

#[test]
fn an_empty_segment_is_free_once_another_is_open_and_its_last_reader_has_gone() {
    let mut table = SegmentTable::new(3, 100);
    table.open(0, 1);
    table.open(1, 2);
    let (first, second) = (table.pin(0), table.pin(0));
    table.set_checkpoint(1, 3, Vec::new());
    table.drop_retained();
    drop(first);
    table.reclaim_released();
    assert_eq!([0, 1].map(|segment| table.state(segment)), [State::Log(1), State::Log(2)]);
    drop(second);
    table.reclaim_released();
    assert_eq!([0, 1].map(|segment| table.state(segment)), [State::Ready, State::Log(2)]);
    table.open(2, 3);
    assert_eq!((table.state(1), table.pinned.len()), (State::Ready, 0));
}

#[test]
fn a_segment_of_moved_blocks_is_kept_until_they_are_live() {
    let mut table = SegmentTable::new(2, 100);
    table.collect_free(1, 1, 1, 0);
    table.use_as_they_are(|_| true);
    let segment = table.open_cold().unwrap();
    table.begin_relocation(segment);
    table.close_cold(segment);
    table.reclaim_released();
    assert_eq!(table.state(segment), State::Log(0));
    table.end_relocation(segment);
    table.reclaim_released();
    assert_eq!(table.state(segment), State::Ready, "all were overwritten meanwhile");
}
