//! Disk images, read from their first byte to their last, and written the same way.
//!
//! ```text
//!  Source: file, device, URL, stream ──▶ Image: raw, qcow2, or through QEMU ──▶ a volume
//!  file, device, pipe ◀── Writer: raw or qcow2, in ascending order ◀── a volume
//! ```
//!
//! An image file may come from anybody. Every number in it is checked and bounded before it is used; a wrong one is an
//! error that names the file and what is wrong, never a panic, a large allocation, a long loop, or data from elsewhere
//! in the file system. Only what a disk reads as matters here: internal snapshots, bitmaps and refcounts are not looked
//! at.
#![forbid(unsafe_code)]

mod content;
mod error;
mod file;
mod foreign;
mod format;
pub mod limits;
mod local;
mod ova;
mod partitions;
mod qcow2;
mod qemu;
mod raw;
mod source;
mod stream;

use std::fs::File;
use std::path::{Path, PathBuf};

pub use content::{Checksum, data_bytes, data_runs, is_zero};
pub use error::{Error, Result};
pub use file::Medium;
pub use format::Format;
pub use local::open_device;
pub use qemu::{NbdAddress, NbdExport};
pub use source::Source;

use file::{Access, ReadFile};
use foreign::Content;
use qcow2::{Backing, BackingDisk, Qcow2Image, Qcow2Writer};
use qemu::QemuImage;
use raw::{RawImage, RawWriter, StreamWriter};

/// What may be opened.
#[derive(Clone, Copy, Debug, Default)]
pub struct OpenOptions {
    /// None: detected from the content, which the file's name must not contradict.
    pub format: Option<Format>,
    /// Also images that are completed by backing files in the same directory or below it, and VMDK extents of any
    /// name in the same directory.
    pub allow_backing: bool,
    /// Also compressed images that unpack to more than [`limits::MAX_EXPANSION`] times what they take.
    pub allow_expansion: bool,
}

/// A disk in a file, opened for reading.
pub struct Image {
    kind: Kind,
    file: ReadFile,
    content: Content,
    /// The caller did not name the format.
    is_detected: bool,
}

enum Kind {
    Raw(RawImage),
    Qcow2(Box<Qcow2Image>),
    Qemu(Box<QemuImage>),
}

impl Image {
    pub fn open(path: &Path, options: OpenOptions) -> Result<Image> {
        Image::from_source(Source::file(path)?, options, None)
    }

    /// `disk` selects a disk of an OVA, by its name or number.
    pub fn from_source(Source(mut file): Source, options: OpenOptions, disk: Option<&str>) -> Result<Image> {
        let is_archive = (disk.is_some() || options.format.is_none()) && content_of(&file, None)? == Content::Tar;
        if is_archive {
            file.require_random_access("an archive")?;
            file = ova::disk(&file, disk)?;
        } else if disk.is_some() {
            return file.refused("this is not an OVA, so --disk does not apply");
        }
        let mut chain =
            Chain { folder: None, allowed: options.allow_backing, any_expansion: options.allow_expansion, files: 0 };
        Image::open_in(file, options.format, &mut chain)
    }

    fn open_in(file: ReadFile, format: Option<Format>, chain: &mut Chain) -> Result<Image> {
        chain.enter(&file)?;
        let content = content_of(&file, format)?;
        if format.is_none() {
            check_name(&file, content)?;
        }
        if content != Content::Raw {
            file.require_random_access(&format!("a {} image", content.name()))?;
        }
        let (opened, any_expansion) = (file.clone(), chain.any_expansion);
        let kind = match content {
            Content::Raw => Kind::Raw(RawImage::open(opened)?),
            Content::Qcow2 => {
                let image = Qcow2Image::open(opened, any_expansion, |file, name| open_backing(file, name, chain))?;
                Kind::Qcow2(Box::new(image))
            }
            Content::Qemu(driver) => Kind::Qemu(Box::new(QemuImage::single(opened, driver, any_expansion)?)),
            Content::Descriptor => Kind::Qemu(Box::new(QemuImage::split(opened, chain.allowed, any_expansion)?)),
            Content::Tar => return file.refused("this is an archive within an archive: unpack it"),
        };
        Ok(Image { kind, file, content, is_detected: format.is_none() })
    }

