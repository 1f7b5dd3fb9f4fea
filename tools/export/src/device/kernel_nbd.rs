//! The kernel's NBD client, which is given one end of a socket pair over generic netlink (`linux/nbd-netlink.h`).
//!
//! Unlike the older ioctls, netlink finds a free device without a race, and does not need the device to be kept open.

use crate::disk::Disk;
use crate::limits::{MAX_NETLINK_MESSAGE, NBD_RECONNECT_TIME, NBD_RESEND_TIME, NBD_WAKE_TIME, RECOVERY_RETRY, SECTOR};
use crate::nbd::order::Connections;
use crate::nbd::transmit::{Extensions, kernel_flags, transmit};
use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut};
use nix::libc;
use socket2::{SockRef, Socket, Type};
use std::io::{self, Read};
use std::mem::MaybeUninit;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::time::Instant;

const CMD_CONNECT: u8 = 1;
const CMD_DISCONNECT: u8 = 2;
const CMD_RECONFIGURE: u8 = 3;
const INDEX: u16 = 1;
const SIZE: u16 = 2;
const BLOCK_SIZE: u16 = 3;
const TIMEOUT: u16 = 4;
const SERVER_FLAGS: u16 = 5;
const SOCKETS: u16 = 7 | libc::NLA_F_NESTED as u16;
const DEAD_CONN_TIMEOUT: u16 = 8;
const BACKEND: u16 = 10;
const SOCKET_ITEM: u16 = 1 | libc::NLA_F_NESTED as u16;
const SOCKET_FD: u16 = 1;
/// Bytes of `nlmsghdr` and `genlmsghdr`. In an acknowledgement, an error number takes the place of the latter.
const HEADERS: usize = 20;

pub fn probe() -> Result<()> {
    family().map(drop)
}

pub fn create(disk: &Disk, owner: u32) -> Result<u32> {
    let (ours, theirs) = UnixStream::pair()?;
    serve(ours, disk)?;
    let attributes = [
        attribute(SIZE, &disk.size().to_ne_bytes()),
        attribute(BLOCK_SIZE, &SECTOR.to_ne_bytes()),
        // Requests must wait for a storage daemon however long it takes.
        attribute(TIMEOUT, &0u64.to_ne_bytes()),
        attribute(DEAD_CONN_TIMEOUT, &NBD_RECONNECT_TIME.as_secs().to_ne_bytes()),
        attribute(SERVER_FLAGS, &u64::from(kernel_flags(disk.is_read_only())).to_ne_bytes()),
        sockets(&theirs),
        attribute(BACKEND, mark(owner).as_bytes()),
    ];
    Ok(find(&call(family()?, CMD_CONNECT, &attributes)?, INDEX)?.try_get_u32_ne()?)
}

fn serve(ours: UnixStream, disk: &Disk) -> Result<()> {
    ours.set_nonblocking(true)?;
    let (runtime, served) = (tokio::runtime::Builder::new_current_thread().enable_all().build()?, disk.clone());
    std::thread::Builder::new().name("nbd".into()).spawn(move || {
        let connection = Connections::new(true).join(served.clone().into());
        let serve = async {
            served.drive_here();
            transmit(Box::new(tokio::net::UnixStream::from_std(ours)?), connection, Extensions::default()).await
        };
        // Whatever has ended the connection, the device is dead, and its owner learns it from the disk.
        let _ = runtime.block_on(serve);
        served.disconnect();
    })?;
    Ok(())
}

/// Returns false while the kernel still takes the last connection for alive.
pub fn recover(disk: &Disk, number: u32, owner: u32) -> Result<bool> {
    let Some(ours) = reconnect(number, owner)? else { return Ok(false) };
    serve(ours, disk).map(|()| true)
}

/// A kernel that has no dead connection to replace reports success, and closes the socket.
fn reconnect(number: u32, owner: u32) -> Result<Option<UnixStream>> {
    let (ours, theirs) = UnixStream::pair()?;
    reconfigure(number, owner, sockets(&theirs))?;
    drop(theirs);
    ours.set_nonblocking(true)?;
    let is_closed = matches!(SockRef::from(&ours).peek(&mut [MaybeUninit::uninit()]), Ok(0));
    Ok((!is_closed).then_some(ours))
}

