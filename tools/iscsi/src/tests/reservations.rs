//! Reservations when the cluster is slow, unreachable, or has given the volume to another target.

use super::cluster::{INITIATORS, target};
use super::initiator::*;
use super::{Rng, run, settle};
use crate::unit::reservations::{Action, Nexus, allows, apply, key_of};
use levee_proto::api::ReservationType::*;
use levee_proto::api::Reservations;

const REGISTER: u8 = 0;
const RESERVE: u8 = 1;
const EXCLUSIVE_ACCESS: u8 = 3;

async fn write(initiator: &mut Initiator) -> u32 {
    initiator.command(&blocks_cdb(0x2a, 0, 1), &[1; 512], 0).await
}

async fn reserve(initiator: &mut Initiator) {
    let tags =
        [initiator.reserve_out(REGISTER, 0, 0, 1).await, initiator.reserve_out(RESERVE, EXCLUSIVE_ACCESS, 1, 0).await];
    assert_eq!(tags.map(|tag| initiator.status(tag)), [Some(GOOD); 2]);
}

#[test]
fn without_meta_servers_reservations_stay_and_other_commands_go_on() {
    run(async {
        let (units, volume) = target();
        let mut initiator = Initiator::log_in(&units, INITIATORS[0], 1).await;
        volume.is_meta_down.set(true);
        let tags = [initiator.reserve_out(REGISTER, 0, 0, 1).await, write(&mut initiator).await];
        assert_eq!(tags.map(|tag| initiator.status(tag)), [Some(BUSY), Some(GOOD)]);
        assert_eq!(*volume.table.borrow(), Reservations::default());
    });
}

#[test]
fn commands_wait_for_the_outcome_of_a_commit_and_get_no_status_if_the_volume_is_lost() {
    run(async {
        let (units, volume) = target();
        let (mut a, mut b) =
            (Initiator::log_in(&units, INITIATORS[0], 1).await, Initiator::log_in(&units, INITIATORS[1], 1).await);
        a.reserve_out(REGISTER, 0, 0, 1).await;
        volume.is_manual.set(true);
        let tags = (a.reserve_out(RESERVE, EXCLUSIVE_ACCESS, 1, 0).await, write(&mut b).await);
        assert!(volume.commands.borrow().is_empty());
        volume.commits.take();
        settle().await;
        assert!(volume.commands.borrow().is_empty() && a.server.is_finished() && b.server.is_finished());
        assert_eq!((a.status(tags.0), b.status(tags.1)), (None, None));
    });
}

#[test]
fn reports_and_conflicts_wait_for_a_confirmed_read() {
    run(async {
        let (units, volume) = target();
        reserve(&mut Initiator::log_in(&units, INITIATORS[0], 1).await).await;
        let mut other = Initiator::log_in(&units, INITIATORS[1], 1).await;
        volume.is_manual.set(true);
        let tags = [other.command(&[0x5e, 0, 0, 0, 0, 0, 0, 0, 64], &[], 64).await, write(&mut other).await];
        assert_eq!(tags.map(|tag| other.status(tag)), [None, None]);
        volume.end_all().await;
        assert_eq!(tags.map(|tag| other.status(tag)), [Some(GOOD), Some(CONFLICT)]);
    });
}

#[test]
fn only_a_registration_by_name_passes_to_a_session_with_another_id() {
    run(async {
        for (name, status) in [(INITIATORS[0], CONFLICT), (INITIATORS[2], GOOD)] {
            let (units, _) = target();
            let mut old = Initiator::log_in(&units, name, 1).await;
            reserve(&mut old).await;
            let mut new = Initiator::log_in(&units, name, 2).await;
            let tag = write(&mut old).await;
            assert_eq!(old.status(tag), Some(GOOD), "the source of a migration goes on");
            let tag = write(&mut new).await;
            assert_eq!((new.status(tag), old.server.is_finished()), (Some(status), status == GOOD));
        }
    });
}

#[test]
fn any_sequence_of_actions_keeps_the_table_valid() {
    let kinds = [
        WriteExclusive,
        ExclusiveAccess,
        WriteExclusiveRegistrantsOnly,
        ExclusiveAccessRegistrantsOnly,
        WriteExclusiveAllRegistrants,
        ExclusiveAccessAllRegistrants,
    ];
    let (mut rng, mut table, mut fenced) = (Rng(1), Reservations::default(), 0);
    for _ in 0..100_000 {
        let nexus = Nexus { initiator: INITIATORS[rng.below(3)].into(), isid: Some(format!("{:012x}", rng.below(2))) };
        let key = table.registrations.iter().find(|one| nexus.owns(one)).map_or(0, key_of);
        let (other, kind) = (rng.below(4) as u64, kinds[rng.below(6)]);
        let action = match rng.below(20) {
            0..9 => Action::Register { new_key: other, ignores_key: false, persist: false },
            9..13 => Action::Reserve(kind),
            13..15 => Action::Release(table.reservation),
            15..19 => Action::Preempt { victim: other, kind: Some(kind), aborts: true },
            _ => Action::Clear,
        };
        let Ok(change) = apply(&table, &nexus, key, action) else { continue };
        assert!(change.table.is_valid(), "{action:?} made {:?} of {table:?}", change.table);
        assert!(change.table == table || change.table.revision == table.revision + 1);
        for victim in change.aborted.iter().filter(|_| change.table.reservation.is_some()) {
            assert!(!allows(&change.table, victim, true));
            fenced += 1;
        }
        table = change.table;
    }
    assert!(fenced > 1000);
}
