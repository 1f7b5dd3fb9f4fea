//! Serves the bytes of one image file to one QEMU process, as a read-only NBD export.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{Receiver, Sender, channel};

use super::nbd::*;
use crate::error::{Error, Result};
use crate::file::ReadFile;
use crate::limits::MAX_NBD_REQUEST;

const SECTOR: usize = 512;
const OPTION_REPLY_MAGIC: u64 = 0x0003_e889_0455_65a9;
const ERR_UNSUPPORTED: u32 = 1 << 31 | 1;
const READ_ONLY_EXPORT: u16 = 3;
const SIMPLE_MAGIC: u32 = 0x6744_6698;

#[derive(Clone)]
pub struct Relay {
    file: ReadFile,
    /// The first sector is read once, so that a server cannot show QEMU another header than the one that was checked.
    pub header: [u8; SECTOR],
}

impl Relay {
    pub fn new(file: ReadFile) -> Result<Relay> {
        let mut header = [0; SECTOR];
        file.read(0, &mut header, "its header")?;
        Ok(Relay { file, header })
    }

    /// Returns QEMU's end of a connection, and a channel for the error if the file cannot be read.
    pub fn start(&self) -> io::Result<(UnixStream, Receiver<Error>)> {
        let ((mut ours, theirs), (sender, failure), relay) = (UnixStream::pair()?, channel(), self.clone());
        // It ends with the connection, and QEMU reports if that was too early.
        let serve = move || drop(relay.negotiate(&mut ours).and_then(|()| relay.transmit(&mut ours, &sender)));
        std::thread::Builder::new().spawn(serve)?;
        Ok((theirs, failure))
    }

    fn negotiate(&self, socket: &mut UnixStream) -> io::Result<()> {
        socket.write_all(GREETING)?;
        if number::<4>(socket)? != u64::from(CLIENT_FLAGS) {
            return Err(violation("unknown flags"));
        }
        loop {
            let (_magic, option) = (number::<8>(socket)?, number::<4>(socket)? as u32);
            message(socket)?;
            if option == OPT_EXPORT_NAME {
                // QEMU reads whole sectors.
                let size = self.file.len.saturating_add(SECTOR as u64 - 1) / SECTOR as u64 * SECTOR as u64;
                return socket.write_all(&[&size.to_be_bytes()[..], &READ_ONLY_EXPORT.to_be_bytes()].concat());
            }
            let magic = OPTION_REPLY_MAGIC.to_be_bytes();
            socket.write_all(&[&magic[..], &option.to_be_bytes(), &ERR_UNSUPPORTED.to_be_bytes(), &[0; 4]].concat())?;
        }
    }

    fn transmit(&self, socket: &mut UnixStream, failure: &Sender<Error>) -> io::Result<()> {
        loop {
            let mut request = [0; 28];
            socket.read_exact(&mut request)?;
            let fields = &mut &request[..];
            let (magic, _flags, command) = (number::<4>(fields)?, number::<2>(fields)?, number::<2>(fields)?);
            let (cookie, offset, len) = (number::<8>(fields)?, number::<8>(fields)?, number::<4>(fields)? as usize);
            if (magic, command) != (REQUEST_MAGIC.into(), CMD_READ.into()) || len > MAX_NBD_REQUEST {
                return Ok(());
            }
            let mut reply = [&SIMPLE_MAGIC.to_be_bytes()[..], &[0; 4], &cookie.to_be_bytes()].concat();
            let start = reply.len();
            reply.resize(start + len, 0);
            if let Err(error) = self.file.read_some(offset, &mut reply[start..]) {
                // The process may be gone.
                let _ = failure.send(error);
                return Ok(());
            }
            let pinned = self.header.get(offset as usize..).unwrap_or_default();
            reply[start..].iter_mut().zip(pinned).for_each(|(byte, pinned)| *byte = *pinned);
            socket.write_all(&reply)?;
        }
    }
}
