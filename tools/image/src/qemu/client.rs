//! An NBD client for our own `qemu-nbd`: one request at a time, each with a reply of a single chunk.

use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::unix::net::UnixStream;

use super::nbd::*;
use crate::limits::{MAX_NBD_REQUEST, NBD_STATUS_SPAN};

const OPT_STRUCTURED_REPLY: u32 = 8;
const OPT_SET_META_CONTEXT: u32 = 10;
const REP_ACK: u64 = 1;
const REP_META_CONTEXT: u64 = 4;
const CMD_BLOCK_STATUS: u16 = 7;
const FLAG_DONT_FRAGMENT: u16 = 1 << 2;
const FLAG_ONE_EXTENT: u16 = 1 << 3;
const STRUCTURED_MAGIC: u64 = 0x668e_33ef;
const LAST_CHUNK: u64 = 1;
const CHUNK_DATA: u64 = 1;
const CHUNK_STATUS: u64 = 5;
const CHUNK_ERROR: u64 = 1 << 15;
const STATE_ZERO: u64 = 2;

pub struct Client {
    socket: UnixStream,
    pub size: u64,
    /// The extent that was last reported as data.
    data: Range<u64>,
}

impl Client {
    pub fn negotiate(mut socket: UnixStream) -> io::Result<Client> {
        let mut greeting = [0; GREETING.len()];
        socket.read_exact(&mut greeting)?;
        if greeting != *GREETING {
            return Err(violation("unknown greeting"));
        }
        socket.write_all(&CLIENT_FLAGS.to_be_bytes())?;
        let mut client = Client { socket, size: 0, data: 0..0 };
        client.request_option(OPT_STRUCTURED_REPLY, b"")?;
        client.expect_reply(REP_ACK)?;
        // The default export, and one query.
        client.request_option(OPT_SET_META_CONTEXT, b"\0\0\0\0\0\0\0\x01\0\0\0\x0fbase:allocation")?;
        client.expect_reply(REP_META_CONTEXT)?;
        client.expect_reply(REP_ACK)?;
        client.request_option(OPT_EXPORT_NAME, b"")?;
        client.size = number::<8>(&mut client.socket)?;
        let _flags = number::<2>(&mut client.socket)?;
        Ok(client)
    }

    fn request_option(&mut self, option: u32, data: &[u8]) -> io::Result<()> {
        let len = data.len() as u32;
        self.socket.write_all(&[&b"IHAVEOPT"[..], &option.to_be_bytes(), &len.to_be_bytes(), data].concat())
    }

    fn expect_reply(&mut self, kind: u64) -> io::Result<()> {
        // Its magic number, and the option.
        self.socket.read_exact(&mut [0; 12])?;
        let found = number::<4>(&mut self.socket)?;
        message(&mut self.socket)?;
        if found == kind { Ok(()) } else { Err(violation("an option was refused")) }
    }

    /// Sends a request, and reads its reply up to the length of the payload.
    fn request(&mut self, (command, flags): (u16, u16), offset: u64, len: u32, chunk: u64) -> io::Result<()> {
        let head = [&REQUEST_MAGIC.to_be_bytes()[..], &flags.to_be_bytes(), &command.to_be_bytes(), &[0; 8]].concat();
        let socket = &mut self.socket;
        socket.write_all(&[&head[..], &offset.to_be_bytes(), &len.to_be_bytes()].concat())?;
        let (magic, flags, kind) = (number::<4>(socket)?, number::<2>(socket)?, number::<2>(socket)?);
        let _cookie = number::<8>(socket)?;
        if magic != STRUCTURED_MAGIC || flags & LAST_CHUNK == 0 || (kind != chunk && kind & CHUNK_ERROR == 0) {
            return Err(violation("unexpected reply"));
        }
        if kind != chunk {
            message(socket)?;
            return Err(io::Error::other(format!("QEMU cannot read the disk at byte {offset}")));
        }
        Ok(())
    }

    pub fn read(&mut self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        for (offset, into) in (offset..).step_by(MAX_NBD_REQUEST).zip(into.chunks_mut(MAX_NBD_REQUEST)) {
            self.request((CMD_READ, FLAG_DONT_FRAGMENT), offset, into.len() as u32, CHUNK_DATA)?;
            if (number::<4>(&mut self.socket)?, number::<8>(&mut self.socket)?) != (8 + into.len() as u64, offset) {
                return Err(violation("the reply has other data than was requested"));
            }
            self.socket.read_exact(into)?;
        }
        Ok(())
    }

    pub fn next_data(&mut self, mut from: u64) -> io::Result<Option<u64>> {
        while from < self.size && !self.data.contains(&from) {
            let span = (self.size - from).min(NBD_STATUS_SPAN) as u32;
            self.request((CMD_BLOCK_STATUS, FLAG_ONE_EXTENT), from, span, CHUNK_STATUS)?;
            let payload = message(&mut self.socket)?;
            // It begins with the id of the context.
            let mut extent = payload.get(4..).unwrap_or_default();
            match (number::<4>(&mut extent)?, number::<4>(&mut extent)?) {
                (0, _) => return Err(violation("an extent is empty")),
                (len, state) if state & STATE_ZERO == 0 => self.data = from..from + len,
                (len, _) => from += len,
            }
        }
        Ok((from < self.size).then_some(from))
    }
}
