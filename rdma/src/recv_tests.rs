use super::*;
use crate::frame::{Batch, Label};
use crate::limits::{LEAST_LARGE, MAX_FRAME, MAX_PIECES};
use levee_proto::wire::MAX_DATA;
use proptest::prelude::*;
use std::io::{IoSlice, Read};

fn encode(frames: &[(usize, usize)]) -> Vec<u8> {
    encode_sealed(frames, None)
}

fn encode_sealed(frames: &[(usize, usize)], mut seal: Option<Seal>) -> Vec<u8> {
    let mut bytes = vec![];
    for (id, &(meta, data)) in frames.iter().enumerate() {
        let mut batch = Batch::default();
        let label = Label::request(4, id as u64);
        let meta = vec![id as u8; meta];
        let data = vec![!(id as u8); data].into();
        batch.push(seal.as_mut(), label, |out| out.extend_from_slice(&meta), data).expect("fits");
        while !batch.is_sent() {
            let mut pieces = [IoSlice::new(&[]); MAX_PIECES];
            batch.pieces(&mut pieces);
            let piece = pieces[0].to_vec();
            batch.advance(piece.len());
            bytes.extend_from_slice(&piece);
        }
    }
    bytes
}

/// Feeds `bytes` in reads of at most `step`, and keeps the data of the last `hold` frames alive. `lent`: where it can,
/// memory of others is used.
fn feed(bytes: &[u8], step: usize, hold: usize, lent: bool) -> Result<Vec<(usize, usize)>, Malformed> {
    feed_to(RecvBuffer::new(MAX_FRAME), bytes, (step, hold, lent), |_| {})
}

/// Compares slices, which is fast even without optimization.
fn is_filled_with(bytes: &[u8], value: u8) -> bool {
    bytes.chunks(4096).all(|chunk| chunk == &[value; 4096][..chunk.len()])
}

fn feed_to(
    mut buf: RecvBuffer,
    bytes: &[u8],
    (step, hold, lent): (usize, usize, bool),
    mut look: impl FnMut(&Frame),
) -> Result<Vec<(usize, usize)>, Malformed> {
    let (mut rest, mut seen, mut held) = (bytes, vec![], VecDeque::new());
    while !rest.is_empty() {
        let n = if lent && !buf.is_partial() {
            let n = step.min(rest.len());
            buf.lend(Bytes::copy_from_slice(&rest[..n]));
            assert!(buf.needs_pause());
            n
        } else {
            let room = buf.room();
            let n = room.len().min(step).min(rest.len());
            assert!(n > 0);
            room[..n].copy_from_slice(&rest[..n]);
            buf.advance(n);
            n
        };
        rest = &rest[n..];
        while let Some(frame) = buf.next_frame()? {
            let id = frame.header.id.get();
            assert_eq!(id, seen.len() as u64);
            assert!(is_filled_with(&frame.meta, id as u8));
            look(&frame);
            seen.push((frame.meta.len(), frame.data.len()));
            held.push_back((id, frame.data));
            if held.len() > hold {
                held.pop_front();
            }
        }
        // What is held must not be overwritten by what arrives.
        assert!(held.iter().all(|(id, data)| is_filled_with(data, !(*id as u8))));
    }
    assert!(!buf.is_partial());
    Ok(seen)
}

#[test]
fn frames_of_every_size_arrive_and_held_data_stays_intact() {
    let sizes = [(0, 0), (40, 4096), (1, 0), (1000, 1 << 20), (0, MAX_DATA), (16, 128 << 10), (0, 0), (300_000, 0)];
    let frames: Vec<_> = sizes.iter().cycle().take(40).copied().collect();
    let bytes = encode(&frames);
    for (step, hold) in [(usize::MAX, 0), (usize::MAX, 100), (1 << 16, 3), (100_003, 12)] {
        for lent in [false, true] {
            assert_eq!(feed(&bytes, step, hold, lent), Ok(frames.clone()), "step {step}, hold {hold}, lent: {lent}");
        }
    }
}

#[test]
fn a_stream_of_large_frames_arrives_aligned_however_it_is_sealed() {
    for encrypts in [None, Some(false), Some(true)] {
        let seal = || encrypts.map(|encrypts| Seal::new(&[1; 32], encrypts));
        let frames: Vec<_> = (0..20).map(|n| (n * 199, LEAST_LARGE << (n % 3))).collect();
        let bytes = encode_sealed(&frames, seal());
        for step in [usize::MAX, 70_001, 333] {
            let buf = RecvBuffer { seal: seal(), ..RecvBuffer::new(MAX_FRAME) };
            let mut aligned = vec![];
            let seen = feed_to(buf, &bytes, (step, 5, false), |frame| aligned.push(frame.data.is_aligned()));
            assert_eq!(seen.as_ref(), Ok(&frames));
            // The first read brings a slab full, before anything is known of the frames.
            assert!(aligned[9..].iter().all(|is| *is), "{encrypts:?}, step {step}: {aligned:?}");
        }
    }
}

