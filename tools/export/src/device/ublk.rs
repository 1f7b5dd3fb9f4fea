//! Creates, recovers and removes ublk devices, by commands to `/dev/ublk-control` (`linux/ublk_cmd.h`).

use super::ublk_queue;
use crate::disk::Disk;
use crate::limits::{BLOCK, DEVICE_DEPTH, DEVICE_REQUEST, MAX_ZERO_SECTORS, SECTOR};
use anyhow::{Context, Result};
use bytes::BufMut;
use io_uring::{IoUring, opcode::UringCmd80, squeue::Entry128, types::Fd};
use nix::errno::Errno;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use zerocopy::{FromBytes, IntoBytes};

/// Bytes of `ublksrv_ctrl_cmd`.
const COMMAND_LEN: usize = 32;
const GET_DEV_INFO: u32 = nix::request_code_read!(b'u', 0x02, COMMAND_LEN) as u32;
const ADD_DEV: u32 = nix::request_code_readwrite!(b'u', 0x04, COMMAND_LEN) as u32;
const DEL_DEV: u32 = nix::request_code_readwrite!(b'u', 0x05, COMMAND_LEN) as u32;
const START_DEV: u32 = nix::request_code_readwrite!(b'u', 0x06, COMMAND_LEN) as u32;
const STOP_DEV: u32 = nix::request_code_readwrite!(b'u', 0x07, COMMAND_LEN) as u32;
const SET_PARAMS: u32 = nix::request_code_readwrite!(b'u', 0x08, COMMAND_LEN) as u32;
const START_USER_RECOVERY: u32 = nix::request_code_readwrite!(b'u', 0x10, COMMAND_LEN) as u32;
const END_USER_RECOVERY: u32 = nix::request_code_readwrite!(b'u', 0x11, COMMAND_LEN) as u32;
const GET_FEATURES: u32 = nix::request_code_read!(b'u', 0x13, COMMAND_LEN) as u32;
const DEL_DEV_ASYNC: u32 = nix::request_code_read!(b'u', 0x14, COMMAND_LEN) as u32;
const UPDATE_SIZE: u32 = nix::request_code_readwrite!(b'u', 0x15, COMMAND_LEN) as u32;
const F_USER_RECOVERY: u64 = 1 << 3;
const F_USER_RECOVERY_REISSUE: u64 = 1 << 4;
const F_IOCTL_ENCODE: u64 = 1 << 6;
const F_UPDATE_SIZE: u64 = 1 << 10;
const QUIESCED: u16 = 2;
const BASIC_AND_DISCARD: u32 = 3;
const ATTR_READ_ONLY: u32 = 1;
const ANY_DEVICE: u32 = u32::MAX;
const NO_QUEUE: u16 = u16::MAX;

/// `ublksrv_ctrl_dev_info`.
#[derive(Default, FromBytes, IntoBytes)]
#[repr(C)]
struct Info {
    queues: u16,
    depth: u16,
    state: [u16; 2],
    max_io_bytes: u32,
    number: u32,
    pid: [u32; 2],
    flags: u64,
    /// The kernel only stores this.
    owner: u64,
    reserved: [u64; 3],
}

/// `ublk_params`, up to those for discards.
#[derive(Default, FromBytes, IntoBytes)]
#[repr(C)]
struct Params {
    len: u32,
    types: u32,
    attributes: u32,
    /// Logarithms of the logical and physical block sizes, and of the optimal and minimal request sizes.
    shifts: [u8; 4],
    max_sectors: u32,
    chunk_sectors: u32,
    sectors: u64,
    boundary_mask: u64,
    discard_alignment: u32,
    discard_granularity: u32,
    max_discard_sectors: u32,
    max_zero_sectors: u32,
    max_discard_segments: u16,
    reserved: [u16; 3],
}

pub fn probe() -> Result<()> {
    features().map(drop)
}

/// True from Linux 6.16 on. Earlier kernels refuse new parameters for a device that has been started.
pub fn can_grow() -> bool {
    features().is_ok_and(|features| features & F_UPDATE_SIZE != 0)
}

/// Fails before Linux 6.5.
fn features() -> Result<u64> {
    let mut features = 0u64;
    control(GET_FEATURES, ANY_DEVICE, 0, features.as_mut_bytes())?;
    Ok(features)
}

pub fn create(disk: &Disk, owner: u32) -> Result<u32> {
    let mut info = Info {
        queues: 1,
        depth: DEVICE_DEPTH,
        max_io_bytes: DEVICE_REQUEST,
        number: ANY_DEVICE,
        // The kernel ignores those that it does not know.
        flags: F_IOCTL_ENCODE | F_UPDATE_SIZE | F_USER_RECOVERY | F_USER_RECOVERY_REISSUE,
        owner: owner.into(),
        ..Info::default()
    };
    control(ADD_DEV, ANY_DEVICE, 0, info.as_mut_bytes()).context("ublk refuses a new device")?;
    start(disk, &info).inspect_err(|_| drop(remove(info.number, owner)))?;
    Ok(info.number)
}

