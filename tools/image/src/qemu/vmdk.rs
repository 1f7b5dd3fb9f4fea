//! Keeps a VMDK from naming other files than its own extents.
//!
//! QEMU gets a copy of the descriptor in a private directory, with links to the extents that were admitted and opened
//! here. No name in the descriptor may contain a slash, so it can reach nothing else, however QEMU parses it.

use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::json;
use tempfile::TempDir;

use super::process::Input;
use super::server::private_directory;
use crate::error::Result;
use crate::file::{Access, ReadFile};
use crate::limits::MAX_DESCRIPTOR;
use crate::local;

const MAGIC: &[u8] = b"KDMV";
const CAPACITY: std::ops::Range<usize> = 12..20;
pub const HAS_PARENT: &str = "it is a snapshot that needs its parent disk: consolidate the snapshots, or make one file \
                              of them with `qemu-img convert`";

/// QEMU treats a file as a descriptor unless it has this magic number and a capacity.
pub fn check_header(file: &ReadFile, header: &[u8]) -> Result<()> {
    if header.starts_with(MAGIC) && header[CAPACITY].iter().any(|byte| *byte != 0) {
        return Ok(());
    }
    file.refused("its embedded descriptor names other files, which are not read")
}

pub struct Split {
    pub input: Input,
    pub extents: Vec<ReadFile>,
    /// Needed until the last tool has opened the image.
    pub directory: TempDir,
}

/// `any_name`: the extents need not be named after the descriptor.
pub fn open(descriptor: &ReadFile, any_name: bool) -> Result<Split> {
    if descriptor.access != Access::File {
        return descriptor.refused("this VMDK descriptor names other files, which are read only beside a local file");
    }
    if descriptor.len > MAX_DESCRIPTOR {
        return descriptor.damaged("it is too large for a VMDK descriptor");
    }
    let mut bytes = vec![0; descriptor.len as usize];
    descriptor.read(0, &mut bytes, "the descriptor")?;
    let text = String::from_utf8_lossy(&bytes);
    let names = extent_names(descriptor, &text)?;
    // A disk of 2 TiB has more extents than the usual soft limit. If this fails, opening them reports it.
    let _ = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    let failed = |error| descriptor.io("cannot be passed to QEMU", error);
    let (directory, private) = private_directory().map_err(failed)?;
    let copy = private.join("descriptor");
    std::fs::write(&copy, &*text).map_err(failed)?;
    let open_files = std::fs::canonicalize("/proc/self/fd").map_err(failed)?;
    let mut extents = Vec::new();
    for name in names {
        let path = descriptor.path.with_file_name(name);
        check_extent_name(descriptor, name, &path, any_name)?;
        let file = local::open_unused(&path, false)?;
        match std::os::unix::fs::symlink(open_files.join(file.as_raw_fd().to_string()), private.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                return descriptor.refused(format!("it names the extent {name:?} twice"));
            }
            linked => linked.map_err(failed)?,
        }
        let (extent, mut header) = (local::from_file(file, &path)?, [0; CAPACITY.end]);
        extent.read_some(0, &mut header)?;
        if header.starts_with(MAGIC) {
            check_header(&extent, &header)?;
        }
        extents.push(extent);
    }
    let file = json!({ "driver": "file", "filename": copy.to_string_lossy() });
    let input = Input { options: json!({ "driver": "vmdk", "backing": null, "file": file }), relay: None };
    Ok(Split { input, extents, directory })
}

fn extent_names<'t>(descriptor: &ReadFile, text: &'t str) -> Result<Vec<&'t str>> {
    if text.contains("parentFileNameHint") {
        return descriptor.refused(HAS_PARENT);
    }
    // All that follows any quote, because QEMU does not need it to be closed.
    let mut quoted = text.split('"').skip(1).filter_map(|rest| rest.lines().next());
    if let Some(name) = quoted.find(|name| name.contains('/')) {
        return descriptor.refused(format!("it names {name:?}, but only extents in its own directory are read"));
    }
    // QEMU aborts on such a descriptor.
    if !text.lines().any(|line| line.trim_start().starts_with("RW")) {
        return descriptor.refused("it has no extent that QEMU supports");
    }
    let is_extent = |line: &&str| matches!(line.split_whitespace().next(), Some("RW" | "RDONLY" | "NOACCESS"));
    let name = |line: &'t str| match line.split('"').nth(1) {
        Some(name) => Ok(name),
        None => descriptor.refused(format!("its extent {line:?} has no file, which QEMU does not support")),
    };
    text.lines().filter(is_extent).map(name).collect()
}

/// The extents of `disk.vmdk` are `disk-flat.vmdk`, `disk-s001.vmdk` and so on.
fn check_extent_name(descriptor: &ReadFile, name: &str, path: &Path, any_name: bool) -> Result<()> {
    let stem = descriptor.path.file_stem().unwrap_or_default().to_string_lossy();
    let part = name.strip_prefix(&format!("{stem}-")).and_then(|rest| rest.strip_suffix(".vmdk"));
    let is_numbered = |part: &str| part.strip_prefix(['s', 'f']).is_some_and(|number| number.parse::<u32>().is_ok());
    if !any_name && !part.is_some_and(|part| part == "flat" || is_numbered(part)) {
        return descriptor
            .refused(format!("its extent {name:?} is not named after it: --allow-backing reads it anyway"));
    }
    if std::fs::symlink_metadata(path).is_ok_and(|found| !found.is_file()) {
        return descriptor.refused(format!("its extent {name:?} is a link, or not a regular file"));
    }
    Ok(())
}
