//! A pipe, or a download without range requests. It must have exactly the announced length: nothing else tells a
//! complete stream from one whose sender has died.

use std::io::{self, Read};
use std::sync::{Mutex, PoisonError};

use crate::file::Medium;
use crate::limits::STREAM_HEAD;

pub(crate) struct Stream {
    head: Vec<u8>,
    len: u64,
    rest: Mutex<Rest>,
}

struct Rest {
    reader: Box<dyn Read + Send>,
    position: u64,
}

impl Stream {
    pub fn new(mut reader: Box<dyn Read + Send>, len: u64) -> io::Result<Stream> {
        let mut head = Vec::new();
        reader.by_ref().take(STREAM_HEAD.min(len)).read_to_end(&mut head)?;
        let rest = Mutex::new(Rest { reader, position: head.len() as u64 });
        Ok(Stream { head, len, rest })
    }
}

impl Medium for Stream {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let kept = self.head.get(offset as usize..).unwrap_or_default();
        let (first, mut into) = into.split_at_mut(kept.len().min(into.len()));
        first.copy_from_slice(&kept[..first.len()]);
        let mut rest = self.rest.lock().unwrap_or_else(PoisonError::into_inner);
        // Bytes beyond a short head do not exist, wherever they are requested.
        let has_ended = (self.head.len() as u64) < STREAM_HEAD.min(self.len);
        if !into.is_empty() && !has_ended && offset + first.len() as u64 != rest.position {
            return Err(io::Error::other("a stream can be read only in order"));
        }
        while !into.is_empty() {
            match if has_ended { Ok(0) } else { rest.reader.read(into) } {
                Ok(0) => {
                    let (position, len) = (rest.position, self.len);
                    return Err(io::Error::other(format!("it is truncated: it ends after {position} of {len} bytes")));
                }
                Ok(len) => {
                    rest.position += len as u64;
                    into = &mut into[len..];
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    fn finish(&self) -> io::Result<()> {
        let mut rest = self.rest.lock().unwrap_or_else(PoisonError::into_inner);
        match rest.reader.by_ref().take(1).read_to_end(&mut Vec::new())? {
            0 => Ok(()),
            _ => Err(io::Error::other(format!("it is longer than the {} bytes of --size", self.len))),
        }
    }
}