#[test]
fn a_header_alone_takes_no_pooled_memory_beyond_that_of_a_guests_piece() {
    for (meta, data, is_pooled) in [(10, 128 << 10, true), (10, 132 << 10, false), (1 << 20, LEAST_LARGE, false)] {
        let mut buf = RecvBuffer::new(MAX_FRAME);
        buf.room()[..HEADER_LEN].copy_from_slice(&encode(&[(meta, data)])[..HEADER_LEN]);
        buf.advance(HEADER_LEN);
        assert!(matches!(buf.next_frame(), Ok(None)));
        assert_eq!(buf.large.is_some(), is_pooled, "{meta} and {data} bytes");
    }
}

#[test]
fn a_forged_large_frame_is_refused() {
    for encrypts in [false, true] {
        let seal = || Some(Seal::new(&[1; 32], encrypts));
        let mut bytes = encode_sealed(&[(10, LEAST_LARGE)], seal());
        bytes[LEAST_LARGE / 2] ^= 1;
        let buf = RecvBuffer { seal: seal(), ..RecvBuffer::new(MAX_FRAME) };
        assert_eq!(feed_to(buf, &bytes, (1000, 0, false), |_| {}), Err(Malformed("it is not authentic")));
    }
}

#[test]
fn a_sender_that_never_stops_lets_other_tasks_run() {
    let (bytes, mut buf) = (encode(&[(10, LEAST_LARGE); 200]), RecvBuffer::new(MAX_FRAME));
    let (mut rest, mut since_pause) = (&bytes[..], 0);
    while !rest.is_empty() {
        let n = rest.read(buf.room()).expect("a slice can be read");
        buf.advance(n);
        since_pause = if buf.needs_pause() { 0 } else { since_pause + n };
        assert!(since_pause < SLAB_SIZE && (buf.expects_more() || rest.is_empty()));
        while buf.next_frame().expect("well-formed").is_some() {}
    }
}

#[test]
fn memory_is_reused_while_nothing_is_held() {
    let bytes = encode(&vec![(40, 4096); 500]);
    let mut buf = RecvBuffer::new(MAX_FRAME);
    let first = buf.room().as_ptr();
    for chunk in bytes.chunks(4176) {
        let room = buf.room();
        assert_eq!(room.as_ptr(), first);
        room[..chunk.len()].copy_from_slice(chunk);
        buf.advance(chunk.len());
        assert!(buf.next_frame().expect("well-formed").is_some());
    }
    assert!(buf.used.is_empty());
}

#[test]
fn a_frame_beyond_the_bound_is_refused_before_memory_is_taken() {
    let mut buf = RecvBuffer::new(1000);
    let bytes = encode(&[(0, 4096)]);
    buf.room()[..HEADER_LEN].copy_from_slice(&bytes[..HEADER_LEN]);
    buf.advance(HEADER_LEN);
    assert_eq!(buf.next_frame().err(), Some(Malformed("frame too large")));
}

proptest! {
    #[test]
    fn any_cut_gives_the_same_frames(
        frames in prop::collection::vec((0usize..200, prop_oneof![9 => 0usize..9000, 1 => 30_000usize..70_000]), 1..60),
        step in 1usize..20_000,
        hold in 0usize..50,
        lent: bool,
    ) {
        prop_assert_eq!(feed(&encode(&frames), step, hold, lent), Ok(frames));
    }

    #[test]
    fn garbage_never_panics(
        bytes in prop::collection::vec(any::<u8>(), 0..5000),
        at in 0usize..4000,
        good in 0usize..3,
    ) {
        let mut all = encode(&vec![(10, 100); good]);
        let at = at.min(all.len());
        all.splice(at..at, bytes);
        let mut buf = RecvBuffer::new(MAX_FRAME);
        let mut rest = &all[..];
        while !rest.is_empty() {
            let room = buf.room();
            let n = room.len().min(rest.len());
            room[..n].copy_from_slice(&rest[..n]);
            rest = &rest[n..];
            buf.advance(n);
            loop {
                match buf.next_frame() {
                    Ok(Some(_)) => {}
                    Ok(None) => break,
                    Err(_) => return Ok(()),
                }
            }
        }
    }
}