    /// The name of its format.
    pub fn format(&self) -> &'static str {
        self.content.name()
    }

    /// The name of its source, for messages.
    pub fn name(&self) -> &Path {
        &self.file.path
    }

    /// Whether its source can be read only once, so that truncation shows only at the end.
    pub fn is_stream(&self) -> bool {
        self.file.access == Access::Sequential
    }

    /// Fails if the image is truncated, as far as its tables tell. Call it before the first read.
    pub fn check(&mut self) -> Result<()> {
        if self.is_stream() {
            // Its head has been received already. A sender that failed at once must not cost a volume's content.
            self.file.read_some(self.file.len.min(limits::STREAM_HEAD).saturating_sub(1), &mut [0])?;
        }
        match &mut self.kind {
            Kind::Raw(_) if self.is_detected => partitions::check(&self.file),
            Kind::Raw(_) => Ok(()),
            Kind::Qcow2(image) => image.check(),
            Kind::Qemu(image) => image.check(),
        }
    }

    /// Lets the disk be read once more, unless it [is a stream](Self::is_stream).
    pub fn rewind(&mut self) {
        match &mut self.kind {
            Kind::Raw(_) => {}
            Kind::Qcow2(image) => image.rewind(),
            Kind::Qemu(image) => image.rewind(),
        }
    }

    /// Fails if the source has changed since it was opened, or is a stream that goes on. Call it after the last read.
    pub fn finish(self) -> Result<()> {
        match &self.kind {
            Kind::Qemu(image) => image.finish(),
            Kind::Raw(_) | Kind::Qcow2(_) => self.file.finish(),
        }
    }

    /// Bytes of the disk.
    pub fn size(&self) -> u64 {
        match &self.kind {
            Kind::Raw(image) => image.size(),
            Kind::Qcow2(image) => image.size(),
            Kind::Qemu(image) => image.size(),
        }
    }

    /// The first place at `from` or after it where the disk may hold anything but zeros.
    pub fn next_data(&mut self, from: u64) -> Result<Option<u64>> {
        match &mut self.kind {
            Kind::Raw(image) => image.next_data(from),
            Kind::Qcow2(image) => image.next_data(from),
            Kind::Qemu(image) => image.next_data(from),
        }
    }

    /// Reads a range of the disk, which must lie within it.
    ///
    /// A disk is read once, from its start to its end: a qcow2 file that refers to its own bytes more often than it has
    /// them is taken for damaged.
    pub fn read(&mut self, offset: u64, into: &mut [u8]) -> Result<()> {
        match &mut self.kind {
            Kind::Raw(image) => image.read(offset, into),
            Kind::Qcow2(image) => image.read(offset, into),
            Kind::Qemu(image) => image.read(offset, into),
        }
    }
}

fn content_of(file: &ReadFile, format: Option<Format>) -> Result<Content> {
    match format {
        Some(Format::Raw) => Ok(Content::Raw),
        Some(Format::Qcow2) => Ok(Content::Qcow2),
        None if qcow2::is_qcow2(file)? => Ok(Content::Qcow2),
        None => foreign::detect(file),
    }
}

fn check_name(file: &ReadFile, content: Content) -> Result<()> {
    let found = content.name();
    // An NBD export is often named after the file that its server decodes.
    let named = Format::of_name(&file.path).filter(|_| file.access != Access::Export).map(Format::name);
    let named = named.or_else(|| foreign::format_of_name(file).filter(|_| content == Content::Raw));
    let Some(named) = named.filter(|named| *named != found) else { return Ok(()) };
    let remedy = match content {
        Content::Raw | Content::Qcow2 => format!("--format {found} imports it anyway"),
        _ => "rename it".into(),
    };
    file.refused(format!("its name says that it is {named}, its content that it is {found}: {remedy}"))
}

impl BackingDisk for Image {
    fn size(&self) -> u64 {
        Image::size(self)
    }

    fn check(&mut self) -> Result<()> {
        Image::check(self)
    }

    fn rewind(&mut self) {
        Image::rewind(self);
    }

    fn next_data(&mut self, from: u64) -> Result<Option<u64>> {
        Image::next_data(self, from)
    }

    fn read(&mut self, offset: u64, into: &mut [u8]) -> Result<()> {
        Image::read(self, offset, into)
    }
}

