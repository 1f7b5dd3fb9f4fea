//! Commands that do not complete.

use super::clock::pass;
use super::cluster::{INITIATORS, SECRET, target};
use super::initiator::*;
use super::{run, settle};
use crate::limits::{GIVE_WAY_AFTER, MAX_SET_ASIDE, MAX_TRANSFER, PROBE_AFTER, SET_ASIDE_AFTER};
use levee_export::Kind;
use nix::errno::Errno;

async fn write(initiator: &mut Initiator, block: u32) -> u32 {
    initiator.command(&blocks_cdb(0x2a, block, 1), &[1; 512], 0).await
}

async fn read(initiator: &mut Initiator, block: u32) -> u32 {
    initiator.command(&blocks_cdb(0x28, block, 1), &[], 512).await
}

#[test]
fn a_stuck_write_holds_up_only_commands_for_its_blocks() {
    run(async {
        for way in ["abort", "reset", "preemption", "login"] {
            let (units, volume) = target();
            let mut a = Initiator::log_in(&units, INITIATORS[0], 1).await;
            let mut b = Initiator::log_in(&units, INITIATORS[1], 1).await;
            a.reserve_out(0, 0, 0, 1).await;
            b.reserve_out(0, 0, 0, 2).await;
            volume.is_manual.set(true);
            let stuck = write(&mut a, 5).await;
            volume.is_manual.set(false);
            let mut again = Initiator::connect(&units);
            let (tag, sender) = match way {
                "abort" => (a.manage(1, stuck, 0).await, &a),
                "reset" => (b.manage(5, 0, 0).await, &b),
                "preemption" => (b.reserve_out(5, 5, 2, 1).await, &b),
                _ => (again.begin_login(INITIATORS[0], 1, SECRET, "").await, &again),
            };
            assert!(sender.take(tag).is_none(), "{way}");
            pass(SET_ASIDE_AFTER).await;
            assert!(sender.take(tag).is_some(), "{way}");
            b.attention().await;
            let tags = [read(&mut b, 5).await, write(&mut b, 6).await];
            assert!(b.take(tags[0]).is_none() && b.status(tags[1]) == Some(GOOD), "{way}");
            volume.end_all().await;
            assert_eq!(b.take(tags[0]).unwrap().data, [1; 512], "{way}");
        }
    });
}

#[test]
fn aborted_writes_take_bounded_memory() {
    run(async {
        let (units, volume) = target();
        volume.bytes.replace(vec![0; 4 * MAX_SET_ASIDE as usize]);
        let mut initiator = Initiator::log_in(&units, INITIATORS[0], 1).await;
        volume.is_manual.set(true);
        let blocks = MAX_TRANSFER as u32 / 512;
        for n in 0..60 {
            let tag = initiator.command(&blocks_cdb(0x41, n * blocks, blocks as u16), &[1; 512], 0).await;
            let abort = initiator.manage(1, tag, 0).await;
            pass(SET_ASIDE_AFTER).await;
            assert!(initiator.take(abort).is_some());
        }
        assert_eq!(volume.commands.borrow().iter().map(|(command, _)| command.len).sum::<u64>(), MAX_SET_ASIDE);
    });
}

#[test]
fn a_write_without_space_fails_as_sbc_says() {
    run(async {
        let (units, volume) = target();
        let mut initiator = Initiator::log_in(&units, INITIATORS[0], 1).await;
        volume.is_manual.set(true);
        let tag = write(&mut initiator, 0).await;
        volume.commands.take().remove(0).1.send(Err(Errno::ENOSPC)).unwrap();
        settle().await;
        let sense = initiator.take(tag).unwrap().data;
        assert_eq!((sense[2 + 2], &sense[2 + 12..2 + 14]), (7, &[0x27, 7][..]));
    });
}

#[test]
fn a_target_that_is_cut_off_sends_its_initiators_elsewhere_until_it_works_again() {
    run(async {
        let (units, volume) = target();
        let mut initiator = Initiator::log_in(&units, INITIATORS[0], 1).await;
        volume.is_manual.set(true);
        read(&mut initiator, 9).await;
        pass(10 * GIVE_WAY_AFTER).await;
        assert!(!initiator.server.is_finished(), "the meta servers know better");
        volume.is_meta_down.set(true);
        pass(GIVE_WAY_AFTER).await;
        assert!(initiator.server.is_finished());
        let mut again = Initiator::connect(&units);
        let tag = again.begin_login(INITIATORS[0], 1, SECRET, "").await;
        assert_eq!(text(&again.take(tag).unwrap(), "TargetAddress").unwrap(), "192.0.2.2:3260,1");
        volume.end_all().await;
        let mut initiator = Initiator::log_in(&units, INITIATORS[0], 1).await;
        let tag = write(&mut initiator, 0).await;
        assert_eq!(initiator.status(tag), Some(GOOD));
    });
}

#[test]
fn a_read_that_waits_for_the_meta_servers_closes_no_session() {
    run(async {
        let (units, volume) = target();
        let mut initiator = Initiator::log_in(&units, INITIATORS[0], 1).await;
        write(&mut initiator, 7).await;
        volume.is_meta_down.set(true);
        volume.is_manual.set(true);
        read(&mut initiator, 9).await;
        for _ in 0..100 {
            pass(PROBE_AFTER).await;
            let is_allocated = |kind, offset| (kind, offset) == (Kind::Read, 7 * 512);
            let probe = volume.commands.borrow().iter().position(|(it, _)| is_allocated(it.kind, it.offset));
            probe.inspect(|probe| drop(volume.end_command(*probe)));
        }
        assert!(!initiator.server.is_finished() && volume.commands.borrow().len() <= 3);
    });
}
