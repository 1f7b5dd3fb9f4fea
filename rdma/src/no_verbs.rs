//! What stands in for RDMA where it is not built in: there are no devices, and so no streams.

use crate::frame::Batch;
use levee_buffer::Bytes;
use std::io;
use std::net::{IpAddr, SocketAddr};

pub(crate) enum Stream {}

impl Stream {
    pub async fn connect(_: Option<IpAddr>, _: SocketAddr) -> io::Result<Stream> {
        Err(io::Error::other(why_no_devices()))
    }

    pub async fn readable(&self) -> io::Result<()> {
        match *self {}
    }

    pub fn lend(&self) -> Option<Bytes> {
        match *self {}
    }

    pub fn take(&self, _: &mut [u8]) -> usize {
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

    pub fn failure(&self) -> Option<&str> {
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

    pub fn accept(&self, caller: Caller) -> io::Result<Stream> {
        match caller {}
    }
}

pub(crate) enum Caller {}

pub fn devices() -> Vec<String> {
    vec![]
}

pub fn why_no_devices() -> &'static str {
    "this daemon was built without RDMA"
}
