//! What libiscsi's suite does not cover.

use super::cluster::{INITIATORS, SECRET, TARGET, target};
use super::initiator::*;
use super::{run, settle};
use crate::iscsi::pdu::{DATA_OUT, Digests, Header, LOGOUT, NOP_OUT, READY_TO_TRANSFER, TASK_TAG, TEXT};
use crate::limits::{MAX_PATHS, WINDOW};

const A: &str = INITIATORS[0];

fn header(opcode: u8) -> Header {
    Header([0; 48]).with_bytes(0, &[opcode, 0x80]).with(20, u32::MAX)
}

#[test]
fn a_login_needs_a_known_name_and_its_secret() {
    run(async {
        let (units, volume) = target();
        let status =
            async |flags, text: String| Initiator::connect(&units).login_step(flags, 1, &text).await.header.bytes(36);
        let names = |initiator: &str, target: &str| format!("InitiatorName={initiator}\0TargetName={target}\0");
        assert_eq!(status(0x81, names(A, TARGET) + "AuthMethod=None\0").await, [2, 1]);
        for skips_security in [0x81, 0x83, 0x87] {
            assert_eq!(status(skips_security, names(A, TARGET)).await, [2, 1]);
        }
        assert_eq!(status(0x81, names("iqn.2026-01.test:other", TARGET)).await, [2, 2]);
        assert_eq!(status(0x81, names(A, "iqn.2026-12.levee:0")).await, [2, 3]);
        let mutual = "CHAP_I=1\0CHAP_C=0x0123\0";
        for (secret, options, expected) in
            [("a-wrong-secret", "", [2, 1]), (SECRET, mutual, [2, 1]), (SECRET, "", [0, 0])]
        {
            let mut initiator = Initiator::connect(&units);
            let tag = initiator.begin_login(A, 1, secret, options).await;
            assert_eq!(initiator.take(tag).unwrap().header.bytes(36), expected);
        }
        volume.is_meta_down.set(true);
        assert_eq!(status(0x81, names("iqn.2026-01.test:other", TARGET)).await, [3, 1], "it may have been allowed");
    });
}

#[test]
fn a_discovery_lists_only_the_own_targets_and_runs_no_command() {
    run(async {
        let (units, _) = target();
        for (name, addresses) in [(A, 16), ("iqn.2026-01.test:other", 0)] {
            let mut initiator = Initiator::connect(&units);
            let login = format!("InitiatorName={name}\0SessionType=Discovery\0MaxRecvDataSegmentLength=512\0");
            assert_eq!(initiator.login_step(0x87, 1, &login).await.header.flags(), 0x87);
            let (mut request, mut listing) = (header(TEXT), Vec::new());
            loop {
                let tag = initiator.send(request, if listing.is_empty() { b"SendTargets=All\0" } else { b"" }).await;
                let part = initiator.take(tag).unwrap();
                assert!(part.data.len() <= 512);
                listing.extend(part.data);
                if part.header.flags() == 0x80 {
                    break;
                }
                request = request.with(20, part.header.field(20));
            }
            let listing = String::from_utf8(listing).unwrap();
            assert_eq!((listing.contains(TARGET), listing.matches(":3260,1\0").count()), (addresses > 0, addresses));
            initiator.command(&blocks_cdb(0x28, 0, 1), &[], 512).await;
            assert_eq!(initiator.take(u32::MAX).unwrap().header.opcode(), 0x3f);
        }
    });
}

#[test]
fn data_that_does_not_match_its_digest_is_not_written() {
    run(async {
        let ((units, volume), both) = (target(), Digests { header: true, data: true });
        for damaged in [None, Some(35), Some(100)] {
            let mut initiator = Initiator::connect(&units);
            initiator.begin_login(A, 1, SECRET, "HeaderDigest=CRC32C,None\0DataDigest=CRC32C\0").await;
            initiator.digests.set(both);
            assert_eq!(initiator.attention().await, Some(0x2900));
            let (mut bytes, fill) = (Vec::new(), damaged.unwrap_or(1) as u8);
            let write = command_header(&blocks_cdb(0x2a, 0, 1), 512, 0).with(24, initiator.next_command);
            crate::iscsi::pdu::write(&mut bytes, both, write, &[fill; 512]);
            damaged.inspect(|at| bytes[*at] ^= 1);
            initiator.send_bytes(&bytes).await;
            assert_eq!(
                (initiator.status(0), initiator.server.is_finished()),
                (damaged.is_none().then_some(GOOD), damaged.is_some())
            );
            assert_eq!(volume.bytes.borrow()[..1024], [[1; 512], [0; 512]].concat());
        }
    });
}

