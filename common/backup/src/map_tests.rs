use super::*;
use proptest::prelude::*;

fn object(number: u8) -> Hash {
    Hash::of(&[number])
}

/// What each block of a region reads.
fn flat(map: &Map, region: u16) -> Vec<Option<(Hash, u16)>> {
    let mut blocks = vec![None; REGION_BLOCKS.into()];
    for run in map.0.get(&region).into_iter().flatten() {
        for n in 0..run.count {
            let there = blocks[usize::from(run.block + n)].replace((run.object, run.at + n));
            assert_eq!(there, None, "runs overlap");
        }
    }
    blocks
}

fn changes() -> impl Strategy<Value = Vec<(u16, u16, bool)>> {
    prop::collection::vec((0..REGION_BLOCKS, 1..200u16, any::<bool>()), 1..40)
}

proptest! {
    #[test]
    fn a_region_reads_what_was_written_last(changes in changes()) {
        let (mut map, mut model) = (Map::default(), vec![None; REGION_BLOCKS.into()]);
        for (number, (start, len, is_zero)) in changes.into_iter().enumerate() {
            let end = (start + len).min(REGION_BLOCKS);
            let object = object(number as u8);
            let fresh = (!is_zero).then_some(Run { block: start, count: end - start, at: 3, object, frames: 0 });
            map.clear(7, start..end);
            map.put(7, fresh);
            for block in start..end {
                model[usize::from(block)] = (!is_zero).then_some((object, 3 + block - start));
            }
            prop_assert_eq!(flat(&map, 7), model.clone());
        }
        prop_assert!(map.0.values().all(|runs| !runs.is_empty()));
        prop_assert_eq!(map.objects().len(), model.iter().flatten().map(|(o, _)| o).collect::<BTreeSet<_>>().len());
    }
}

#[test]
fn maps_that_contradict_themselves_are_refused() {
    let run = |block, count, at| Run { block, count, at, object: object(1), frames: 0 };
    let decoded = |region, runs: &[Run]| Map::decode(&Map([(region, runs.to_vec())].into()).encode().unwrap());
    assert!(decoded(255, &[run(0, 10, 0), run(10, 1014, 10)]).is_ok());
    assert!(decoded(256, &[run(0, 10, 0)]).is_err());
    for wrong in [&[run(0, 0, 0)][..], &[run(1000, 25, 0)], &[run(0, 25, 1000)], &[run(65535, 1, 0)]] {
        assert!(decoded(0, wrong).is_err(), "{wrong:?}");
    }
    assert!(decoded(0, &[run(0, 10, 0), run(9, 1, 0)]).is_err());
    assert!(Map::decode(b"{").is_err());
}

#[test]
fn a_region_in_many_objects_is_scattered() {
    let mut map = Map::default();
    for number in 0..MAX_OBJECTS as u16 {
        assert!(!map.is_scattered(3));
        map.put(3, [Run { block: number, count: 1, at: 0, object: object(number as u8), frames: 0 }]);
    }
    assert!(map.is_scattered(3) && !map.is_scattered(4));
}
