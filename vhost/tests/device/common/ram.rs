//! A disk in memory. It declines every third request for its fast path, and has half of the other reads repeated.

use std::cell::{Cell, RefCell};

use levee_buffer::Bytes;
use levee_proto::wire::Crcs;
use levee_vhost::{BlockDevice, CompletionQueue, IoError, ReadData, Units};

pub struct RamDisk {
    data: RefCell<Vec<u8>>,
    read_only: bool,
    offers: Cell<u8>,
}

impl RamDisk {
    pub fn new(capacity: usize) -> Self {
        RamDisk { data: RefCell::new(vec![0; capacity]), read_only: false, offers: Cell::new(0) }
    }

    /// A disk full of `byte` that nobody may even ask to change.
    pub fn read_only(capacity: usize, byte: u8) -> Self {
        RamDisk { data: RefCell::new(vec![byte; capacity]), read_only: true, offers: Cell::new(0) }
    }

    fn accept(&self) -> Option<u8> {
        Some(self.offers.replace((self.offers.get() + 1) % 3)).filter(|turn| *turn < 2)
    }

    fn changing(&self) {
        assert!(!self.read_only, "a change has come through to a read-only disk");
    }

    fn fill_with_zeroes(&self, offset: u64, len: u64) {
        self.changing();
        self.data.borrow_mut()[offset as usize..(offset + len) as usize].fill(0);
    }
}

impl BlockDevice for RamDisk {
    type Trace = ();

    fn capacity(&self) -> u64 {
        self.data.borrow().len() as u64
    }

    fn is_read_only(&self) -> bool {
        self.read_only
    }

    fn id(&self) -> String {
        "ram-disk".to_owned()
    }

    fn start_read(&self, offset: u64, len: usize, queue: &CompletionQueue<Self>, tag: usize) -> Option<usize> {
        let (turn, completer) = (self.accept()?, queue.completer(tag));
        if turn == 0 {
            completer.complete((Bytes::copy_from_slice(&self.data.borrow()[offset as usize..][..len]).into(), ()));
        }
        Some(0)
    }

    fn start_write(
        &self,
        offset: u64,
        len: usize,
        copy: impl FnOnce(Option<Units>) -> Option<(Bytes, Option<Crcs>)>,
        queue: &CompletionQueue<Self>,
        tag: usize,
    ) -> Option<usize> {
        self.changing();
        self.accept()?;
        self.data.borrow_mut()[offset as usize..][..len].copy_from_slice(&copy(None)?.0);
        queue.completer(tag).complete((ReadData::default(), ()));
        Some(0)
    }

    async fn read(&self, offset: u64, len: usize, _trace: &()) -> Result<ReadData, IoError> {
        Ok(Bytes::copy_from_slice(&self.data.borrow()[offset as usize..offset as usize + len]).into())
    }

    async fn write(&self, offset: u64, data: Bytes, _crcs: Option<Crcs>, _trace: &()) -> Result<(), IoError> {
        self.changing();
        self.data.borrow_mut()[offset as usize..offset as usize + data.len()].copy_from_slice(&data);
        Ok(())
    }

    async fn discard(&self, offset: u64, len: u64) -> Result<(), IoError> {
        self.fill_with_zeroes(offset, len);
        Ok(())
    }

    async fn write_zeroes(&self, offset: u64, len: u64, _unmap: bool) -> Result<(), IoError> {
        self.fill_with_zeroes(offset, len);
        Ok(())
    }

    async fn flush(&self) -> Result<(), IoError> {
        Ok(())
    }
}