fn start(disk: &Disk, info: &Info) -> Result<()> {
    let number = info.number;
    let mut params = Params {
        len: size_of::<Params>() as u32,
        types: BASIC_AND_DISCARD,
        // No write cache is announced, so the kernel completes flushes and FUA itself.
        attributes: if disk.is_read_only() { ATTR_READ_ONLY } else { 0 },
        shifts: [SECTOR as u32, BLOCK, BLOCK, BLOCK].map(|size| size.ilog2() as u8),
        max_sectors: info.max_io_bytes / SECTOR as u32,
        sectors: disk.size() / SECTOR,
        discard_granularity: BLOCK,
        max_discard_sectors: MAX_ZERO_SECTORS,
        max_zero_sectors: MAX_ZERO_SECTORS,
        max_discard_segments: 1,
        ..Params::default()
    };
    control(SET_PARAMS, number, 0, params.as_mut_bytes()).context("ublk refuses the device's parameters")?;
    ublk_queue::spawn(disk.clone(), number, info.depth, info.max_io_bytes)?;
    control(START_DEV, number, std::process::id().into(), &mut []).context("ublk cannot start the device")
}

pub fn grow(number: u32, size: u64) -> Result<()> {
    control(UPDATE_SIZE, number, size / SECTOR, &mut []).context("ublk devices can grow only since Linux 6.16")
}

/// Returns false while the kernel still ties the device to its last process.
pub fn recover(disk: &Disk, number: u32, owner: u32) -> Result<bool> {
    let info = find(number, owner)?.context("it was removed")?;
    match control(START_USER_RECOVERY, number, 0, &mut []) {
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => return Ok(false),
        // A process that was killed has started the recovery already.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput && info.state[0] == QUIESCED => {}
        started => started?,
    }
    // Another release may have created the device, with other sizes.
    match ublk_queue::spawn(disk.clone(), number, info.depth, info.max_io_bytes) {
        Err(error) if error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::ResourceBusy) => {
            return Ok(false);
        }
        spawned => spawned?,
    }
    control(END_USER_RECOVERY, number, std::process::id().into(), &mut [])?;
    Ok(true)
}

pub fn exists(number: u32, owner: u32) -> bool {
    !matches!(find(number, owner), Ok(None))
}

/// Removes the block device, and keeps its number.
pub fn stop(number: u32) -> Result<()> {
    Ok(control(STOP_DEV, number, 0, &mut [])?)
}

fn find(number: u32, owner: u32) -> io::Result<Option<Info>> {
    let mut info = Info::default();
    match control(GET_DEV_INFO, number, 0, info.as_mut_bytes()) {
        Err(error) if error.raw_os_error() == Some(Errno::ENODEV as i32) => Ok(None),
        found => found.map(|()| (info.owner == u64::from(owner)).then_some(info)),
    }
}

pub fn remove(number: u32, owner: u32) -> Result<()> {
    if find(number, owner)?.is_some() {
        // Older kernels have only the command that waits for the device's last user.
        control(DEL_DEV_ASYNC, number, 0, &mut []).or_else(|_| control(DEL_DEV, number, 0, &mut []))?;
    }
    Ok(())
}

fn control(operation: u32, number: u32, argument: u64, buffer: &mut [u8]) -> io::Result<()> {
    let file = File::options().read(true).write(true).open("/dev/ublk-control")?;
    let mut ring = IoUring::<Entry128>::builder().build(1)?;
    let (mut command, mut lent) = ([0; 80], buffer.to_vec());
    let mut fields = &mut command[..];
    fields.put_u32_ne(number);
    fields.put_u16_ne(NO_QUEUE);
    fields.put_u16_ne(lent.len() as u16);
    fields.put_u64_ne(if lent.is_empty() { 0 } else { lent.as_mut_ptr() as u64 });
    fields.put_u64_ne(argument);
    let entry = UringCmd80::new(Fd(file.as_raw_fd()), operation).cmd(command).build();
    // SAFETY: `lent` is not touched until the command has completed, and is leaked if that cannot be awaited.
    unsafe { ring.submission().push(&entry) }.map_err(io::Error::other)?;
    loop {
        if let Some(done) = ring.completion().next() {
            buffer.copy_from_slice(&lent);
            return if done.result() < 0 { Err(io::Error::from_raw_os_error(-done.result())) } else { Ok(()) };
        }
        if let Err(error) = ring.submit_and_wait(1)
            && error.kind() != io::ErrorKind::Interrupted
        {
            std::mem::forget(lent);
            return Err(error);
        }
    }
}
