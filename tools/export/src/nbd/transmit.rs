//! The transmission phase: requests go to the disk as they arrive, and replies leave as they are ready.
//!
//! A request is charged to its connection's budget before memory is taken for it, until its reply is sent. So a client
//! that does not read its replies stalls only itself.

use super::handshake::Stream;
use super::order::{Connection, Watched};
use super::outbox::{Outbox, Reply};
use super::resize::Resizer;
use super::status::Status;
use crate::buffers;
use crate::disk::Disk;
use crate::job::{Command, Kind, Outcome};
use crate::limits::{MAX_EXTENTS, MAX_PAYLOAD, MIN_CHARGE, STREAM_BUFFER};
use anyhow::{Result, ensure};
use bytes::{Buf, BufMut};
use nix::errno::Errno;
use std::rc::Rc;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

pub const REQUEST_MAGIC: u32 = 0x2560_9513;
pub const SIMPLE_MAGIC: u32 = 0x6744_6698;
const CHUNK_MAGIC: u32 = 0x668e_33ef;
const REQUEST_LEN: usize = 28;

pub const CMD_READ: u16 = 0;
pub const CMD_WRITE: u16 = 1;
const CMD_DISCONNECT: u16 = 2;
pub const CMD_FLUSH: u16 = 3;
pub const CMD_TRIM: u16 = 4;
pub const CMD_WRITE_ZEROES: u16 = 6;
const CMD_BLOCK_STATUS: u16 = 7;
const CMD_RESIZE: u16 = 8;

const FUA: u16 = 1;
pub const NO_HOLE: u16 = 1 << 1;
const DONT_FRAGMENT: u16 = 1 << 2;
const ONE_EXTENT: u16 = 1 << 3;

const CHUNK_DATA: u16 = 1;
const CHUNK_STATUS: u16 = 5;
const CHUNK_ERROR: u16 = (1 << 15) + 1;

const HAS_FLAGS: u16 = 1;
pub const READ_ONLY: u16 = 1 << 1;
const CAN_FLUSH: u16 = 1 << 2;
const CAN_FUA: u16 = 1 << 3;
const CAN_TRIM: u16 = 1 << 5;
const CAN_ZERO: u16 = 1 << 6;
const CAN_DONT_FRAGMENT: u16 = 1 << 7;
const CAN_MULTI_CONN: u16 = 1 << 8;
pub const CAN_RESIZE: u16 = 1 << 9;

/// What a connection may use beyond the basic protocol.
#[derive(Default)]
pub struct Extensions {
    pub structured: bool,
    pub status: Option<Status>,
    pub resizer: Option<Resizer>,
}

/// Linux takes the offer of flushes for a write-back cache. Other clients may fail without it.
pub fn kernel_flags(read_only: bool) -> u16 {
    export_flags(read_only, false) & !(CAN_FLUSH | CAN_FUA)
}

pub fn export_flags(read_only: bool, structured: bool) -> u16 {
    let writing = if read_only { READ_ONLY } else { CAN_FLUSH | CAN_FUA | CAN_TRIM | CAN_ZERO };
    HAS_FLAGS | CAN_MULTI_CONN | writing | if structured { CAN_DONT_FRAGMENT } else { 0 }
}

#[derive(Clone, Copy)]
struct Request {
    flags: u16,
    command: u16,
    cookie: u64,
    offset: u64,
    len: u32,
}

impl Request {
    fn parse(mut bytes: &[u8]) -> Result<Request> {
        ensure!(bytes.get_u32() == REQUEST_MAGIC, "a request has a wrong magic number");
        let (flags, command) = (bytes.get_u16(), bytes.get_u16());
        Ok(Request { flags, command, cookie: bytes.get_u64(), offset: bytes.get_u64(), len: bytes.get_u32() })
    }

    fn charge(&self) -> u32 {
        if matches!(self.command, CMD_READ | CMD_WRITE) { self.len.clamp(MIN_CHARGE, MAX_PAYLOAD) } else { MIN_CHARGE }
    }

    /// `None` if the request is not valid.
    fn for_disk(&self, data: Vec<u8>) -> Option<Command> {
        let kind = match (self.command, self.flags & !FUA) {
            (CMD_READ, 0 | DONT_FRAGMENT) if self.len <= MAX_PAYLOAD => Kind::Read,
            (CMD_WRITE, 0) => return Some(Command::write(self.offset, data)),
            (CMD_FLUSH, 0) => return Some(Command::new(Kind::Flush, 0, 0)),
            (CMD_TRIM, 0) => Kind::Discard,
            (CMD_WRITE_ZEROES, 0) => Kind::Zero { unmap: true },
            (CMD_WRITE_ZEROES, NO_HOLE) => Kind::Fill,
            _ => return None,
        };
        Some(Command::new(kind, self.offset, self.len.into()))
    }

    fn put_chunk_header(&self, out: &mut impl BufMut, kind: u16, is_last: bool, len: usize) {
        out.put_u32(CHUNK_MAGIC);
        out.put_u16(is_last.into());
        out.put_u16(kind);
        out.put_u64(self.cookie);
        out.put_u32(len as u32);
    }

    fn reply(&self, outcome: Outcome, structured: bool) -> Reply {
        let data_len = outcome.as_ref().map(Vec::len).map_err(|errno| *errno);
        Reply::new(|out| self.put_reply_header(out, data_len, structured), outcome.unwrap_or_default(), self.charge())
    }

