//! How commands fail.

use crate::unit::Denial;
use crate::unit::reservations::{Attention, Refusal};

const MEDIUM_ERROR: u8 = 3;
const ILLEGAL_REQUEST: u8 = 5;
const UNIT_ATTENTION: u8 = 6;
const DATA_PROTECT: u8 = 7;
const ABORTED_COMMAND: u8 = 0xb;
const MISCOMPARE: u8 = 0xe;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sense {
    key: u8,
    /// The additional sense code and its qualifier.
    code: u16,
    information: Option<u32>,
    /// The byte of the command that is invalid.
    field: Option<u8>,
}

const fn illegal(code: u16) -> Failure {
    Failure::Check(Sense { key: ILLEGAL_REQUEST, code, information: None, field: None })
}

pub const PARTIAL_BLOCK: Failure = illegal(0x0e03);
pub const PARAMETER_LIST_LENGTH: Failure = illegal(0x1a00);
pub const INVALID_OPCODE: Failure = illegal(0x2000);
pub const OUT_OF_RANGE: Failure = illegal(0x2100);
pub const INVALID_FIELD: Failure = illegal(0x2400);
pub const NO_SUCH_UNIT: Failure = illegal(0x2500);
pub const INVALID_PARAMETER: Failure = illegal(0x2600);
pub const SAVING_UNSUPPORTED: Failure = illegal(0x3900);
pub const READ_ERROR: Failure =
    Failure::Check(Sense { key: MEDIUM_ERROR, code: 0x1100, information: None, field: None });
const SPACE_ALLOCATION_FAILED: Failure =
    Failure::Check(Sense { key: DATA_PROTECT, code: 0x2707, information: None, field: None });

/// QEMU repeats a command after a unit attention, but fails it after the status TASK ABORTED.
const CLEARED_BY_ANOTHER_INITIATOR: Failure =
    Failure::Check(Sense { key: UNIT_ATTENTION, code: 0x2f00, information: None, field: None });

pub const DATA_LOST_IN_TRANSIT: Failure =
    Failure::Check(Sense { key: ABORTED_COMMAND, code: 0x4705, information: None, field: None });

pub const fn invalid_field_at(byte: u8) -> Failure {
    Failure::Check(Sense { key: ILLEGAL_REQUEST, code: 0x2400, information: None, field: Some(byte) })
}

impl Sense {
    /// `offset`: of the first byte that differs.
    pub fn miscompare(offset: usize) -> Sense {
        Sense { key: MISCOMPARE, code: 0x1d00, information: Some(offset as u32), field: None }
    }

    pub fn of(attention: Attention) -> Sense {
        let code = match attention {
            Attention::NewSession => 0x2900,
            Attention::Reset => 0x2903,
            Attention::ReservationsPreempted => 0x2a03,
            Attention::ReservationsReleased => 0x2a04,
            Attention::RegistrationsPreempted => 0x2a05,
            Attention::CapacityChanged => 0x2a09,
        };
        Sense { key: UNIT_ATTENTION, code, information: None, field: None }
    }

    pub fn fixed_format(self) -> [u8; 18] {
        let mut bytes = [0; 18];
        (bytes[0], bytes[2], bytes[7]) = (if self.information.is_some() { 0xf0 } else { 0x70 }, self.key, 10);
        bytes[3..7].copy_from_slice(&self.information.unwrap_or(0).to_be_bytes());
        bytes[12..14].copy_from_slice(&self.code.to_be_bytes());
        if let Some(field) = self.field {
            (bytes[15], bytes[17]) = (0xc0, field);
        }
        bytes
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    Check(Sense),
    Busy,
    Conflict,
    QueueFull,
    /// It gets no status: the connection is closed, and the initiator sends the command to the next target.
    Lost,
}

impl Failure {
    pub fn status(self) -> Option<u8> {
        match self {
            Failure::Check(_) => Some(0x02),
            Failure::Busy => Some(0x08),
            Failure::Conflict => Some(0x18),
            Failure::QueueFull => Some(0x28),
            Failure::Lost => None,
        }
    }
}

impl From<Denial> for Failure {
    fn from(denial: Denial) -> Failure {
        match denial {
            Denial::Aborted => CLEARED_BY_ANOTHER_INITIATOR,
            Denial::Attention(attention) => Failure::Check(Sense::of(attention)),
            Denial::Refused(Refusal::Conflict) => Failure::Conflict,
            Denial::Refused(Refusal::WrongRelease) => illegal(0x2604),
            Denial::Refused(Refusal::InvalidKey) => INVALID_PARAMETER,
            Denial::Refused(Refusal::InvalidType) => INVALID_FIELD,
            Denial::Refused(Refusal::TableFull) => illegal(0x5504),
            Denial::Busy => Failure::Busy,
            // A write fails only if it has to read the rest of a block.
            Denial::Failed => READ_ERROR,
            Denial::NoSpace => SPACE_ALLOCATION_FAILED,
            Denial::Lost => Failure::Lost,
        }
    }
}
