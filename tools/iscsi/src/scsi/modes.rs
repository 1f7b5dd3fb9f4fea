//! Mode pages. None of their fields can be changed.

use super::cdb::Cdb;
use super::sense::{Failure, INVALID_FIELD, INVALID_PARAMETER, PARAMETER_LIST_LENGTH, SAVING_UNSUPPORTED};
use bytes::BufMut;
use levee_export::limits::SECTOR;

/// There is no write cache, and simple commands may be reordered. No command gets the status TASK ABORTED.
const MODE_PAGES: [&[u8]; 2] = [
    &[0x08, 18, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
    &[0x0a, 10, 0x02, 0x10, 0, 0, 0, 0, 0xff, 0xff, 0, 0],
];

pub fn mode_sense(cdb: &Cdb, size: u64) -> Result<Vec<u8>, Failure> {
    const ALL_PAGES: u8 = 0x3f;
    const CHANGEABLE: u8 = 1;
    const SAVED: u8 = 3;
    const ACCEPTS_FUA: u8 = 0x10;
    let (values, code) = (cdb.0[2] >> 6, cdb.0[2] & ALL_PAGES);
    let pages: Vec<_> = MODE_PAGES.into_iter().filter(|page| code == page[0] || code == ALL_PAGES).collect();
    if values == SAVED {
        return Err(SAVING_UNSUPPORTED);
    } else if pages.is_empty() || ![0, 0xff].contains(&cdb.0[3]) {
        return Err(INVALID_FIELD);
    }
    let mut body = Vec::new();
    if cdb.0[1] & 8 == 0 {
        [u32::try_from(size / SECTOR).unwrap_or(u32::MAX), SECTOR as u32].into_iter().for_each(|it| body.put_u32(it));
    }
    let descriptors = body.len() as u8;
    for page in pages {
        body.extend(page.iter().enumerate().map(|(at, byte)| if values == CHANGEABLE && at >= 2 { 0 } else { *byte }));
    }
    let len = body.len() as u8;
    let (mut out, most) = match cdb.is_short() {
        true => (vec![len + 3, 0, ACCEPTS_FUA, descriptors], cdb.number(4, 1)),
        false => (vec![0, len + 6, 0, ACCEPTS_FUA, 0, 0, 0, descriptors], cdb.number(7, 2)),
    };
    out.extend(body);
    out.truncate(most as usize);
    Ok(out)
}

/// Accepts parameters that equal the current ones.
pub fn mode_select(cdb: &Cdb, data: &[u8]) -> Result<Vec<u8>, Failure> {
    const SAVES_PAGES: u8 = 0x01;
    const HAS_PAGE_FORMAT: u8 = 0x10;
    if cdb.0[1] & SAVES_PAGES != 0 {
        return Err(INVALID_FIELD);
    } else if cdb.data_out_len() == 0 {
        return Ok(Vec::new());
    }
    let (header, rest) = data.split_at_checked(if cdb.is_short() { 4 } else { 8 }).ok_or(PARAMETER_LIST_LENGTH)?;
    let len = if cdb.is_short() { header[3].into() } else { u16::from_be_bytes([header[6], header[7]]) };
    let (descriptor, mut pages) = rest.split_at_checked(len.into()).ok_or(PARAMETER_LIST_LENGTH)?;
    // Both forms of a block descriptor end with the block length.
    if ![0, 8, 16].contains(&len) || len > 0 && !descriptor.ends_with(&(SECTOR as u32).to_be_bytes()[1..]) {
        return Err(INVALID_PARAMETER);
    } else if !pages.is_empty() && cdb.0[1] & HAS_PAGE_FORMAT == 0 {
        return Err(INVALID_FIELD);
    }
    while !pages.is_empty() {
        let page = pages
            .get(1)
            .copied()
            .and_then(|len| pages.split_off(..2 + usize::from(len)))
            .ok_or(PARAMETER_LIST_LENGTH)?;
        if !MODE_PAGES.iter().any(|own| own[0] == page[0] & 0x7f && own[1..] == page[1..]) {
            return Err(INVALID_PARAMETER);
        }
    }
    Ok(Vec::new())
}
