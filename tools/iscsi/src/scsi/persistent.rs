//! PERSISTENT RESERVE IN and OUT: their formats. The rules are in [`crate::unit::reservations`].

use super::describe::{PORTAL_GROUP, padded};
use super::request::{Request, Response};
use super::sense::{INVALID_FIELD, INVALID_PARAMETER, PARAMETER_LIST_LENGTH};
use crate::unit::reservations::{Action, key_of};
use crate::unit::{Lock, Needs};
use bytes::{Buf, BufMut};
use levee_proto::api::ReservationType::{self, *};
use levee_proto::api::{KeyRegistration, Reservations};

const TYPES: [(u8, ReservationType); 6] = [
    (1, WriteExclusive),
    (3, ExclusiveAccess),
    (5, WriteExclusiveRegistrantsOnly),
    (6, ExclusiveAccessRegistrantsOnly),
    (7, WriteExclusiveAllRegistrants),
    (8, ExclusiveAccessAllRegistrants),
];

fn type_code(kind: Option<ReservationType>) -> u8 {
    TYPES.into_iter().find(|(_, known)| Some(*known) == kind).map_or(0, |(code, _)| code)
}

pub async fn reserve_out(request: &Request<'_>) -> Response {
    const NAMES_OTHER_PORTS: u8 = 0x08;
    const PERSIST: u8 = 0x01;
    let mut list = request.data.as_slice();
    if list.get(20).is_some_and(|flags| flags & NAMES_OTHER_PORTS != 0) {
        return Err(INVALID_PARAMETER);
    } else if list.len() != 24 || request.cdb.data_out_len() != 24 {
        return Err(PARAMETER_LIST_LENGTH);
    }
    let (persist, key, other_key) = (list[20] & PERSIST != 0, list.get_u64(), list.get_u64());
    let kind = TYPES.into_iter().find(|(code, _)| *code == request.cdb.0[2]).map(|(_, kind)| kind);
    let action = match request.cdb.action() {
        code @ (0 | 6) => Action::Register { new_key: other_key, ignores_key: code == 6, persist },
        1 => Action::Reserve(kind.ok_or(INVALID_FIELD)?),
        2 => Action::Release(kind),
        3 => Action::Clear,
        code => Action::Preempt { victim: other_key, kind, aborts: code == 5 },
    };
    request.unit.change_reservations(request.task, key, action).await?;
    Ok(Vec::new())
}

pub async fn reserve_in(request: &Request<'_>) -> Response {
    let _permit = request.admit(Needs::Table, Lock::NO_BLOCKS).await?;
    request.unit.confirm(request.task).await?;
    let table = request.unit.reservations();
    let with_header = |body: Vec<u8>| {
        [table.generation.to_be_bytes(), (body.len() as u32).to_be_bytes()].concat().into_iter().chain(body).collect()
    };
    let mut out: Vec<u8> = match request.cdb.action() {
        0 => with_header(table.registrations.iter().flat_map(|one| key_of(one).to_be_bytes()).collect()),
        1 => with_header(reservation(&table)),
        // Compatible with RESERVE, all ports, persistent through power loss, and all six types.
        2 => vec![0, 8, 0x15, 0x80 | u8::from(table.persist), 0xea, 0x01, 0, 0],
        _ => with_header(table.registrations.iter().flat_map(|one| full_status(one, &table)).collect()),
    };
    out.truncate(request.cdb.number(7, 2) as usize);
    Ok(out)
}

fn reservation(table: &Reservations) -> Vec<u8> {
    let Some(holder) = table.registrations.iter().find(|one| one.holder) else { return Vec::new() };
    let key = if table.reservation.is_some_and(ReservationType::is_held_by_all) { 0 } else { key_of(holder) };
    [key.to_be_bytes(), [0, 0, 0, 0, 0, type_code(table.reservation), 0, 0]].concat()
}

fn full_status(one: &KeyRegistration, table: &Reservations) -> Vec<u8> {
    let (format, mut name) = match &one.isid {
        Some(isid) => (0x45, padded(&format!("{},i,0x{isid}", one.initiator))),
        None => (0x05, padded(&one.initiator)),
    };
    name.resize(name.len().max(20), 0);
    let mut out = key_of(one).to_be_bytes().to_vec();
    out.put_slice(&[0, 0, 0, 0, one.holder.into(), type_code(table.reservation.filter(|_| one.holder)), 0, 0, 0, 0]);
    out.put_u16(PORTAL_GROUP);
    out.put_u32(4 + name.len() as u32);
    out.put_slice(&[format, 0]);
    out.put_u16(name.len() as u16);
    out.extend(name);
    out
}
