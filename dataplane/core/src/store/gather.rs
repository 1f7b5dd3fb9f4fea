//! A batch as the pieces of one gathered write.
//!
//! Data goes to the disk from the buffer that the guest's request or the link has filled. Only what is not aligned for
//! direct I/O, such as a small frame's writes, is copied behind the headers.

use levee_buffer::{Buffer, Bytes};

/// Adds aligned pieces that together hold `headers_len` bytes as `write_headers` fills them, all of `data`, and so many
/// `zeros`. All lengths are whole blocks.
pub fn gather<'a>(
    headers_len: usize,
    write_headers: impl FnOnce(&mut [u8]),
    data: impl Iterator<Item = &'a Bytes> + Clone,
    zeros: usize,
    pieces: &mut Vec<Bytes>,
) {
    let copied = data.clone().filter(|data| !data.is_aligned());
    let mut buffer = Buffer::new(headers_len + copied.clone().map(|data| data.len()).sum::<usize>() + zeros);
    let (headers, mut rest) = buffer.split_at_mut(headers_len);
    write_headers(headers);
    for data in copied {
        let (place, behind) = rest.split_at_mut(data.len());
        place.copy_from_slice(data);
        rest = behind;
    }
    rest.fill(0);

    // The buffer is cut wherever data that was not copied comes between.
    let (mut own, mut before) = (Bytes::from(buffer), headers_len);
    for data in data {
        if data.is_aligned() {
            pieces.extend([own.split_to(std::mem::take(&mut before)), data.clone()]);
        } else {
            before += data.len();
        }
    }
    pieces.push(own);
    pieces.retain(|piece| !piece.is_empty());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::limits::BLOCK;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn pieces_are_the_batch_and_aligned_data_stays_where_it_is(
            writes in prop::collection::vec((0..4usize, any::<bool>()), 0..8),
            zeros in 0..3usize,
        ) {
            let make = |(fill, &(blocks, is_aligned)): (u8, &(usize, bool))| {
                let data = vec![fill; blocks * BLOCK];
                if is_aligned { Bytes::from(Buffer::concat(&[data])) } else { data.into() }
            };
            let (data, mut pieces): (Vec<_>, _) = ((1..).zip(&writes).map(make).collect(), Vec::new());
            gather(BLOCK, |headers| headers.fill(0xff), data.iter(), zeros * BLOCK, &mut pieces);
            prop_assert!(pieces.concat() == [vec![0xff; BLOCK], data.concat(), vec![0; zeros * BLOCK]].concat());
            prop_assert!(pieces.iter().all(|piece| piece.is_aligned() && !piece.is_empty()));
            for (data, (blocks, is_aligned)) in data.iter().zip(writes) {
                let has_stayed = pieces.iter().any(|piece| piece.as_ptr() == data.as_ptr());
                prop_assert_eq!(has_stayed, is_aligned && blocks > 0);
            }
        }
    }
}
