use super::*;
use crate::limits::MAX_FRAME;
use crate::recv::RecvBuffer;

/// The frames that arrive for messages with these lengths and numbers of blocks. Message `n` consists of bytes `n`.
fn transmit(messages: &[(usize, usize)], encrypts: Option<bool>) -> Vec<Frame> {
    let new_seal = || encrypts.map(|encrypts| Seal::new(&[1; 32], encrypts));
    let (mut bundle, mut out, mut seal) = (Bundle::default(), Batch::default(), new_seal());
    for (n, (len, blocks)) in messages.iter().enumerate() {
        let (meta, data) = (vec![n as u8; *len], vec![n as u8; blocks * BLOCK_SIZE]);
        let pushed =
            bundle.push(&mut out, seal.as_mut(), Label::request(4, n as u64), |out| out.extend(meta), data.into());
        assert_eq!(pushed.is_ok(), *len <= MAX_META);
    }
    bundle.flush(&mut out, seal.as_mut());
    let wire = out.rest().flat_map(|(head, data, _)| [head, data]).collect::<Vec<_>>().concat();
    let (mut rest, mut buffer, mut frames) = (&wire[..], RecvBuffer::new(MAX_FRAME), Vec::new());
    buffer.seal = new_seal();
    while !rest.is_empty() {
        let len = std::io::Read::read(&mut rest, buffer.room()).unwrap();
        buffer.advance(len);
        frames.extend(std::iter::from_fn(|| buffer.next_frame().unwrap()));
    }
    frames
}

fn messages_of(frame: Frame) -> Vec<Frame> {
    if frame.header.kind == BUNDLE { unpack(frame).unwrap().collect() } else { vec![frame] }
}

#[test]
fn messages_of_all_sizes_arrive_whole_and_in_order() {
    let mut sent: Vec<_> = (0..400).map(|n| (n * 37 % 90, if n < 200 { n % 8 } else { 0 })).collect();
    (sent[7].0, sent[8].0, sent[20].0, sent[30].0) =
        (MAX_BUNDLE_META, MAX_META, MAX_META + 1, MAX_BUNDLE_META - ENTRY_LEN);
    for encrypts in [None, Some(false), Some(true)] {
        let mut received = transmit(&sent, encrypts).into_iter().flat_map(messages_of);
        for (n, (len, blocks)) in sent.iter().enumerate().filter(|(n, _)| *n != 20) {
            let Frame { header, meta, data } = received.next().unwrap();
            assert_eq!((header.kind.get(), header.id.get()), (4, n as u64));
            assert!(meta == vec![n as u8; *len] && data == vec![n as u8; blocks * BLOCK_SIZE]);
        }
        assert!(received.next().is_none());
    }
}

#[test]
fn a_queue_of_small_writes_is_one_frame_and_a_single_write_is_no_bundle() {
    let kinds =
        |count| transmit(&vec![(61, 1); count], Some(true)).iter().map(|f| f.header.kind.get()).collect::<Vec<_>>();
    assert_eq!([1, 32, 33].map(kinds), [vec![4], vec![BUNDLE], vec![BUNDLE, 4]]);
}

#[test]
fn the_layout_is_fixed() {
    let frame = transmit(&[(0, 0), (2, 1)], None).remove(0);
    let second = [&[4, 0][..], &[1, 0, 0, 0, 0, 0, 0, 0], &[2, 0, 0, 0], &[0, 16, 0, 0], &[0; 8], &[1, 1]].concat();
    assert_eq!((frame.header.kind.get(), &frame.meta[26..]), (23, &second[..]));
}

#[test]
fn wrong_lengths_are_refused() {
    let Frame { header, meta, data } = transmit(&[(3, 1), (5, 1)], None).remove(0);
    let is_refused = |meta: Bytes, data: Bytes| unpack(Frame { header, meta, data }).is_err();
    assert!((0..meta.len()).all(|len| is_refused(meta.slice(..len), data.clone())));
    assert!(is_refused(meta.clone(), data.slice(1..)));
    assert!(is_refused(vec![0; ENTRY_LEN * 1000].into(), Bytes::new()));
    for bit in 10 * 8..18 * 8 {
        let mut changed = meta.to_vec();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(is_refused(changed.into(), data.clone()), "bit {bit}");
    }
}
