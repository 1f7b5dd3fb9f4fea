//! The data and the status of one SCSI command.

use super::pdu::{
    BUFFER_OFFSET, COMMAND, DATA_IN, DATA_SEQUENCE, FINAL, Header, NO_TAG, Pdu, READY_TO_TRANSFER, RESPONSE,
    TRANSFER_TAG,
};
use super::sender::Sender;
use crate::limits::MAX_TRANSFER;
use crate::scsi::{Cdb, Failure};
use anyhow::{Result, ensure};

const READS: u8 = 0x40;
const WRITES: u8 = 0x20;
const ATTRIBUTE: u8 = 0x07;
const ORDERED: u8 = 2;
const HEAD_OF_QUEUE: u8 = 3;
const OVERFLOW: u8 = 0x04;
const UNDERFLOW: u8 = 0x02;
const HAS_STATUS: u8 = 0x01;
const RESIDUAL: usize = 44;

/// The header of a SCSI command.
#[derive(Clone, Copy)]
pub struct Command(pub Header);

impl Command {
    pub fn cdb(&self) -> Cdb {
        Cdb(self.0.bytes(32))
    }

    /// Whether later commands may have to wait for it, or it for earlier ones.
    pub fn restricts_order(&self) -> bool {
        self.0.flags() & ATTRIBUTE == ORDERED || self.cdb().is_long_read()
    }

    /// Whether it starts only when an earlier command of its session has ended. Long reads take turns to bound memory.
    pub fn waits_for(&self, earlier: &Command) -> bool {
        let (own, other) = (self.0.flags() & ATTRIBUTE, earlier.0.flags() & ATTRIBUTE);
        let is_ordered = own == ORDERED || other == ORDERED && own != HEAD_OF_QUEUE;
        is_ordered || self.cdb().is_long_read() && earlier.cdb().is_long_read()
    }

    fn expected(&self, direction: u8) -> u64 {
        if self.0.flags() & direction == 0 { 0 } else { self.0.field(20).into() }
    }

    /// Bytes that the initiator is ready to send.
    pub fn offered(&self) -> u64 {
        self.expected(WRITES)
    }

    /// The flag and the count for the difference between what the command moves and what the initiator expects.
    fn residual(&self, read: usize) -> (u8, u32) {
        let (wanted, expected) = match self.cdb().data_out_len() {
            0 if self.offered() == 0 => {
                (read as u64, if read == 0 { self.0.field(20).into() } else { self.expected(READS) })
            }
            wanted => (wanted, self.offered()),
        };
        let flag = if wanted > expected { OVERFLOW } else { UNDERFLOW * u8::from(wanted < expected) };
        (flag, u32::try_from(wanted.abs_diff(expected)).unwrap_or(u32::MAX))
    }

    pub fn succeed(&self, sender: &mut Sender, data: &[u8]) {
        let (flag, residual) = self.residual(data.len());
        let data = &data[..data.len().min(self.expected(READS) as usize)];
        if data.is_empty() {
            return sender
                .respond(Header::reply(COMMAND + RESPONSE, FINAL | flag, &self.0).with(RESIDUAL, residual), &[]);
        }
        let (max_burst, max_segment) = (sender.parameters.max_burst, sender.parameters.max_segment);
        let mut offset = 0;
        for (number, segment) in data.chunks(max_burst).flat_map(|burst| burst.chunks(max_segment)).enumerate() {
            let mut header = Header::reply(DATA_IN, 0, &self.0).with(TRANSFER_TAG, NO_TAG);
            header = header.with(DATA_SEQUENCE, number as u32).with(BUFFER_OFFSET, offset as u32);
            offset += segment.len();
            if offset == data.len() {
                sender.respond(header.with_bytes(1, &[FINAL | HAS_STATUS | flag]).with(RESIDUAL, residual), segment);
            } else {
                sender.send(header.with_bytes(1, &[FINAL * u8::from(offset.is_multiple_of(max_burst))]), segment);
            }
        }
    }

    pub fn fail(&self, sender: &mut Sender, status: u8, failure: Failure) {
        let (flag, residual) = self.residual(0);
        let header = Header::reply(COMMAND + RESPONSE, FINAL | flag, &self.0).with(RESIDUAL, residual);
        let sense = match failure {
            Failure::Check(sense) => [&[0, 18][..], &sense.fixed_format()].concat(),
            _ => Vec::new(),
        };
        sender.respond(header.with_bytes(3, &[status]), &sense);
    }
}

/// Collects the data of a command. It takes no lock meanwhile, so a slow initiator delays only itself.
pub struct Collector {
    pub data: Vec<u8>,
    wanted: usize,
    /// Where the data ends that was last asked for.
    requested: usize,
    bursts: u32,
    next_pdu: u32,
    /// A PDU had the wrong number. The command fails once all its data has arrived.
    pub is_damaged: bool,
}

impl Collector {
    pub fn new(command: &Command, mut immediate: Vec<u8>) -> Collector {
        // A command that is too long is refused without its data.
        let wanted = Some(command.cdb().data_out_len()).filter(|len| *len <= MAX_TRANSFER as u64).unwrap_or(0);
        let wanted = wanted.min(command.offered()) as usize;
        immediate.truncate(wanted);
        Collector { requested: immediate.len(), data: immediate, wanted, bursts: 0, next_pdu: 0, is_damaged: false }
    }

    pub fn is_complete(&self) -> bool {
        self.data.len() == self.wanted
    }

    /// Asks for the next burst, if the last one has arrived.
    pub fn request_more(&mut self, command: &Command, sender: &mut Sender) {
        if self.data.len() < self.requested {
            return;
        }
        let len = (self.wanted - self.requested).min(sender.parameters.max_burst);
        let header = Header::reply(READY_TO_TRANSFER, FINAL, &command.0).with_bytes(8, &command.0.bytes::<8>(8));
        let header = header.with(TRANSFER_TAG, self.bursts).with(DATA_SEQUENCE, self.bursts);
        sender.send(header.with(BUFFER_OFFSET, self.requested as u32).with(RESIDUAL, len as u32), &[]);
        (self.requested, self.bursts, self.next_pdu) = (self.requested + len, self.bursts + 1, 0);
    }

    pub fn add(&mut self, Pdu { header, data }: &Pdu) -> Result<()> {
        let place = (header.field(TRANSFER_TAG), header.field(BUFFER_OFFSET) as usize);
        ensure!(place == (self.bursts - 1, self.data.len()), "data of a write is out of order");
        self.is_damaged |= header.field(DATA_SEQUENCE) != self.next_pdu;
        ensure!(self.data.len() + data.len() <= self.requested, "a write has more data than was asked for");
        self.data.extend_from_slice(data);
        self.next_pdu = self.next_pdu.wrapping_add(1);
        Ok(())
    }
}
