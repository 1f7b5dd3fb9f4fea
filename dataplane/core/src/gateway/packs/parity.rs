//! Computing and checking the same blocks of several fragments, each given with its number.

use levee_buffer::{Buffer, Bytes};
use levee_erasure::Code;
use levee_proto::api::PackCode;

/// Computes the blocks of one fragment from those of as many others as there are data fragments.
pub(super) fn decode(code: PackCode, known: &[(u8, Bytes)], wanted: u8) -> Bytes {
    let coder = Code::new(code.data.into(), code.parity.into()).expect("packs are checked");
    let mut decoded = Buffer::new(known[0].1.len());
    let known: Vec<(usize, &[u8])> = known.iter().map(|(number, data)| (usize::from(*number), &data[..])).collect();
    coder.reconstruct(&known, &mut [(wanted.into(), &mut decoded[..])]);
    decoded.into()
}

pub(super) fn are_consistent(code: PackCode, known: &[(u8, Bytes)]) -> bool {
    let Some((base, spare)) = known.split_at_checked(code.data.into()) else { return true };
    spare.iter().all(|(number, data)| decode(code, base, *number)[..] == data[..])
}

/// The fragment without which the others agree. It takes two spare fragments to find it.
pub(super) fn odd_one(code: PackCode, known: &[(u8, Bytes)]) -> Option<u8> {
    let candidates = known.iter().map(|(number, _)| *number).filter(|_| known.len() >= usize::from(code.data) + 2);
    let without = |number: u8| known.iter().filter(|(other, _)| *other != number).cloned().collect::<Vec<_>>();
    candidates.into_iter().find(|number| are_consistent(code, &without(*number)))
}