#[test]
fn a_digest_is_the_one_of_the_standard() {
    let mut bytes = Vec::new();
    crate::iscsi::pdu::write(&mut bytes, Digests { header: false, data: true }, Header([0; 48]), &[0; 32]);
    assert_eq!(bytes[80..], [0xaa, 0x36, 0x91, 0x8a], "RFC 7143, A.4");
}

#[test]
fn long_transfers_are_cut_into_bursts_and_segments() {
    run(async {
        let (units, _) = target();
        let mut initiator = Initiator::connect(&units);
        initiator.begin_login(A, 1, SECRET, "MaxBurstLength=1536\0MaxRecvDataSegmentLength=1024\0").await;
        initiator.attention().await;
        let data: Vec<_> = (0..4096).map(|at| (at / 17) as u8).collect();
        let tag = initiator.send(command_header(&blocks_cdb(0x2a, 0, 8), 4096, 0), &data[..512]).await;
        for (offset, len) in [(512, 1536), (2048, 1536), (3584, 512)] {
            let asked = initiator.take(tag).unwrap().header;
            assert_eq!((asked.opcode(), asked.field(40), asked.field(44)), (READY_TO_TRANSFER, offset, len));
            let reply = header(DATA_OUT).with(TASK_TAG, tag).with(20, asked.field(20)).with(40, offset);
            initiator.send_as_it_is(reply, &data[offset as usize..][..len as usize]).await;
        }
        assert_eq!(initiator.status(tag), Some(GOOD));
        let tag = initiator.command(&blocks_cdb(0x28, 0, 8), &[], 4096).await;
        let parts: Vec<_> = std::iter::from_fn(|| initiator.take(tag)).collect();
        let shapes: Vec<_> = parts.iter().map(|part| (part.data.len(), part.header.flags())).collect();
        assert_eq!(shapes, [(1024, 0), (512, 0x80), (1024, 0), (512, 0x80), (1024, 0x81)]);
        assert_eq!(parts.into_iter().flat_map(|part| part.data).collect::<Vec<_>>(), data);
    });
}

#[test]
fn pings_are_answered_while_commands_aborts_and_logouts_wait() {
    run(async {
        let (units, volume) = target();
        let mut initiator = Initiator::log_in(&units, A, 1).await;
        volume.is_manual.set(true);
        let mut writes = Vec::new();
        for block in 0..=WINDOW {
            writes.push(initiator.command(&blocks_cdb(0x2a, block, 1), &[1; 512], 0).await);
        }
        assert_eq!(volume.commands.borrow().len(), WINDOW as usize, "the last one is outside the window");
        initiator.next_command -= 1;
        let abort = initiator.manage(1, writes[0], 0).await;
        let ping = initiator.send(header(0x40 | NOP_OUT), b"ping").await;
        assert_eq!((initiator.take(ping).unwrap().data, initiator.take(abort).is_none()), (b"ping".to_vec(), true));
        volume.end_command(0);
        settle().await;
        assert_eq!((initiator.take(abort).unwrap().header.0[2], initiator.status(writes[0])), (0, None));
        let logout = initiator.send(header(0x40 | LOGOUT), &[]).await;
        assert!(initiator.take(logout).is_none());
        volume.end_all().await;
        assert!(initiator.take(logout).is_some() && initiator.server.is_finished());
    });
}

#[test]
fn a_command_that_its_abort_has_overtaken_is_never_executed() {
    run(async {
        let (units, volume) = target();
        let mut initiator = Initiator::log_in(&units, A, 1).await;
        let number = initiator.next_command;
        initiator.next_command += 2;
        let abort = initiator.manage(1, 77, number + 1).await;
        assert_eq!(initiator.take(abort).unwrap().header.0[2], 0);
        initiator.next_command = number;
        for block in 0..3 {
            initiator.command(&blocks_cdb(0x2a, block, 1), &[1; 512], 0).await;
        }
        assert_eq!(volume.bytes.borrow()[..1536], [[1; 512], [0; 512], [1; 512]].concat());
    });
}

