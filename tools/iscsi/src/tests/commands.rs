//! What particular initiators need.

use super::cluster::{INITIATORS, target};
use super::initiator::*;
use super::{run, settle};
use crate::cluster::Directory;
use crate::iscsi::pdu::TASK_TAG;
use levee_proto::VolumeId;
use levee_proto::api::DiskIdentity;
use std::rc::Rc;

const CHECK_CONDITION: u8 = 2;

#[test]
fn a_read_may_exceed_the_block_limits() {
    run(async {
        let (units, volume) = target();
        let bytes: Vec<u8> = (0..3 << 20).map(|at: usize| (at / 512 % 251) as u8).collect();
        volume.bytes.replace(bytes.clone());
        let mut initiator = Initiator::log_in(&units, INITIATORS[0], 1).await;
        let tag = initiator.command(&blocks_cdb(0x28, 1, 5000), &[], 5000 * 512).await;
        for _ in 0..20 {
            settle().await;
        }
        let received = initiator.received.take().into_iter().filter(|pdu| pdu.header.field(TASK_TAG) == tag);
        assert!(received.flat_map(|pdu| pdu.data).eq(bytes[512..5001 * 512].iter().copied()));
    });
}

#[test]
fn an_ordered_command_runs_after_all_earlier_ones_and_before_all_later_ones() {
    run(async {
        let (units, volume) = target();
        let mut initiator = Initiator::log_in(&units, INITIATORS[0], 1).await;
        volume.is_manual.set(true);
        for (sector, attribute) in [(0, 1), (1, 1), (2, 2), (3, 1), (4, 1)] {
            let header = command_header(&blocks_cdb(0x2a, sector, 1), 512, 0);
            initiator.send(header.with_bytes(1, &[header.flags() | attribute]), &[1; 512]).await;
        }
        for expected in [&[0, 1][..], &[1], &[2], &[3, 4], &[4]] {
            assert_eq!(Vec::from_iter(volume.commands.borrow().iter().map(|(it, _)| it.offset / 512)), expected);
            volume.end_command(0);
            settle().await;
        }
    });
}

#[test]
fn a_command_that_another_host_has_aborted_gets_a_unit_attention() {
    run(async {
        let (units, volume) = target();
        let mut a = Initiator::log_in(&units, INITIATORS[0], 1).await;
        let mut b = Initiator::log_in(&units, INITIATORS[1], 1).await;
        volume.is_manual.set(true);
        let read = a.command(&blocks_cdb(0x28, 0, 1), &[], 512).await;
        b.manage(5, u32::MAX, 0).await;
        let response = a.take(read).unwrap();
        assert_eq!((response.header.0[3], response.data[4]), (CHECK_CONDITION, 6));
    });
}

#[test]
fn preempting_the_own_key_removes_it_unless_it_holds_the_reservation() {
    run(async {
        let (units, volume) = target();
        let mut a = Initiator::log_in(&units, INITIATORS[0], 1).await;
        let mut b = Initiator::log_in(&units, INITIATORS[1], 1).await;
        let of_a =
            [a.reserve_out(0, 0, 0, 10).await, a.reserve_out(1, 5, 10, 0).await, a.reserve_out(5, 5, 10, 10).await];
        let of_b = [b.reserve_out(0, 0, 0, 11).await, b.reserve_out(5, 5, 11, 11).await];
        assert_eq!((of_a.map(|tag| a.status(tag)), of_b.map(|tag| b.status(tag))), ([Some(GOOD); 3], [Some(GOOD); 2]));
        assert_eq!(Vec::from_iter(volume.table.borrow().registrations.iter().map(|it| it.holder)), [true]);
        let write = b.command(&blocks_cdb(0x2a, 0, 1), &[1; 512], 0).await;
        assert_eq!(b.status(write), Some(CONFLICT));
    });
}

#[test]
fn mode_select_accepts_only_the_current_values() {
    run(async {
        let mut initiator = Initiator::log_in(&target().0, INITIATORS[0], 1).await;
        let sense = initiator.command(&[0x1a, 0, 0x3f, 0, 255], &[], 255).await;
        let current = initiator.take(sense).unwrap().data;
        let mut with_cache = current.clone();
        with_cache[14] |= 4;
        for (list, status) in [(&current[..], GOOD), (&with_cache, CHECK_CONDITION), (&current[..20], CHECK_CONDITION)]
        {
            let select = initiator.command(&[0x15, 0x10, 0, 0, list.len() as u8], list, 0).await;
            assert_eq!(initiator.status(select), Some(status));
        }
    });
}

#[test]
fn a_new_volume_has_one_designator_and_an_older_one_keeps_both() {
    let new = DiskIdentity::new(Default::default(), VolumeId(1));
    let old =
        ["01030008", "30123456789abcdf", "02010028", &hex::encode("LEVEE   0123456789abcdef0000000000000001")].concat();
    for (identity, expected) in [(None, old), (Some(new.clone()), format!("01030010{}", new.wwid))] {
        run(async {
            let (units, volume) = target();
            let mut directory = Directory::clone(&volume.directory.borrow());
            Rc::make_mut(&mut directory.volumes).values_mut().for_each(|volume| volume.identity = identity.clone());
            volume.directory.replace(directory.into());
            let mut initiator = Initiator::log_in(&units, INITIATORS[0], 1).await;
            let tag = initiator.command(&[0x12, 1, 0x83, 4, 0], &[], 1024).await;
            assert!(hex::encode(&initiator.take(tag).unwrap().data[4..]).starts_with(&(expected + "5194")));
        });
    }
}

#[test]
fn a_redirect_stays_on_the_network_of_the_login() {
    let portals = vec![vec!["10.0.0.2:3260".into(), "10.0.1.2:3260".into()]];
    let directory = Directory { portals, ..Directory::default() };
    let nearest = |local: [u8; 4]| directory.nearest("10.0.0.2:3260", local.into());
    assert_eq!([[10, 0, 0, 1], [10, 0, 1, 1]].map(nearest), ["10.0.0.2:3260", "10.0.1.2:3260"]);
}