/// Requests that wait for a connection already are woken by a brief one, and fail by their timeout after it.
pub fn fail(number: u32, owner: u32) -> Result<()> {
    reconfigure(number, owner, attribute(DEAD_CONN_TIMEOUT, &0u64.to_ne_bytes()))?;
    reconfigure(number, owner, attribute(TIMEOUT, &NBD_WAKE_TIME.as_secs().to_ne_bytes()))?;
    let deadline = Instant::now() + NBD_RESEND_TIME;
    while Instant::now() < deadline {
        if let Some(_connection) = reconnect(number, owner)? {
            // The waiting requests must see the connection alive, or they go back to sleep.
            std::thread::sleep(NBD_WAKE_TIME);
            break;
        }
        std::thread::sleep(RECOVERY_RETRY);
    }
    Ok(())
}

pub fn grow(number: u32, owner: u32, size: u64) -> Result<()> {
    reconfigure(number, owner, attribute(SIZE, &size.to_ne_bytes()))
}

fn reconfigure(number: u32, owner: u32, change: Vec<u8>) -> Result<()> {
    let attributes = [attribute(INDEX, &number.to_ne_bytes()), change, attribute(BACKEND, mark(owner).as_bytes())];
    call(family()?, CMD_RECONFIGURE, &attributes).map(drop)
}

pub fn exists(number: u32, owner: u32) -> bool {
    let found = std::fs::read_to_string(format!("/sys/block/nbd{number}/backend"));
    found.is_ok_and(|found| found.trim_end() == mark(owner))
}

pub fn remove(number: u32, owner: u32) -> Result<()> {
    if exists(number, owner) {
        call(family()?, CMD_DISCONNECT, &[attribute(INDEX, &number.to_ne_bytes())])?;
    }
    Ok(())
}

fn sockets(socket: &UnixStream) -> Vec<u8> {
    attribute(SOCKETS, &attribute(SOCKET_ITEM, &attribute(SOCKET_FD, &socket.as_raw_fd().to_ne_bytes())))
}

fn mark(owner: u32) -> String {
    format!("levee-{owner}")
}

fn family() -> Result<u16> {
    let name = attribute(libc::CTRL_ATTR_FAMILY_NAME as u16, b"nbd\0");
    let answer = call(libc::GENL_ID_CTRL as u16, libc::CTRL_CMD_GETFAMILY as u8, &[name])?;
    let newest = find(&answer, libc::CTRL_ATTR_MAXATTR as u16)?.try_get_u32_ne()?;
    ensure!(newest >= BACKEND.into(), "Linux 5.14 or newer is needed");
    Ok(find(&answer, libc::CTRL_ATTR_FAMILY_ID as u16)?.try_get_u16_ne()?)
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = [&(4 + value.len() as u16).to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// The bytes from the value of an attribute on.
fn find(mut attributes: &[u8], wanted: u16) -> Result<&[u8]> {
    loop {
        let len = usize::from(attributes.try_get_u16_ne().context("the kernel's answer lacks an attribute")?);
        if attributes.try_get_u16_ne()? == wanted {
            return Ok(attributes);
        }
        attributes = attributes.get(len.saturating_sub(4).next_multiple_of(4)..).unwrap_or_default();
    }
}

/// Returns the attributes of the kernel's answer.
fn call(family: u16, command: u8, attributes: &[Vec<u8>]) -> Result<Vec<u8>> {
    let attributes = attributes.concat();
    let mut request = ((HEADERS + attributes.len()) as u32).to_ne_bytes().to_vec();
    request.put_u16_ne(family);
    request.put_u16_ne((libc::NLM_F_REQUEST | libc::NLM_F_ACK) as u16);
    request.put_bytes(0, 8); // Sequence number and port: the socket is used once.
    request.put_slice(&[command, 1, 0, 0]);
    request.put_slice(&attributes);
    let mut socket = Socket::new(libc::AF_NETLINK.into(), Type::DGRAM, Some(libc::NETLINK_GENERIC.into()))?;
    socket.send(&request)?;
    let mut answer = [0; MAX_NETLINK_MESSAGE];
    let len = socket.read(&mut answer)?;
    ensure!(len >= HEADERS, "the kernel's answer is too short");
    let (kind, error) = ((&answer[4..]).get_u16_ne(), (&answer[HEADERS - 4..]).get_i32_ne());
    if i32::from(kind) == libc::NLMSG_ERROR && error != 0 {
        return Err(io::Error::from_raw_os_error(-error).into());
    }
    Ok(answer[HEADERS..len].to_vec())
}
