//! Formats a device so that an interruption leaves nothing that could be taken for somebody's data.
//!
//! The first block is marked, then the rest of a new file system is copied, and then its first block replaces the
//! mark. Both ext4 and XFS have their superblock there, and a block is written atomically.

use crate::file_system::{FileSystem, Scratch};
use crate::program::run;
use anyhow::{Context, Result};
use levee_proto::BLOCK_SIZE;
use nix::errno::Errno;
use nix::unistd::{Whence, lseek};
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

type Block = [u8; BLOCK_SIZE];

const MARK: &[u8] = b"Levee is formatting this volume\n";

fn marked_block() -> Block {
    std::array::from_fn(|at| MARK[at % MARK.len()])
}

fn read_block(file: &File, offset: u64) -> io::Result<Block> {
    let mut block = [0; BLOCK_SIZE];
    file.read_exact_at(&mut block, offset).map(|()| block)
}

pub fn size(device: &Path) -> Result<u64> {
    let end = File::open(device).and_then(|mut file| file.seek(SeekFrom::End(0)));
    end.with_context(|| format!("cannot read the size of {}", device.display()))
}

/// Formats the device if an earlier attempt was interrupted, or if its volume is blank. Returns whether it did.
pub fn if_blank(device: &Path, file_system: FileSystem, is_blank: impl FnOnce() -> Result<bool>) -> Result<bool> {
    let target = File::options().read(true).write(true).open(device)?;
    // The cluster does not know about data in the page cache.
    target.sync_all()?;
    let first = read_block(&target, 0)?;
    if first == marked_block() {
        run(Command::new("blkdiscard").arg("--force").arg(format!("--offset={BLOCK_SIZE}")).arg(device))?;
    } else if first != [0; BLOCK_SIZE] || !is_blank()? {
        return Ok(false);
    }
    let Scratch(source) = Scratch::new(file_system, size(device)?)?;
    target.write_all_at(&marked_block(), 0)?;
    target.sync_all()?;
    copy_after_first_block(&source, &target)?;
    target.sync_all()?;
    target.write_all_at(&read_block(&source, 0)?, 0)?;
    target.sync_all()?;
    Ok(true)
}

fn copy_after_first_block(source: &File, target: &File) -> io::Result<()> {
    const BLOCK: u64 = BLOCK_SIZE as u64;
    let mut offset = 0;
    loop {
        offset = match lseek(source, (offset + BLOCK).cast_signed(), Whence::SeekData) {
            Err(Errno::ENXIO) => return Ok(()),
            data => data?.cast_unsigned() / BLOCK * BLOCK,
        };
        let block = read_block(source, offset)?;
        if block != [0; BLOCK_SIZE] {
            target.write_all_at(&block, offset)?;
        }
    }
}
