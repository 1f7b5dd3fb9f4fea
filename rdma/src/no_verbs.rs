//! What stands in for RDMA where it is not built in: there are no devices, and so no streams.

use crate::frame::Batch;
use levee_buffer::Bytes;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

pub(crate) enum Stream {}

impl Stream {
    pub async fn connect(_: &[SocketAddr], _: Duration) -> Option<Stream> {
        None
    }

    pub async fn readable(&self) -> io::Result<()> {
        match *self {}
    }

    pub fn lend(&self) -> Option<Bytes> {
        match *self {}
    }

    pub fn take(&self, _: &mut [u8]) -> io::Result<usize> {
        match *self {}
    }

    pub async fn read(&self, _: &mut [u8]) -> io::Result<usize> {
        match *self {}
    }

    pub async fn send(&self, _: &mut Batch) -> io::Result<()> {
        match *self {}
    }

    pub fn shutdown(&self) {
        match *self {}
    }

    pub fn is_broken(&self) -> bool {
        match *self {}
    }

    pub fn peer(&self) -> String {
        match *self {}
    }
}

pub(crate) enum Listener {}

impl Listener {
    pub fn bind(_: SocketAddr) -> io::Result<Listener> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub async fn next(&self) -> io::Result<Caller> {
        match *self {}
    }
}

pub(crate) enum Caller {}

impl Caller {
    pub fn accept(self) -> io::Result<Stream> {
        match self {}
    }
}

pub fn devices() -> &'static [String] {
    &[]
}
