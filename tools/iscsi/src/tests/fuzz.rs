//! Mutated logins and random commands. A panic of the target fails the test.

use super::cluster::{INITIATORS, TARGET, target};
use super::initiator::{Initiator, login_header};
use super::{Rng, run};
use crate::iscsi::pdu::{self, Digests, Header, SEQUENCE};

const WORDS: &[&str] = &[
    "AuthMethod=CHAP",
    "AuthMethod=None",
    "CHAP_A=7,5",
    "CHAP_N=a",
    "CHAP_R=0x0",
    "CHAP_R=0b",
    "CHAP_R=é",
    "SessionType=Discovery",
    "SessionType=Normal",
    "SendTargets=All",
    "MaxRecvDataSegmentLength=0",
    "MaxRecvDataSegmentLength=512",
    "MaxBurstLength=0xffffffffffffffffff",
    "HeaderDigest=CRC32C",
    "=",
];

fn rounds() -> u64 {
    std::env::var("SEEDS").map_or(3000, |seeds| seeds.parse().unwrap())
}

fn stranger_request(rng: &mut Rng, is_first: bool) -> Vec<u8> {
    let names = format!("InitiatorName={}\0TargetName={TARGET}\0", INITIATORS[0]);
    let mut text = if is_first { names } else { String::new() };
    for _ in 0..rng.below(4) {
        text += &format!("{}\0", WORDS[rng.below(WORDS.len())]).repeat([1, 1, 1, 600][rng.below(4)]);
    }
    let mut header = login_header([0x00, 0x81, 0x83, 0x87, 0x40, 0x04][rng.below(6)], 1);
    if rng.below(4) == 0 {
        header.0[0] = rng.below(8) as u8 | 0x40;
    }
    let mut bytes = Vec::new();
    pdu::write(&mut bytes, Digests::default(), header, text.as_bytes());
    for _ in 0..rng.below(6).saturating_sub(3) {
        let at = rng.below(bytes.len());
        bytes[at] = rng.below(256) as u8;
    }
    bytes
}

#[test]
fn strangers_get_no_session() {
    run(async {
        let ((units, volume), mut challenges) = (target(), 0);
        volume.is_manual.set(true);
        for seed in 0..rounds() {
            let (mut rng, mut stranger) = (Rng(seed), Initiator::connect(&units));
            if seed % 3 == 0 {
                let first = format!("InitiatorName={}\0TargetName={TARGET}\0AuthMethod=CHAP\0", INITIATORS[0]);
                stranger.login_step(0x81, 1, &first).await;
            }
            for step in 0..6 {
                stranger.send_bytes(&stranger_request(&mut rng, step == 0)).await;
            }
            stranger.command(&[0x2a, 0, 0, 0, 0, 0, 0, 0, 1], &[1; 512], 0).await;
            stranger.hang_up().await;
            for response in stranger.received.take() {
                assert!(![0x21, 0x25, 0x31].contains(&response.header.opcode()), "seed {seed}: a command was taken");
                challenges += u64::from(response.data.starts_with(b"CHAP_A"));
            }
            stranger.server.await.unwrap_or_else(|_| panic!("seed {seed}"));
        }
        assert!(volume.commands.borrow().is_empty() && challenges > rounds() / 200);
    });
}

fn session_request(rng: &mut Rng) -> (Header, Vec<u8>) {
    const OPCODES: &[u8] =
        b"\x00\x03\x08\x0a\x12\x16\x17\x1a\x25\x28\x2a\x2f\x35\x41\x42\x5a\x5e\x5f\x88\x89\x8f\x93\x9e\xa0\xa3";
    let byte = |rng: &mut Rng| [0, 0, 0, 0, 0, 1, 2, 0x12, 24, 0xff, rng.below(256) as u8][rng.below(11)];
    let mut header = Header(std::array::from_fn(|_| byte(rng))).with_bytes(4, &[0; 12]);
    header.0[0] = [1, 1, 1, 1, 1, 1, 1, 0x41, 0, 2, 0x42, 4, 5, 0x10][rng.below(14)];
    header.0[1] = [0xa0, 0xc0, 0x81, 0x85, rng.below(256) as u8][rng.below(5)];
    header.0[32] = OPCODES[rng.below(OPCODES.len())];
    let len = [0, 24, 512, 1024, rng.below(2000)][rng.below(5)];
    (header.with(20, [len as u32, 512, u32::MAX][rng.below(3)]), (0..len).map(|_| byte(rng)).collect())
}

#[test]
fn a_session_survives_or_is_closed_whatever_it_sends() {
    thread_local!(static PANICS: std::cell::Cell<u32> = const { std::cell::Cell::new(0) });
    // Commands run in tasks whose panics nobody would see.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.set(PANICS.get() + 1);
        report(panic);
    }));
    for seed in 0..rounds() / 10 {
        run(async {
            let (mut rng, mut initiator) = (Rng(seed), Initiator::log_in(&target().0, INITIATORS[0], 1).await);
            for _ in 0..100 {
                let (header, data) = session_request(&mut rng);
                match header.opcode() {
                    ..5 => drop(initiator.send(header, &data).await),
                    _ => initiator.send_as_it_is(header.with(16, rng.below(50) as u32).with(SEQUENCE, 0), &data).await,
                }
            }
            initiator.hang_up().await;
            drop(initiator.server.await);
        });
        assert_eq!(PANICS.get(), 0, "seed {seed}");
    }
}
