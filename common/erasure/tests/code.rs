//! The code through its public interface.

use levee_erasure::Code;

fn codes() -> impl Iterator<Item = Code> {
    (2..=8).flat_map(|data| (1..=3).map(move |parity| Code::new(data, parity).unwrap()))
}

fn encode(code: &Code, data: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut parity = vec![vec![0xa5; data[0].len()]; code.parity()];
    let inputs: Vec<_> = data.iter().map(Vec::as_slice).collect();
    code.encode(&inputs, &mut parity.iter_mut().map(Vec::as_mut_slice).collect::<Vec<_>>());
    parity
}

/// All shards for data that starts with a unit matrix. As the code is linear, what restores it restores any data.
fn stripe(code: &Code, len: usize) -> Vec<Vec<u8>> {
    let byte = |shard: usize, at: usize| match at < code.data() {
        true => u8::from(at == shard),
        false => (at * 167 + shard * 59 + at * at * shard / 7) as u8,
    };
    let data: Vec<Vec<_>> = (0..code.data()).map(|shard| (0..len).map(|at| byte(shard, at)).collect()).collect();
    let parity = encode(code, &data);
    [data, parity].concat()
}

#[track_caller]
fn assert_restores(code: &Code, shards: &[Vec<u8>], known: &[usize], wanted: &[usize]) {
    let inputs: Vec<_> = known.iter().map(|&position| (position, &shards[position][..])).collect();
    let mut buffers = vec![vec![0xa5; shards[0].len()]; wanted.len()];
    let mut outputs: Vec<_> = wanted.iter().copied().zip(buffers.iter_mut().map(Vec::as_mut_slice)).collect();
    code.reconstruct(&inputs, &mut outputs);
    for (position, shard) in outputs {
        assert_eq!(shard, shards[position], "{code:?}: position {position} from {known:?}");
    }
}

#[test]
fn any_k_shards_restore_all_others() {
    let mut patterns = 0;
    for code in codes() {
        let shards = stripe(&code, 131);
        let all: Vec<_> = (0..shards.len()).collect();
        for mask in (0..1u32 << all.len()).filter(|mask| mask.count_ones() as usize == code.data()) {
            let (mut known, erased): (Vec<_>, Vec<_>) = all.iter().partition(|&position| mask >> position & 1 == 1);
            for count in 0..=erased.len() {
                assert_restores(&code, &shards, &known, &erased[..count]);
            }
            known.reverse();
            known.rotate_left(mask as usize % code.data());
            assert_restores(&code, &shards, &known, &all);
            patterns += 1;
        }
    }
    assert_eq!(patterns, 693);
}
