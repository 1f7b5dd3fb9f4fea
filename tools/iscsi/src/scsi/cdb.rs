//! Command descriptor blocks: which commands there are, and their common fields.

use super::sense::{Failure, INVALID_FIELD, INVALID_OPCODE, invalid_field_at};
use crate::limits::MAX_TRANSFER;
use bytes::BufMut;
use levee_export::limits::SECTOR;

#[derive(Clone, Copy, Debug)]
pub struct Cdb(pub [u8; 16]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    TestUnitReady,
    RequestSense,
    Inquiry,
    ReportLuns,
    ReportOpcodes,
    ModeSense,
    ModeSelect,
    ReadCapacity,
    StartStop,
    PreventRemoval,
    Read,
    Write,
    Verify,
    Prefetch,
    SyncCache,
    WriteSame,
    Unmap,
    CompareAndWrite,
    LbaStatus,
    Reserve,
    Release,
    ReserveIn,
    ReserveOut,
}

struct Supported {
    operation: Operation,
    opcode: u8,
    /// Empty if the opcode has no service actions.
    actions: &'static [u8],
    /// The bits that are evaluated, from the second byte on.
    usage: &'static [u8],
}

const fn plain(operation: Operation, opcode: u8, usage: &'static [u8]) -> Supported {
    Supported { operation, opcode, actions: &[], usage }
}

const X: u8 = 0xff;
const BLOCKS_6: &[u8] = &[0x1f, X, X, X, 0];
const fn blocks_10(flags: u8) -> [u8; 9] {
    [flags, X, X, X, X, 0, X, X, 0]
}
const fn blocks_12(flags: u8) -> [u8; 11] {
    [flags, X, X, X, X, X, X, X, X, 0, 0]
}
const fn blocks_16(flags: u8) -> [u8; 15] {
    [flags, X, X, X, X, X, X, X, X, X, X, X, X, 0, 0]
}

const SUPPORTED: &[Supported] = {
    use Operation::*;
    &[
        plain(Read, 0x28, &blocks_10(0xf8)),
        plain(Write, 0x2a, &blocks_10(0xf8)),
        plain(Read, 0x88, &blocks_16(0xf8)),
        plain(Write, 0x8a, &blocks_16(0xf8)),
        plain(Read, 0xa8, &blocks_12(0xf8)),
        plain(Write, 0xaa, &blocks_12(0xf8)),
        plain(Read, 0x08, BLOCKS_6),
        plain(Write, 0x0a, BLOCKS_6),
        // WRITE AND VERIFY: replicas check the checksum of every write.
        plain(Write, 0x2e, &blocks_10(0xf2)),
        plain(Write, 0xae, &blocks_12(0xf2)),
        plain(Write, 0x8e, &blocks_16(0xf2)),
        plain(Verify, 0x2f, &blocks_10(0xf6)),
        plain(Verify, 0xaf, &blocks_12(0xf6)),
        plain(Verify, 0x8f, &blocks_16(0xf6)),
        plain(Prefetch, 0x34, &blocks_10(0)),
        plain(Prefetch, 0x90, &blocks_16(0)),
        plain(SyncCache, 0x35, &blocks_10(0)),
        plain(SyncCache, 0x91, &blocks_16(0)),
        plain(WriteSame, 0x41, &blocks_10(0xf8)),
        plain(WriteSame, 0x93, &blocks_16(0xf9)),
        plain(Unmap, 0x42, &[1, 0, 0, 0, 0, 0, X, X, 0]),
        plain(CompareAndWrite, 0x89, &[0xf8, X, X, X, X, X, X, X, X, 0, 0, 0, X, 0, 0]),
        plain(TestUnitReady, 0x00, &[0; 5]),
        plain(RequestSense, 0x03, &[1, 0, 0, X, 0]),
        plain(Inquiry, 0x12, &[1, X, X, X, 0]),
        plain(ModeSense, 0x1a, &[8, X, X, X, 0]),
        plain(ModeSense, 0x5a, &[8, X, X, 0, 0, 0, X, X, 0]),
        plain(ModeSelect, 0x15, &[0x11, 0, 0, X, 0]),
        plain(ModeSelect, 0x55, &[0x11, 0, 0, 0, 0, 0, X, X, 0]),
        plain(StartStop, 0x1b, &[0; 5]),
        plain(PreventRemoval, 0x1e, &[0; 5]),
        plain(Reserve, 0x16, &[0; 5]),
        plain(Release, 0x17, &[0; 5]),
        plain(ReadCapacity, 0x25, &[0; 9]),
        plain(ReportLuns, 0xa0, &[0, X, 0, 0, 0, X, X, X, X, 0, 0]),
        Supported { actions: &[0x10], ..plain(ReadCapacity, 0x9e, &[0, 0, 0, 0, 0, 0, 0, 0, 0, X, X, X, X, 0, 0]) },
        Supported { actions: &[0x12], ..plain(LbaStatus, 0x9e, &blocks_16(0)) },
        Supported { actions: &[0x0c], ..plain(ReportOpcodes, 0xa3, &[0, 0x87, X, X, X, X, X, X, X, 0, 0]) },
        Supported { actions: &[0, 1, 2, 3], ..plain(ReserveIn, 0x5e, &[0, 0, 0, 0, 0, 0, X, X, 0]) },
        Supported { actions: &[0, 1, 2, 3, 4, 5, 6], ..plain(ReserveOut, 0x5f, &[0, X, 0, 0, X, X, X, X, 0]) },
    ]
};

