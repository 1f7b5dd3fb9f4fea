//! The framing of iSCSI (RFC 7143): a header of 48 bytes, data, and optional digests of both.

use anyhow::{Result, ensure};
use levee_export::buffers;
use tokio::io::{AsyncRead, AsyncReadExt};

pub const NOP_OUT: u8 = 0x00;
pub const COMMAND: u8 = 0x01;
pub const MANAGEMENT: u8 = 0x02;
pub const LOGIN: u8 = 0x03;
pub const TEXT: u8 = 0x04;
pub const DATA_OUT: u8 = 0x05;
pub const LOGOUT: u8 = 0x06;
/// Added to the opcode of a request, it gives that of the response.
pub const RESPONSE: u8 = 0x20;
pub const DATA_IN: u8 = 0x25;
pub const READY_TO_TRANSFER: u8 = 0x31;
pub const REJECT: u8 = 0x3f;

pub const FINAL: u8 = 0x80;
pub const CONTINUES: u8 = 0x40;
pub const NO_TAG: u32 = u32::MAX;

/// Offsets of the fields that several kinds of PDU have.
pub const TASK_TAG: usize = 16;
pub const TRANSFER_TAG: usize = 20;
pub const SEQUENCE: usize = 24;
pub const DATA_SEQUENCE: usize = 36;
pub const BUFFER_OFFSET: usize = 40;

#[derive(Clone, Copy, Debug)]
pub struct Header(pub [u8; 48]);

impl Header {
    /// The beginning of a PDU that belongs to the task of `request`.
    pub fn reply(opcode: u8, flags: u8, request: &Header) -> Header {
        let mut header = Header([0; 48]);
        (header.0[0], header.0[1]) = (opcode, flags);
        header.with(TASK_TAG, request.field(TASK_TAG))
    }

    pub fn opcode(&self) -> u8 {
        self.0[0] & 0x3f
    }

    pub fn is_immediate(&self) -> bool {
        self.0[0] & 0x40 != 0
    }

    pub fn flags(&self) -> u8 {
        self.0[1]
    }

    pub fn bytes<const N: usize>(&self, at: usize) -> [u8; N] {
        std::array::from_fn(|index| self.0[at + index])
    }

    pub fn field(&self, at: usize) -> u32 {
        u32::from_be_bytes(self.bytes(at))
    }

    pub fn lun(&self) -> u64 {
        u64::from_be_bytes(self.bytes(8))
    }

    pub fn with(self, at: usize, value: u32) -> Header {
        self.with_bytes(at, &value.to_be_bytes())
    }

    pub fn with_bytes(mut self, at: usize, bytes: &[u8]) -> Header {
        self.0[at..at + bytes.len()].copy_from_slice(bytes);
        self
    }
}

#[derive(Debug)]
pub struct Pdu {
    pub header: Header,
    pub data: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digests {
    pub header: bool,
    pub data: bool,
}

/// Reads a PDU with at most `max_data` bytes. After an error, the connection cannot be used any more.
pub async fn read(input: &mut (impl AsyncRead + Unpin), digests: Digests, max_data: usize) -> Result<Pdu> {
    let mut header = Header([0; 48]);
    input.read_exact(&mut header.0).await?;
    // Additional headers belong to commands that this target does not have.
    let additional = read_segment(input, 4 * usize::from(header.0[4])).await?;
    if digests.header {
        let digest = crc32c::crc32c_append(crc32c::crc32c(&header.0), &additional);
        ensure!(input.read_u32_le().await? == digest, "a header does not match its digest");
    }
    let len = header.field(4) as usize & 0xff_ffff;
    ensure!(len <= max_data, "a request has {len} bytes, more than {max_data}");
    let mut data = read_segment(input, len.next_multiple_of(4)).await?;
    if digests.data && len > 0 {
        ensure!(input.read_u32_le().await? == crc32c::crc32c(&data), "data does not match its digest");
    }
    data.truncate(len);
    Ok(Pdu { header, data })
}

async fn read_segment(input: &mut (impl AsyncRead + Unpin), len: usize) -> std::io::Result<Vec<u8>> {
    let mut segment = buffers::zeroed(len);
    input.read_exact(&mut segment).await?;
    Ok(segment)
}

pub fn write(out: &mut Vec<u8>, digests: Digests, header: Header, data: &[u8]) {
    let header = header.with(4, data.len() as u32);
    out.extend_from_slice(&header.0);
    if digests.header {
        out.extend_from_slice(&crc32c::crc32c(&header.0).to_le_bytes());
    }
    let start = out.len();
    out.extend_from_slice(data);
    out.resize(start + data.len().next_multiple_of(4), 0);
    if digests.data && !data.is_empty() {
        let digest = crc32c::crc32c(&out[start..]);
        out.extend_from_slice(&digest.to_le_bytes());
    }
}
