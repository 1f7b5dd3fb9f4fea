//! Where an image comes from.

use std::io::Read;
use std::path::Path;

use crate::error::{Error, Result};
use crate::file::{Access, Medium, ReadFile};
use crate::local;
use crate::qemu::{NbdExport, connect};
use crate::stream::Stream;

/// The bytes of an image, in any format. Each `name` is only for messages.
pub struct Source(pub(crate) ReadFile);

impl Source {
    /// A file or block device. It is refused if it is in use.
    pub fn file(path: &Path) -> Result<Source> {
        local::open(path).map(Source)
    }

    /// The same for a file whose path does not tell its directory, such as `/dev/stdin`.
    pub fn unnamed_file(name: &str, path: &Path) -> Result<Source> {
        let mut file = local::open(path)?;
        (file.path, file.access) = (name.into(), Access::Random);
        Ok(Source(file))
    }

    pub fn remote(name: &str, medium: impl Medium + 'static, len: u64) -> Source {
        Source(ReadFile::new(medium, name.into(), len, Access::Random))
    }

    /// A stream of exactly `len` bytes.
    pub fn stream(name: &str, reader: impl Read + Send + 'static, len: u64) -> Result<Source> {
        let stream = Stream::new(Box::new(reader), len);
        let stream = stream.map_err(|source| Error::Io { path: name.into(), what: "cannot be read", source })?;
        Ok(Source(ReadFile::new(stream, name.into(), len, Access::Sequential)))
    }

    pub fn nbd(name: &str, export: &NbdExport) -> Result<Source> {
        let server =
            connect(export).map_err(|source| Error::Io { path: name.into(), what: "cannot be opened", source })?;
        let len = server.size();
        Ok(Source(ReadFile::new(server, name.into(), len, Access::Export)))
    }
}