impl Cdb {
    pub fn operation(&self) -> Result<Operation, Failure> {
        let mut known = SUPPORTED.iter().filter(|one| one.opcode == self.0[0]).peekable();
        known.peek().ok_or(INVALID_OPCODE)?;
        let found = known.find(|one| one.actions.is_empty() || one.actions.contains(&self.action()));
        found.map(|one| one.operation).ok_or(INVALID_FIELD)
    }

    pub fn action(&self) -> u8 {
        self.0[1] & 0x1f
    }

    /// A big-endian field of `len` bytes.
    pub fn number(&self, at: usize, len: usize) -> u64 {
        self.0[at..at + len].iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
    }

    pub fn is_short(&self) -> bool {
        self.0[0] < 0x20
    }

    /// The bits of the second byte, which belong to the address in a short block.
    pub fn flags(&self) -> u8 {
        if self.is_short() { 0 } else { self.0[1] }
    }

    /// The first block and the number of blocks.
    pub fn blocks(&self) -> (u64, u64) {
        match self.0[0] {
            ..0x20 => (self.number(1, 3) & 0x1f_ffff, if self.0[4] == 0 { 256 } else { self.0[4].into() }),
            0x20..0x60 => (self.number(2, 4), self.number(7, 2)),
            0x89 => (self.number(2, 8), self.0[13].into()),
            0xa0..0xc0 => (self.number(2, 4), self.number(6, 4)),
            _ => (self.number(2, 8), self.number(10, 4)),
        }
    }

    /// Whether it reads more than the block limits allow.
    pub fn is_long_read(&self) -> bool {
        self.blocks().1 * SECTOR > MAX_TRANSFER as u64 && self.operation() == Ok(Operation::Read)
    }

    /// Bytes that the command takes from the initiator.
    pub fn data_out_len(&self) -> u64 {
        let all_blocks = || self.blocks().1 * SECTOR;
        match self.operation() {
            Ok(Operation::Write) => all_blocks(),
            Ok(Operation::Verify) => [0, all_blocks(), 0, SECTOR][usize::from(self.0[1] >> 1 & 3)],
            Ok(Operation::WriteSame) if self.0[0] == 0x93 && self.0[1] & 1 != 0 => 0,
            Ok(Operation::WriteSame) => SECTOR,
            Ok(Operation::CompareAndWrite) => 2 * all_blocks(),
            Ok(Operation::ModeSelect) if self.is_short() => self.number(4, 1),
            Ok(Operation::Unmap | Operation::ModeSelect) => self.number(7, 2),
            Ok(Operation::ReserveOut) => self.number(5, 4),
            _ => 0,
        }
    }
}

/// REPORT SUPPORTED OPERATION CODES.
pub fn report_opcodes(cdb: &Cdb) -> Result<Vec<u8>, Failure> {
    let has_timeouts = cdb.0[2] & 0x80 != 0;
    let timeouts: &[u8] = if has_timeouts { &[0, 10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0] } else { &[] };
    let mut out = match cdb.0[2] & 7 {
        0 => list_opcodes(timeouts),
        option @ 1..=3 => describe_opcode(cdb, option, timeouts)?,
        _ => return Err(invalid_field_at(2)),
    };
    out.truncate(cdb.number(6, 4) as usize);
    Ok(out)
}

fn list_opcodes(timeouts: &[u8]) -> Vec<u8> {
    let mut list = Vec::new();
    for one in SUPPORTED {
        for action in if one.actions.is_empty() { &[0] } else { one.actions } {
            let flags = u8::from(!timeouts.is_empty()) << 1 | u8::from(!one.actions.is_empty());
            list.put_slice(&[one.opcode, 0, 0, *action, 0, flags, 0, one.usage.len() as u8 + 1]);
            list.put_slice(timeouts);
        }
    }
    [&(list.len() as u32).to_be_bytes()[..], &list].concat()
}

/// Option 1 names a command without a service action, option 2 one with it, and option 3 either.
fn describe_opcode(cdb: &Cdb, option: u8, timeouts: &[u8]) -> Result<Vec<u8>, Failure> {
    const UNSUPPORTED: u8 = 1;
    const SUPPORTED_AS_STANDARD: u8 = 3;
    let (opcode, action) = (cdb.0[3], u8::try_from(cdb.number(4, 2)).unwrap_or(X));
    let known = || SUPPORTED.iter().filter(|one| one.opcode == opcode);
    if known().any(|one| option == if one.actions.is_empty() { 2 } else { 1 }) {
        // Without the position, this would look like an unknown service action.
        return Err(invalid_field_at(2));
    }
    let Some(one) = known().find(|one| one.actions.is_empty() || one.actions.contains(&action)) else {
        return Ok(vec![0, UNSUPPORTED, 0, 0]);
    };
    let support = u8::from(!timeouts.is_empty()) << 7 | SUPPORTED_AS_STANDARD;
    let mut out = [&[0, support, 0, one.usage.len() as u8 + 1, opcode], one.usage, timeouts].concat();
    out[5] |= if one.actions.is_empty() { 0 } else { action };
    Ok(out)
}