    /// Writes what precedes the outcome's data. The protocol's error numbers are those of Linux.
    fn put_reply_header(&self, out: &mut impl BufMut, data_len: Result<usize, Errno>, structured: bool) {
        match (data_len, self.command) {
            (Ok(_), CMD_BLOCK_STATUS) => {}
            (Ok(len), CMD_READ) if structured => {
                self.put_chunk_header(out, CHUNK_DATA, true, 8 + len);
                out.put_u64(self.offset);
            }
            (Err(errno), _) if structured => {
                self.put_chunk_header(out, CHUNK_ERROR, true, 6);
                out.put_u32(errno as u32);
                out.put_u16(0);
            }
            _ => {
                out.put_u32(SIMPLE_MAGIC);
                out.put_u32(data_len.err().map_or(0, |errno| errno as u32));
                out.put_u64(self.cookie);
            }
        }
    }

    /// The new size takes the place of the offset.
    async fn resize(&self, disk: &Disk, resizer: Option<&Resizer>) -> Outcome {
        if self.len != 0 || self.flags & !FUA != 0 {
            return Err(Errno::EINVAL);
        }
        resizer.ok_or(Errno::EPERM)?.resize(disk, self.offset).await.map(|()| Vec::new())
    }

    /// The whole reply, with its headers.
    async fn block_status(&self, disk: &Disk, status: &mut Status) -> Outcome {
        let end = self.offset.checked_add(self.len.into()).filter(|end| self.len > 0 && *end <= disk.size());
        let most = match self.flags & !FUA {
            0 => MAX_EXTENTS,
            ONE_EXTENT => 1,
            _ => return Err(Errno::EINVAL),
        };
        let payloads = status.describe(disk, self.offset..end.ok_or(Errno::EINVAL)?, most).await?;
        let mut reply = Vec::new();
        for (index, payload) in payloads.iter().enumerate() {
            self.put_chunk_header(&mut reply, CHUNK_STATUS, index + 1 == payloads.len(), payload.len());
            reply.put_slice(payload);
        }
        Ok(reply)
    }
}

/// Returns when the client has left and all its requests have ended, so that it counts for as long as it uses memory.
pub async fn transmit(stream: Box<dyn Stream>, connection: Rc<Connection>, extensions: Extensions) -> Result<()> {
    let structured = extensions.structured;
    let (input, output) = tokio::io::split(Watched { stream, connection: connection.clone() });
    let (sender, mut replies) = unbounded_channel();
    let budget = Semaphore::new(MAX_PAYLOAD as usize);
    let receiving = async {
        let input = BufReader::with_capacity(STREAM_BUFFER, input);
        let received = receive(input, &connection, extensions, &budget, sender).await;
        connection.end_input();
        received
    };
    let sending = async {
        let sent = send(output, structured, &budget, &mut replies).await;
        budget.close();
        while replies.recv().await.is_some() {}
        sent
    };
    let (received, sent) = tokio::join!(receiving, sending);
    sent.and(received)
}

async fn receive(
    mut input: impl AsyncBufRead + Unpin,
    connection: &Connection,
    Extensions { mut status, resizer, .. }: Extensions,
    budget: &Semaphore,
    replies: UnboundedSender<(Request, Outcome)>,
) -> Result<()> {
    let disk = &*connection.disk;
    loop {
        input.fill_buf().await?;
        connection.begin_request();
        let mut header = [0; REQUEST_LEN];
        input.read_exact(&mut header).await?;
        let request = Request::parse(&header)?;
        if request.command == CMD_DISCONNECT {
            return Ok(());
        }
        connection.wait_for_older(matches!(request.command, CMD_WRITE | CMD_TRIM | CMD_WRITE_ZEROES)).await;
        budget.acquire_many(request.charge()).await?.forget();
        let mut data = Vec::new();
        if request.command == CMD_WRITE {
            ensure!(request.len <= MAX_PAYLOAD, "a write has {} bytes, more than {MAX_PAYLOAD}", request.len);
            data = buffers::zeroed(request.len as usize);
            input.read_exact(&mut data).await?;
        }
        let (replies, payload) = (replies.clone(), data.len());
        let done = move |outcome| drop(replies.send((request, outcome)));
        match (request.command, request.for_disk(data), &mut status) {
            (CMD_BLOCK_STATUS, _, Some(status)) => done(request.block_status(disk, status).await),
            (CMD_RESIZE, ..) => done(request.resize(disk, resizer.as_ref()).await),
            (_, Some(command), _) => connection.submit(command, done)?,
            _ => done(Err(Errno::EINVAL)),
        }
        connection.end_request(payload);
    }
}

async fn send(
    mut output: impl AsyncWrite + Unpin,
    structured: bool,
    budget: &Semaphore,
    replies: &mut UnboundedReceiver<(Request, Outcome)>,
) -> Result<()> {
    let mut outbox = Outbox::default();
    while let Some((request, outcome)) = replies.recv().await {
        outbox.push(request.reply(outcome, structured));
        while !outbox.is_empty() {
            while let Ok((request, outcome)) = replies.try_recv() {
                outbox.push(request.reply(outcome, structured));
            }
            budget.add_permits(outbox.send(&mut output).await?);
        }
        if replies.is_empty() {
            output.flush().await?;
        }
    }
    Ok(output.shutdown().await?)
}
