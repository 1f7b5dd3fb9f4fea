//! Where an export goes: a new file, a block device, or a pipe.

use crate::cli::{FileFormat, TargetFile};
use crate::errors::Usage;
use crate::output::Output;
use anyhow::{Context, ensure};
use levee_host::transfer::PartFile;
use levee_image::{Format, Writer};
use std::fs::{File, Metadata};
use std::io::{IsTerminal, stdout};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

pub struct Target {
    pub path: PathBuf,
    pub format: Format,
    /// Bytes of the disk.
    pub size: u64,
    pub is_stdout: bool,
    kind: Kind,
}

enum Kind {
    File { overwrite: bool },
    Device(File),
    Pipe(File),
}

/// Begins the output for a disk of a size.
type Create = Box<dyn FnOnce(u64) -> levee_image::Result<Writer> + Send>;

impl Target {
    /// Call it before signals are caught: it may wait for a confirmation, or for the reader of a named pipe.
    pub async fn open(args: &TargetFile, size: u64, out: &Output) -> anyhow::Result<Target> {
        let (path, name) = (&args.file, args.file.display());
        let is_dash = path == Path::new("-");
        let special = std::fs::metadata(path).ok().filter(|found| !found.is_file() && !found.is_dir());
        if !is_dash && special.is_none() {
            let kind = Kind::File { overwrite: args.overwrite };
            return Ok(Target { path: path.clone(), format: format_of(args)?, size, is_stdout: false, kind });
        }
        if matches!(args.format, Some(FileFormat::Qcow2)) {
            return Err(Usage("a pipe or a device gets the raw disk: qcow2 needs a file".into()).into());
        }
        let raw = |path, is_stdout, kind| Target { path, format: Format::Raw, size, is_stdout, kind };
        if !is_dash && special.as_ref().is_some_and(|found| found.file_type().is_block_device()) {
            ensure!(args.overwrite, "{name} is a block device; --overwrite replaces its content");
            let device = levee_image::open_device(path, size)?;
            out.confirm(async { Ok(format!("This overwrites the first {size} bytes of {name}")) }).await?;
            return Ok(raw(path.clone(), false, Kind::Device(device)));
        }
        let output = File::from(stdout().as_fd().try_clone_to_owned()?);
        let id = |found: &Metadata| (found.dev(), found.ino());
        let is_stdout = is_dash || special.as_ref().map(id) == Some(id(&output.metadata()?));
        if is_stdout && out.json {
            return Err(Usage("standard output cannot carry both the disk and JSON or YAML".into()).into());
        }
        let pipe = if is_stdout { Ok(output) } else { File::options().write(true).open(path) };
        let pipe = pipe.with_context(|| format!("cannot open {name}"))?;
        if pipe.is_terminal() {
            return Err(Usage("a disk cannot be written to a terminal: redirect it, or name a file".into()).into());
        }
        Ok(raw(if is_stdout { "standard output".into() } else { path.clone() }, is_stdout, Kind::Pipe(pipe)))
    }

    /// What a failed export leaves.
    pub fn failure(&self) -> String {
        let how = if matches!(self.kind, Kind::File { .. }) { "" } else { " completely" };
        format!("{} was not written{how}", self.path.display())
    }

    /// A file gets its name when the part is kept.
    pub fn begin(self) -> anyhow::Result<(Option<PartFile>, Create)> {
        let Target { path, format, .. } = self;
        Ok(match self.kind {
            Kind::File { overwrite } => {
                let (part, file) = PartFile::create(&path, overwrite)?;
                (Some(part), Box::new(move |size| Writer::create(file, &path, format, size)))
            }
            Kind::Device(file) => (None, Box::new(move |size| Ok(Writer::device(file, &path, size)))),
            Kind::Pipe(file) => (None, Box::new(move |size| Ok(Writer::stream(file, &path, size)))),
        })
    }
}

/// The format of a file that is to be written; a name that contradicts it is refused.
pub fn format_of(target: &TargetFile) -> anyhow::Result<Format> {
    let asked = target.format.map(FileFormat::format);
    let foreign = ["vmdk", "vdi", "vhd", "vhdx", "vpc", "qed", "gz", "xz", "zst"];
    let extension = target.file.extension().and_then(|e| e.to_str()).unwrap_or_default().to_ascii_lowercase();
    let file = target.file.display();
    if foreign.contains(&extension.as_str()) && asked.is_none() {
        return Err(Usage(format!(
            "{file}: .{extension} is not a supported format: name it .qcow2 or .raw, or use --format"
        ))
        .into());
    }
    match (asked, Format::of_name(&target.file)) {
        (Some(asked), Some(named)) if asked != named => {
            let (asked, named) = (asked.name(), named.name());
            Err(Usage(format!("{file}: its name says {named} and --format says {asked}: change one of them")).into())
        }
        (asked, named) => Ok(asked.or(named).unwrap_or(Format::Qcow2)),
    }
}
