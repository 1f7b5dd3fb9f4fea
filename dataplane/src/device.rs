//! A volume as a block device for virtual machines.

use crate::stats::IoStats;
use bytes::Bytes;
use levee_core::gateway::{Cluster, Failure, Gateway, Trace};
use levee_core::ports::Runtime;
use levee_proto::wire::Crcs;
use levee_vhost::{Answered, BlockDevice, IoError, ReadData};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The gateway of a volume behind a vhost-user device.
pub struct VolumeDevice<R: Runtime, C: Cluster> {
    pub gateway: Gateway<R, C>,
    pub clock: R,
    /// Shown to the guest as the disk's serial number.
    pub serial: String,
    pub stats: Rc<IoStats>,
    /// As in [`BlockDevice::content`].
    pub content: u128,
}

impl<R: Runtime, C: Cluster> VolumeDevice<R, C> {
    fn check_writable(&self) -> Result<(), IoError> {
        if self.gateway.is_read_only() { Err(IoError::Failed) } else { Ok(()) }
    }

    /// Counts a request as waiting until it has ended.
    async fn waited<T>(&self, io: Pin<&mut impl Future<Output = Result<T, Failure>>>) -> Result<T, IoError> {
        let _pending = self.stats.begin(self.clock.recently());
        io.await.map_err(|failure| match failure {
            Failure::Stopped(_) => IoError::Stopped,
            Failure::Lost => IoError::Failed,
        })
    }

    async fn give_back(
        &self,
        bytes: u64,
        io: Pin<&mut impl Future<Output = Result<(), Failure>>>,
    ) -> Result<(), IoError> {
        self.check_writable()?;
        let begin = Instant::now();
        self.waited(io).await?;
        self.stats.discarded(bytes, begin.elapsed());
        Ok(())
    }
}

impl<R: Runtime, C: Cluster> BlockDevice for VolumeDevice<R, C> {
    type Trace = Trace;

    fn capacity(&self) -> u64 {
        self.gateway.size()
    }

    fn is_read_only(&self) -> bool {
        self.gateway.is_read_only()
    }

    fn id(&self) -> String {
        self.serial.clone()
    }

    fn content(&self) -> u128 {
        self.content
    }

    fn now(&self) -> Duration {
        self.clock.now()
    }

    async fn read(&self, offset: u64, len: usize, trace: &Trace) -> Result<ReadData, IoError> {
        self.waited(pin!(self.gateway.read_traced(offset, len, trace))).await
    }

    fn wants_checksums(&self) -> bool {
        !self.gateway.is_encrypted()
    }

    async fn write(&self, offset: u64, data: Bytes, crcs: Option<Crcs>, trace: &Trace) -> Result<(), IoError> {
        self.check_writable()?;
        self.waited(pin!(self.gateway.write_traced(offset, data, crcs, trace))).await
    }

    fn answered(&self, request: &Answered, trace: &Trace) {
        self.stats.answered(request, trace);
    }

    async fn discard(&self, offset: u64, len: u64) -> Result<(), IoError> {
        self.give_back(len, pin!(self.gateway.discard(offset, len))).await
    }

    async fn write_zeroes(&self, offset: u64, len: u64, _unmap: bool) -> Result<(), IoError> {
        self.give_back(len, pin!(self.gateway.write_zeroes(offset, len))).await
    }

    /// Nothing to do: every write that was answered is durable on enough copies.
    async fn flush(&self) -> Result<(), IoError> {
        if self.gateway.stopped().is_some() { Err(IoError::Stopped) } else { Ok(()) }
    }
}
