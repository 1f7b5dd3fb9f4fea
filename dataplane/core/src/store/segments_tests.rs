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
    assert_eq!(table.emptiest(), Some(17), "two of them fit into one");
    table.set_unmovable(17);
    assert_eq!(table.emptiest(), None, "one would only go elsewhere");
    assert_eq!(table.least_unmovable(), Some(17));
}