#[test]
fn growth_is_announced_to_every_session_once() {
    run(async {
        let (units, volume) = target();
        let sessions = [Initiator::log_in(&units, A, 1).await, Initiator::log_in(&units, A, 2).await];
        volume.bytes.borrow_mut().resize(2 << 20, 0);
        for mut initiator in sessions {
            assert_eq!([initiator.attention().await, initiator.attention().await], [Some(0x2a09), None]);
            let tag = initiator.command(&[0x25], &[], 8).await;
            assert_eq!(initiator.take(tag).unwrap().data, [0, 0, 0x0f, 0xff, 0, 0, 2, 0]);
        }
    });
}

#[test]
fn the_status_of_blocks_has_no_gaps() {
    run(async {
        let mut initiator = Initiator::log_in(&target().0, A, 1).await;
        let tag = initiator.command(&[0x9e, 0x12, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 1, 0], &[], 256).await;
        let data = initiator.take(tag).unwrap().data;
        let extents: Vec<_> =
            data[8..].chunks(16).map(|it| (it[7], u16::from_be_bytes([it[10], it[11]]), it[12])).collect();
        assert_eq!(extents, [(9, 7, 0), (16, 16, 1), (32, 8, 0), (40, 2008, 1)]);
    });
}

#[test]
fn an_initiator_has_a_bounded_number_of_sessions() {
    run(async {
        let ((units, _), mut sessions) = (target(), Vec::new());
        for isid in 0..=MAX_PATHS {
            sessions.push(Initiator::log_in(&units, A, isid as u8).await);
        }
        let closed: Vec<_> = sessions.iter().map(|session| session.server.is_finished()).collect();
        assert_eq!(closed, (0..=MAX_PATHS).map(|isid| isid == 0).collect::<Vec<_>>());
    });
}

#[test]
fn a_login_fails_if_its_access_has_ended_since_it_began() {
    run(async {
        let (units, volume) = target();
        let _keeps_it_open = Initiator::log_in(&units, INITIATORS[1], 1).await;
        let mut late = Initiator::connect(&units);
        let proof = late.prove(A, 1, SECRET).await;
        volume.directory.take();
        assert_eq!(late.login_step(0x83, 1, &proof).await.header.bytes(36), [3, 1]);
    });
}

#[test]
fn a_read_that_hangs_holds_up_neither_a_reset_nor_a_new_login() {
    run(async {
        let (units, volume) = target();
        let (mut a, mut b) = (Initiator::log_in(&units, A, 1).await, Initiator::log_in(&units, INITIATORS[1], 1).await);
        volume.is_manual.set(true);
        a.command(&blocks_cdb(0x28, 0, 1), &[], 512).await;
        let reset = a.manage(5, 0, 0).await;
        assert!(a.take(reset).is_some());
        assert_eq!([a.attention().await, b.attention().await], [Some(0x2903); 2]);
        a.command(&blocks_cdb(0x28, 0, 1), &[], 512).await;
        Initiator::log_in(&units, A, 1).await;
        assert_eq!(volume.commands.borrow().len(), 2);
    });
}

#[test]
fn compare_and_write_and_write_same_need_exactly_their_data() {
    run(async {
        let (units, volume) = target();
        let mut initiator = Initiator::log_in(&units, A, 1).await;
        let compare_and_write = vec![0x89, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];
        for (cdb, len) in [(compare_and_write, 1024), (blocks_cdb(0x41, 0, 8), 512)] {
            for offered in [len / 2, len * 2] {
                let data: Vec<_> = (0..offered).map(|at| u8::from(at >= 512 || len == 512)).collect();
                let tag = initiator.command(&cdb, &data, 0).await;
                assert_eq!(initiator.take(tag).unwrap().data[14..16], [0x24, 0]);
            }
        }
        assert!(volume.bytes.borrow().iter().all(|byte| *byte == 0));
    });
}

#[test]
fn a_single_command_is_described_with_its_service_action() {
    run(async {
        let mut initiator = Initiator::log_in(&target().0, A, 1).await;
        let mut describe = async |option, opcode, action| {
            let tag = initiator.command(&[0xa3, 0x0c, option, opcode, 0, action, 0, 0, 0, 6], &[], 6).await;
            initiator.take(tag).unwrap().data
        };
        assert_eq!(describe(1, 0x93, 0).await, [0, 3, 0, 16, 0x93, 0xf9]);
        assert_eq!(describe(2, 0x9e, 0x12).await, [0, 3, 0, 16, 0x9e, 0x12]);
        assert_eq!(describe(3, 0x83, 0).await, [0, 1, 0, 0]);
    });
}
