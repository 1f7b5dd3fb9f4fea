//! What lies on a disk that a node is to use.

use super::Finding;
use crate::init::files::NODE_USER;
use crate::limits::DISK_HEAD;
use levee_format::partition::{SUPERBLOCK_MAGIC, find_start};
use levee_proto::BLOCK_SIZE;
use nix::unistd::{Group, User};
use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

/// Where a superblock has the number of shards: see docs/internals/disk-format.md.
const SHARDS_AT: usize = 76;
/// Copies of the superblock, a block each.
const SUPERBLOCKS: usize = 2;

/// What was found at the beginning of a disk.
#[derive(Debug, PartialEq, Eq)]
enum Content {
    Nothing,
    /// A Levee disk with so many shards.
    Levee(u16),
    Something,
}

pub fn look(path: &Path, cores: usize) -> Finding {
    let what = format!("disk {}", path.display());
    let format = format!("levee-stored format {} --cores {cores}", levee_file::quoted(path));
    let metadata = match std::fs::metadata(path) {
        Ok(metadata) => metadata,
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            let hint = if path.starts_with("/dev") {
                "look for its name with lsblk".into()
            } else {
                format!("{format} --size SIZE")
            };
            return Finding::missing(what, "is not there", hint);
        }
        Err(e) => return Finding::missing(what, e.to_string(), "run this as root"),
    };
    if !metadata.is_file() && !metadata.file_type().is_block_device() {
        return Finding::missing(what, "is neither a file nor a block device", "name another one in the configuration");
    }
    match content(path, &metadata) {
        Ok(Content::Levee(shards)) if !may_use(&metadata) => Finding::missing(
            what,
            format!("a Levee disk for {shards} core(s), which the user {NODE_USER} may not use"),
            format!("chown {NODE_USER}: {}", levee_file::quoted(path)),
        ),
        Ok(Content::Levee(shards)) => Finding::ok(what, format!("a Levee disk for {shards} core(s)")),
        Ok(Content::Nothing) if metadata.is_file() && metadata.len() == 0 => {
            Finding::missing(what, "empty, and not formatted yet", format!("{format} --size SIZE"))
        }
        Ok(Content::Nothing) => Finding::missing(what, "empty, and not formatted yet", format),
        Ok(Content::Something) => Finding::missing(
            what,
            "holds something that is not Levee's",
            format!("is it the right one? Formatting deletes what is on it: {format} --force"),
        ),
        Err(e) => unusable(what, &e),
    }
}

fn unusable(what: String, error: &io::Error) -> Finding {
    let (detail, to_do) = match error.raw_os_error() {
        Some(libc::EBUSY) => ("is mounted, or part of another device".into(), "name another disk, or unmount it"),
        Some(libc::EINVAL) => {
            ("cannot be read without the page cache".into(), "use a block device, or a file on ext4 or XFS")
        }
        Some(libc::EACCES | libc::EPERM) => ("may not be read".into(), "run this as root"),
        _ => (error.to_string(), "check the device and the kernel's log"),
    };
    Finding::missing(what, detail, to_do)
}

/// Reads the beginning as the daemon will: directly. A busy device is an error unless it is a Levee disk, which its
/// daemon holds exclusively.
fn content(path: &Path, metadata: &Metadata) -> io::Result<Content> {
    let open = |flags| OpenOptions::new().read(true).custom_flags(libc::O_DIRECT | libc::O_CLOEXEC | flags).open(path);
    let file = open(0)?;
    let mut memory = vec![0; DISK_HEAD + BLOCK_SIZE];
    let aligned = memory.as_ptr().align_offset(BLOCK_SIZE);
    let head = &mut memory[aligned..aligned + DISK_HEAD];
    let read = file.read_at(head, 0)?;
    let content = classify(head[..read].get(start_of(path)? as usize..).unwrap_or_default());
    if metadata.file_type().is_block_device() && !matches!(content, Content::Levee(_)) {
        open(libc::O_EXCL)?;
    }
    Ok(content)
}

fn start_of(path: &Path) -> io::Result<u64> {
    let mut file = File::open(path)?;
    let size = file.seek(SeekFrom::End(0))?;
    Ok(find_start(size, |pos, expected| {
        let mut found = vec![0; expected.len()];
        file.read_exact_at(&mut found, pos).is_ok() && found == expected
    }))
}

/// Either of the two superblocks is enough: the daemon writes the other one again.
fn classify(head: &[u8]) -> Content {
    let copies = head.chunks(BLOCK_SIZE).take(SUPERBLOCKS).filter(|copy| copy.starts_with(&SUPERBLOCK_MAGIC));
    if let Some(shards) = copies.filter_map(|copy| copy.get(SHARDS_AT..)?.first_chunk()).next() {
        return Content::Levee(u16::from_le_bytes(*shards));
    }
    if head.iter().all(|byte| *byte == 0) { Content::Nothing } else { Content::Something }
}

/// Whether the services' user may read and write it; if there is no such user, nobody asks.
fn may_use(metadata: &Metadata) -> bool {
    let Ok(Some(user)) = User::from_name(NODE_USER) else { return true };
    let disk = Group::from_name("disk").ok().flatten().map(|group| group.gid.as_raw());
    let (mode, gid) = (metadata.mode(), metadata.gid());
    let as_owner = metadata.uid() == user.uid.as_raw() && mode & 0o600 == 0o600;
    let as_member = (gid == user.gid.as_raw() || Some(gid) == disk) && mode & 0o060 == 0o060;
    as_owner || as_member || mode & 0o006 == 0o006
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heads_are_told_apart() {
        assert_eq!(classify(&[0; 4096]), Content::Nothing);
        assert_eq!(classify(&[]), Content::Nothing);
        assert_eq!(classify(b"LEVEEDSK"), Content::Something, "cut short");
        let mut head = [0; 4096];
        head[..8].copy_from_slice(&SUPERBLOCK_MAGIC);
        head[76] = 2;
        assert_eq!(classify(&head), Content::Levee(2));
        head[0] = b'X';
        assert_eq!(classify(&head), Content::Something);
        let second = [[0; 4096], [0; 4096]].concat();
        assert_eq!(classify(&second), Content::Nothing);
        let mut second = second;
        second[4096..4104].copy_from_slice(&SUPERBLOCK_MAGIC);
        second[4096 + 76] = 2;
        assert_eq!(classify(&second), Content::Levee(2), "the first one is lost");
    }
}