fn open_backing(file: &ReadFile, backing: &Backing, chain: &mut Chain) -> Result<Box<dyn BackingDisk>> {
    let name = backing.name.escape_debug().to_string();
    if file.access != Access::File {
        return file.refused(format!("it has a backing file, '{name}': `qemu-img convert` makes one file of both"));
    }
    if !chain.allowed {
        return file.refused(format!(
            "it has a backing file, '{name}': `qemu-img convert` makes one file of both, and --allow-backing reads \
             one that is in the image's own directory"
        ));
    }
    let Some(format) = backing.format else {
        return file.refused(format!("it does not say of which format its backing file '{name}' is"));
    };
    if name.contains(':') {
        return file.refused(format!("its backing file '{name}' is not the name of a file"));
    }
    let folder = file.path.parent().unwrap_or(Path::new("."));
    let path = folder.join(&backing.name);
    chain.check_backing(&path)?;
    Ok(Box::new(Image::open_in(local::open(&path)?, Some(format), chain)?))
}

/// The files that one image is made of, as far as they are open.
struct Chain {
    /// Where backing files may be: the first file's directory.
    folder: Option<PathBuf>,
    allowed: bool,
    any_expansion: bool,
    files: usize,
}

impl Chain {
    fn enter(&mut self, file: &ReadFile) -> Result<()> {
        self.files += 1;
        if self.files > limits::MAX_CHAIN {
            return file.refused(format!("its chain of backing files has more than {} files", limits::MAX_CHAIN));
        }
        // A single file needs no directory, and a temporary one has none.
        if self.files == 1 && self.allowed && file.access == Access::File {
            let real = std::fs::canonicalize(&file.path).map_err(|e| file.io("cannot be found", e))?;
            self.folder = real.parent().map(Path::to_owned);
        }
        Ok(())
    }

    fn check_backing(&self, path: &Path) -> Result<()> {
        let real = std::fs::canonicalize(path);
        let real = real.map_err(|source| Error::Io { path: path.to_owned(), what: "cannot be opened", source })?;
        if self.folder.as_ref().is_some_and(|folder| real.starts_with(folder)) {
            return Ok(());
        }
        let why = "a backing file outside of the image's directory is not read".into();
        Err(Error::Refused { path: path.to_owned(), why })
    }
}

/// A disk that is being written to a file, in ascending order.
pub struct Writer(Sink);

enum Sink {
    Raw(RawWriter),
    Qcow2(Box<Qcow2Writer>),
    Stream(StreamWriter),
}

impl Writer {
    /// Begins an image of `size` bytes in a new file that is open for writing and empty; `path` is for messages.
    pub fn create(file: File, path: &Path, format: Format, size: u64) -> Result<Writer> {
        Ok(Writer(match format {
            Format::Raw => Sink::Raw(RawWriter::create(file, path, size)?),
            Format::Qcow2 => Sink::Qcow2(Box::new(Qcow2Writer::create(file, path, size)?)),
        }))
    }

    /// Begins a raw disk in a pipe, which gets the zeros too.
    pub fn stream(file: File, path: &Path, size: u64) -> Writer {
        Writer(Sink::Stream(StreamWriter::new(file, path, size, false)))
    }

    /// Begins a raw disk at the start of a device from [`open_device`].
    pub fn device(file: File, path: &Path, size: u64) -> Writer {
        Writer(Sink::Stream(StreamWriter::new(file, path, size, true)))
    }

    /// Writes what is not zero of the bytes at `offset`, a multiple of 64 KiB not before the end of what was written
    /// last. All but the disk's last bytes come as multiples of 64 KiB.
    pub fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        match &mut self.0 {
            Sink::Raw(writer) => writer.write(offset, bytes),
            Sink::Qcow2(writer) => writer.write(offset, bytes),
            Sink::Stream(writer) => writer.write(offset, bytes),
        }
    }

    /// Completes the file and makes it durable. Without this a qcow2 file is not one.
    pub fn finish(self) -> Result<()> {
        match self.0 {
            Sink::Raw(writer) => writer.finish(),
            Sink::Qcow2(writer) => writer.finish(),
            Sink::Stream(writer) => writer.finish(),
        }
    }
}
