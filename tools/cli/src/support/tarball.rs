//! Writes a gzip-compressed tar archive of files that are in memory.

use flate2::Compression;
use flate2::write::GzEncoder;
use std::io::{self, Write};
use tar::{Builder, Header};

pub struct Tarball<W: Write> {
    builder: Builder<GzEncoder<W>>,
    modified_s: u64,
}

impl<W: Write> Tarball<W> {
    /// `modified_s`: the time of all files, in seconds since 1970.
    pub fn new(target: W, modified_s: u64) -> Self {
        Tarball { builder: Builder::new(GzEncoder::new(target, Compression::fast())), modified_s }
    }

    pub fn add(&mut self, path: &str, content: &[u8]) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.modified_s);
        self.builder.append_data(&mut header, path, content)
    }

    pub fn finish(self) -> io::Result<W> {
        self.builder.into_inner()?.finish()
    }
}
