//! What a disk says about itself. Every target says the same.

use super::cdb::Cdb;
use super::sense::{Failure, INVALID_FIELD};
use crate::limits::{MAX_COMPARE_BLOCKS, MAX_TRANSFER, MAX_UNMAP_BLOCKS, MAX_UNMAP_RANGES, MAX_WRITE_SAME_BLOCKS};
use crate::unit::Unit;
use bytes::BufMut;
use levee_export::limits::{BLOCK, SECTOR};
use levee_proto::api::DiskIdentity;

/// All portals are one port of the target, so a registration holds on all of them.
pub const PORTAL_GROUP: u16 = 1;
const VENDOR: &[u8; 8] = b"LEVEE   ";
const SECTORS_PER_BLOCK: u32 = BLOCK / SECTOR as u32;
/// The first byte of the inquiry data of a LUN that does not exist.
const NO_DEVICE: u8 = 0x7f;

pub fn inquiry(cdb: &Cdb, unit: &Unit, is_present: bool) -> Result<Vec<u8>, Failure> {
    let mut out = match (cdb.0[1] & 3, cdb.0[2]) {
        (0, 0) => standard_inquiry(),
        (1, page) => {
            let body = vital_product_data(page, &unit.name, &unit.identity).ok_or(INVALID_FIELD)?;
            [&[0, page][..], &(body.len() as u16).to_be_bytes(), &body].concat()
        }
        _ => return Err(INVALID_FIELD),
    };
    out[0] = if is_present { 0 } else { NO_DEVICE };
    out.truncate(cdb.number(3, 2) as usize);
    Ok(out)
}

fn standard_inquiry() -> Vec<u8> {
    // SPC-4, hierarchical LUNs, command queuing.
    let mut out = [&[0, 0, 6, 0x12, 91, 0, 0, 0x02][..], VENDOR, b"VOLUME          ", b"1   "].concat();
    out.resize(58, 0);
    // SAM-5, iSCSI, SPC-4, SBC-3.
    [0x00a0, 0x0960, 0x0460, 0x04c0].into_iter().for_each(|version| out.put_u16(version));
    out.resize(96, 0);
    out
}

fn vital_product_data(page: u8, target: &str, identity: &DiskIdentity) -> Option<Vec<u8>> {
    Some(match page {
        0x00 => vec![0x00, 0x80, 0x83, 0xb0, 0xb1, 0xb2],
        0x80 => identity.scsi_serial.as_ref().unwrap_or(&identity.serial).clone().into(),
        0x83 => identifiers(target, identity),
        0xb0 => block_limits(),
        // It does not rotate.
        0xb1 => [&[0, 1][..], &[0; 58]].concat(),
        // Thin, with UNMAP and both forms of WRITE SAME. Unmapped blocks read as zeros.
        0xb2 => vec![0, 0xe4, 2, 0],
        _ => return None,
    })
}

/// Linux tools rank an NAA and a T10 designator differently, so only volumes of earlier releases have both.
fn identifiers(target: &str, identity: &DiskIdentity) -> Vec<u8> {
    let descriptors = [
        Some(([0x01, 0x03], hex::decode(&identity.wwid).unwrap_or_default())),
        identity.scsi_serial.as_ref().map(|serial| ([0x02, 0x01], [VENDOR, serial.as_bytes()].concat())),
        // The relative port, and its name.
        Some(([0x51, 0x94], vec![0, 0, 0, 1])),
        Some(([0x53, 0x98], padded(&format!("{target},t,0x{PORTAL_GROUP:04x}")))),
    ];
    descriptors.iter().flatten().flat_map(|(kind, value)| [kind, &[0, value.len() as u8][..], value].concat()).collect()
}

/// A string with a terminating zero, and more up to a multiple of four bytes.
pub fn padded(text: &str) -> Vec<u8> {
    let mut bytes = text.as_bytes().to_vec();
    bytes.resize((text.len() + 1).next_multiple_of(4), 0);
    bytes
}

fn block_limits() -> Vec<u8> {
    // WRITE SAME needs a length.
    let mut out = vec![1, MAX_COMPARE_BLOCKS];
    out.put_u16(SECTORS_PER_BLOCK as u16);
    let longest = (MAX_TRANSFER as u64 / SECTOR) as u32;
    // The longest and the best transfer, and the longest prefetch.
    [longest, longest, 0].into_iter().for_each(|blocks| out.put_u32(blocks));
    [MAX_UNMAP_BLOCKS, MAX_UNMAP_RANGES as u32, SECTORS_PER_BLOCK, 1 << 31].into_iter().for_each(|it| out.put_u32(it));
    out.put_u64(MAX_WRITE_SAME_BLOCKS);
    out.resize(60, 0);
    out
}

pub fn capacity(cdb: &Cdb, size: u64) -> Vec<u8> {
    let (last, mut out) = (size / SECTOR - 1, Vec::new());
    if cdb.0[0] == 0x25 {
        [u32::try_from(last).unwrap_or(u32::MAX), SECTOR as u32].into_iter().for_each(|field| out.put_u32(field));
        return out;
    }
    out.put_u64(last);
    out.put_u32(SECTOR as u32);
    // Thin, and unmapped blocks read as zeros. Only the block limits tell of 4 KiB: with larger physical blocks,
    // libiscsi expects GET LBA STATUS to skip ahead to the next one, which the standard forbids.
    out.put_slice(&[0, 0, 0xc0]);
    out.resize(32, 0);
    out.truncate(cdb.number(10, 4) as usize);
    out
}

pub fn report_luns(cdb: &Cdb) -> Result<Vec<u8>, Failure> {
    let len = match cdb.0[2] {
        0 | 2 => 8,
        // There are no well-known units.
        1 => 0,
        _ => return Err(INVALID_FIELD),
    };
    let mut out = vec![0; 8 + usize::from(len)];
    out[3] = len;
    out.truncate(cdb.number(6, 4) as usize);
    Ok(out)
}
