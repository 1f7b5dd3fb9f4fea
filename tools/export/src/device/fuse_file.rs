//! A FUSE file system whose root is one file with the content of a disk. Nothing of it is cached.

use crate::buffers;
use crate::disk::Disk;
use crate::job::{Command, Kind};
use crate::limits::{BLOCK, DEVICE_DEPTH, SECTOR};
use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, INodeNo, InitFlags, KernelConfig,
    LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyEmpty, ReplyOpen, ReplyWrite, Request, WriteFlags,
};
use nix::libc::{FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE, FALLOC_FL_ZERO_RANGE};
use std::time::{Duration, UNIX_EPOCH};

pub struct DiskFile(pub Disk);

impl Filesystem for DiskFile {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> std::io::Result<()> {
        // A kernel that refuses these only sends fewer requests at a time.
        let _ = config.add_capabilities(InitFlags::FUSE_ASYNC_DIO);
        let _ = config.set_max_background(DEVICE_DEPTH);
        Ok(())
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let attributes = FileAttr {
            ino,
            size: self.0.size(),
            blocks: self.0.size() / SECTOR,
            atime: UNIX_EPOCH,
            mtime: UNIX_EPOCH,
            ctime: UNIX_EPOCH,
            crtime: UNIX_EPOCH,
            kind: FileType::RegularFile,
            perm: 0o600,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            flags: 0,
            blksize: BLOCK,
        };
        // The volume may grow at any time.
        reply.attr(&Duration::ZERO, &attributes);
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        reply.opened(FileHandle(0), FopenFlags::FOPEN_DIRECT_IO | FopenFlags::FOPEN_PARALLEL_DIRECT_WRITES);
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        len: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        self.0.submit(Command::new(Kind::Read, offset, len.into()), |outcome| match outcome {
            Ok(data) => {
                reply.data(&data);
                buffers::recycle(data);
            }
            Err(errno) => reply.error(Errno::from_i32(errno as i32)),
        });
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let len = data.len() as u32;
        self.0.submit(Command::write(offset, buffers::copy_of(data)), move |outcome| match outcome {
            Ok(_) => reply.written(len),
            Err(errno) => reply.error(Errno::from_i32(errno as i32)),
        });
    }

    fn fsync(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        // The kernel then completes all flushes itself. Setting the loop device to write-through instead would also
        // affect its next user, whose file may need them.
        reply.error(Errno::ENOSYS);
    }

    fn fallocate(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        offset: u64,
        len: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        // The loop driver also punches holes to write zeros. A discard would leave partial blocks as they are.
        let unmap = match mode.bits() & !FALLOC_FL_KEEP_SIZE {
            FALLOC_FL_PUNCH_HOLE => true,
            FALLOC_FL_ZERO_RANGE => false,
            _ => return reply.error(Errno::EOPNOTSUPP),
        };
        self.0.submit(Command::new(Kind::Zero { unmap }, offset, len), |outcome| match outcome {
            Ok(_) => reply.ok(),
            Err(errno) => reply.error(Errno::from_i32(errno as i32)),
        });
    }
}
