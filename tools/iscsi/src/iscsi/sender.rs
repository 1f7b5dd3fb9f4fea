//! A connection's responses, and the sequence numbers that they carry.

use super::keys::Parameters;
use super::pdu::{self, FINAL, Header, NO_TAG, NOP_OUT, Pdu, REJECT, RESPONSE, SEQUENCE, TASK_TAG, TRANSFER_TAG};
use crate::limits::{MAX_UNSENT, WINDOW};
use anyhow::{Result, ensure};
use tokio::io::{AsyncWrite, AsyncWriteExt};

pub struct Sender {
    pub parameters: Parameters,
    pub unsent: Vec<u8>,
    next_status: u32,
    next_command: u32,
    /// Commands that the initiator may still send, from `next_command` on.
    room: u32,
    /// Numbers in the window whose commands were aborted before they arrived.
    skipped: Vec<u32>,
}

impl Sender {
    pub fn new(login: &Header) -> Sender {
        let (parameters, unsent, skipped) = Default::default();
        Sender {
            parameters,
            unsent,
            next_status: login.field(28),
            next_command: login.field(SEQUENCE),
            room: WINDOW,
            skipped,
        }
    }

    /// Whether to execute a request. One outside the window is ignored. One that is not immediate keeps its place in
    /// the window until [`Sender::release`].
    pub fn accept(&mut self, request: &Header) -> Result<bool> {
        let number = request.field(SEQUENCE);
        if request.is_immediate() || !self.is_expected(number) {
            return Ok(request.is_immediate());
        }
        ensure!(number == self.next_command, "a command is missing before number {number}");
        self.room -= 1;
        self.advance();
        Ok(true)
    }

    fn is_expected(&self, number: u32) -> bool {
        number.wrapping_sub(self.next_command) < self.room && !self.skipped.contains(&number)
    }

    fn advance(&mut self) {
        self.next_command = self.next_command.wrapping_add(1);
        if let Some(at) = self.skipped.iter().position(|number| *number == self.next_command) {
            self.skipped.swap_remove(at);
            self.advance();
        }
    }

    pub fn release(&mut self, request: &Header) {
        self.room += u32::from(!request.is_immediate());
    }

    /// The numbers of the commands that an immediate request has overtaken.
    pub fn overtaken_by(&self, request: &Header) -> Vec<u32> {
        let count = Some(request.field(SEQUENCE).wrapping_sub(self.next_command)).filter(|count| *count <= self.room);
        (0..count.unwrap_or(0)).map(|ahead| self.next_command.wrapping_add(ahead)).collect()
    }

    /// The command with this number is never executed.
    pub fn skip(&mut self, number: u32) {
        if number == self.next_command {
            self.advance();
        } else if self.is_expected(number) {
            self.skipped.push(number);
        }
    }

    /// Sends a PDU that ends its task.
    pub fn respond(&mut self, header: Header, data: &[u8]) {
        self.send(header, data);
        self.next_status = self.next_status.wrapping_add(1);
    }

    pub fn send(&mut self, header: Header, data: &[u8]) {
        let last = self.next_command.wrapping_add(self.room).wrapping_sub(1);
        let header = header.with(SEQUENCE, self.next_status).with(28, self.next_command).with(32, last);
        pdu::write(&mut self.unsent, self.parameters.digests, header, data);
    }

    pub fn reject_unsupported(&mut self, request: &Header) {
        const NOT_SUPPORTED: u8 = 0x05;
        let header = Header::reply(REJECT, FINAL, request).with(TASK_TAG, NO_TAG).with_bytes(2, &[NOT_SUPPORTED]);
        self.respond(header, &request.0);
    }

    pub fn answer_ping(&mut self, Pdu { header, data }: &Pdu) {
        if header.field(TASK_TAG) != NO_TAG {
            let pong = Header::reply(NOP_OUT + RESPONSE, FINAL, header).with(TRANSFER_TAG, NO_TAG);
            self.respond(
                pong.with_bytes(8, &header.bytes::<8>(8)),
                &data[..data.len().min(self.parameters.max_segment)],
            );
        }
    }

    pub fn is_full(&self) -> bool {
        self.unsent.len() >= MAX_UNSENT
    }

    pub async fn flush(&mut self, output: &mut (impl AsyncWrite + Unpin)) -> std::io::Result<()> {
        output.write_all(&std::mem::take(&mut self.unsent)).await
    }
}
