//! What the NBD client and the relay share of the protocol. Numbers are big-endian.

use std::io::{self, Read};

use crate::limits::MAX_NBD_MESSAGE;

/// The magic numbers, and the flags for a fixed newstyle handshake without padding.
pub const GREETING: &[u8; 18] = b"NBDMAGICIHAVEOPT\0\x03";
pub const CLIENT_FLAGS: u32 = 3;
pub const OPT_EXPORT_NAME: u32 = 1;
pub const REQUEST_MAGIC: u32 = 0x2560_9513;
pub const CMD_READ: u16 = 0;

pub fn violation(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("NBD: {what}"))
}

/// Reads a number of `N` bytes.
pub fn number<const N: usize>(from: &mut impl Read) -> io::Result<u64> {
    let mut bytes = [0; 8];
    from.read_exact(&mut bytes[8 - N..])?;
    Ok(u64::from_be_bytes(bytes))
}

/// Reads a length, and that many bytes.
pub fn message(from: &mut impl Read) -> io::Result<Vec<u8>> {
    let len = number::<4>(from)?;
    if len > MAX_NBD_MESSAGE.into() {
        return Err(violation("a message is too long"));
    }
    let mut bytes = vec![0; len as usize];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}
