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

/// All fragments for data that starts with a unit matrix. As the code is linear, what restores it restores any data.
fn stripe(code: &Code, len: usize) -> Vec<Vec<u8>> {
    let byte = |fragment: usize, at: usize| match at < code.data() {
        true => u8::from(at == fragment),
        false => (at * 167 + fragment * 59 + at * at * fragment / 7) as u8,
    };
    let data: Vec<Vec<_>> = (0..code.data()).map(|fragment| (0..len).map(|at| byte(fragment, at)).collect()).collect();
    let parity = encode(code, &data);
    [data, parity].concat()
}

#[track_caller]
fn assert_restores(code: &Code, fragments: &[Vec<u8>], known: &[usize], wanted: &[usize]) {
    let inputs: Vec<_> = known.iter().map(|&position| (position, &fragments[position][..])).collect();
    let mut buffers = vec![vec![0xa5; fragments[0].len()]; wanted.len()];
    let mut outputs: Vec<_> = wanted.iter().copied().zip(buffers.iter_mut().map(Vec::as_mut_slice)).collect();
    code.reconstruct(&inputs, &mut outputs);
    for (position, fragment) in outputs {
        assert_eq!(fragment, fragments[position], "{code:?}: position {position} from {known:?}");
    }
}

#[test]
fn any_k_fragments_restore_all_others() {
    let mut patterns = 0;
    for code in codes() {
        let fragments = stripe(&code, 131);
        let all: Vec<_> = (0..fragments.len()).collect();
        for mask in (0..1u32 << all.len()).filter(|mask| mask.count_ones() as usize == code.data()) {
            let (mut known, erased): (Vec<_>, Vec<_>) = all.iter().partition(|&position| mask >> position & 1 == 1);
            for count in 0..=erased.len() {
                assert_restores(&code, &fragments, &known, &erased[..count]);
            }
            known.reverse();
            known.rotate_left(mask as usize % code.data());
            assert_restores(&code, &fragments, &known, &all);
            patterns += 1;
        }
    }
    assert_eq!(patterns, 693);
}

/// Parity is stored, so these bytes must never change. ISA-L 2.30 computed them.
#[test]
fn parity_has_the_golden_bytes() {
    const DATA: [&[u8; 8]; 8] = [
        b"Parity i",
        b"s stored",
        b", so it ",
        b"must not",
        b" change.",
        b"\x00\x01\x02\x1d\x7f\x80\xfe\xff",
        &[0xff; 8],
        b"\x80\x40\x20\x10\x08\x04\x02\x01",
    ];
    // One row for each k from 2, with big-endian parity fragments.
    const PARITY: [[u64; 3]; 7] = [
        [0x2341_011d_1b0b_450d, 0xb621_9481_aa9d_eaa1, 0x81e1_a3a4_d5ac_a9e4],
        [0x0f61_7272_3b62_312d, 0x06a1_4520_2a24_2721, 0x7bdb_c01a_ef72_bade],
        [0x6214_0106_1b0c_5e59, 0x492e_faa7_3773_78a6, 0x39d7_5156_07f0_7892],
        [0x4277_6967_756b_3b77, 0x7350_34f9_994d_667c, 0xbe64_2ddf_3537_85b3],
        [0x4276_6b7a_0aeb_c588, 0x7370_747e_c280_d0ea, 0xbe10_c5f2_9aaf_c684],
        [0xbd89_9485_f514_3a77, 0x4241_454f_f3b1_e1db, 0x62cc_192e_4673_1a58],
        [0x3dc9_b495_fd10_3876, 0x51c6_88a7_878b_fc5b, 0x1778_4303_de3f_3c4b],
    ];
    for code in codes() {
        // The lengths select the portable code and each width of vectors.
        for times in [0, 1, 3, 5, 9, 513] {
            let data: Vec<_> = DATA[..code.data()].iter().map(|bytes| bytes.repeat(times)).collect();
            let golden = PARITY[code.data() - 2].map(|word| word.to_be_bytes().repeat(times));
            assert_eq!(encode(&code, &data), golden[..code.parity()], "{code:?}");
        }
    }
}

#[test]
fn other_sizes_are_refused() {
    for (data, parity) in [(0, 1), (1, 1), (9, 1), (4, 0), (4, 4), (usize::MAX, usize::MAX)] {
        assert!(Code::new(data, parity).is_none(), "{data}+{parity}");
    }
}

/// Calls `reconstruct` of 2+1 with fragments given as (position, length).
fn reconstruct(known: &[(usize, usize)], (position, len): (usize, usize)) {
    let known: Vec<_> = known.iter().map(|&(position, len)| (position, &[0; 100][..len])).collect();
    Code::new(2, 1).unwrap().reconstruct(&known, &mut [(position, &mut vec![0; len])]);
}

#[test]
#[should_panic = "wrong number of fragments"]
fn encoding_needs_all_parity_fragments() {
    Code::new(2, 2).unwrap().encode(&[&[0], &[0]], &mut [&mut [0]]);
}

#[test]
#[should_panic = "fragments differ in length"]
fn encoding_refuses_a_short_input() {
    Code::new(2, 1).unwrap().encode(&[&[0; 100], &[0; 99]], &mut [&mut [0; 100]]);
}

#[test]
#[should_panic = "fragments differ in length"]
fn reconstruction_refuses_a_short_output() {
    reconstruct(&[(0, 100), (2, 100)], (1, 99));
}

#[test]
#[should_panic = "wrong number of fragments"]
fn reconstruction_needs_k_fragments() {
    reconstruct(&[(2, 100)], (1, 100));
}

#[test]
#[should_panic = "position 2 is known twice"]
fn known_positions_must_differ() {
    reconstruct(&[(2, 100), (2, 100)], (1, 100));
}

#[test]
#[should_panic = "position 3 is out of range"]
fn known_positions_must_exist() {
    reconstruct(&[(0, 100), (3, 100)], (1, 100));
}

#[test]
#[should_panic = "position 3 is out of range"]
fn wanted_positions_must_exist() {
    reconstruct(&[(0, 100), (1, 100)], (3, 100));
}
