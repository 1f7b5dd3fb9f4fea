//! A volume as a block device for virtual machines.

use crate::stats::IoStats;
use levee_buffer::Bytes;
use levee_core::control::{Admission, Writers};
use levee_core::gateway::{Cluster, Failure, Gateway, Trace};
use levee_core::ports::Runtime;
use levee_proto::api::{Claim, Claimed, FrontEndId, OpenedVolume};
use levee_proto::wire::Crcs;
use levee_vhost::{Answered, BlockDevice, CompletionQueue, IoError, LastWriter, ReadData, Units};
use std::cell::{Cell, OnceCell};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The gateway of a volume behind a vhost-user device.
pub struct VolumeDevice<R: Runtime, C: Cluster> {
    /// Empty while the other node of a migration serves the volume.
    pub gateway: OnceCell<Gateway<R, C>>,
    /// Writes fail instead of waiting for space: the user is an iSCSI target.
    pub fails_when_full: Cell<bool>,
    pub admission: Rc<Admission<R>>,
    pub writers: Rc<Writers<R>>,
    /// A copy of [`Writers::last`] for the protocol thread.
    pub last_writer: LastWriter,
    /// Bytes, until there is a gateway.
    pub first_size: u64,
    pub clock: R,
    /// Shown to the guest as the disk's serial number.
    pub serial: String,
    pub stats: Rc<IoStats>,
    /// As in [`BlockDevice::content`].
    pub content: u128,
}

impl<R: Runtime, C: Cluster> VolumeDevice<R, C> {
    /// Lets requests through to the gateway of an attachment.
    pub fn open(&self, gateway: &Gateway<R, C>, opened: &OpenedVolume, attachment: Claimed) {
        self.gateway.get_or_init(|| gateway.clone());
        self.fails_when_full.set(opened.confirm_reads);
        self.writers.open(opened.epoch, opened.writer);
        self.last_writer.set(self.writers.last());
        self.admission.open(attachment);
    }

    /// The gateway for a request. This waits only during a migration, and for a front end's first write.
    async fn admitted(&self, modifies: bool) -> Result<&Gateway<R, C>, IoError> {
        if !self.admission.is_free() {
            let claim = if modifies { Claim::Write } else { Claim::Read };
            // The box keeps the futures of all other requests small.
            Box::pin(self.admission.admit(claim)).await.map_err(|_| IoError::Stopped)?;
        }
        let gateway = self.gateway.get().filter(|it| !(modifies && it.is_read_only())).ok_or(IoError::Failed)?;
        if modifies && !self.writers.is_free() {
            Box::pin(self.admit_writer(gateway)).await?;
        }
        Ok(gateway)
    }

    async fn admit_writer(&self, gateway: &Gateway<R, C>) -> Result<(), IoError> {
        let _pending = self.stats.begin(self.clock.recently());
        let admitted = self.writers.admit();
        self.last_writer.set(self.writers.last());
        admitted.await.map_err(|why| {
            // This ends the connection. If the volume is still attached here, it is opened again.
            gateway.stop(&why.0);
            IoError::Stopped
        })
    }

    /// Counts a request as waiting until it has ended.
    async fn waited<T>(&self, io: Pin<&mut impl Future<Output = Result<T, Failure>>>) -> Result<T, IoError> {
        let _pending = self.stats.begin(self.clock.recently());
        io.await.map_err(|failure| match failure {
            Failure::Stopped(_) => IoError::Stopped,
            Failure::Lost => IoError::Failed,
        })
    }

    /// The same for a request that may need space.
    async fn written(
        &self,
        gateway: &Gateway<R, C>,
        io: Pin<&mut impl Future<Output = Result<(), Failure>>>,
    ) -> Result<(), IoError> {
        match self.fails_when_full.get() {
            true => Box::pin(gateway.unless_full(pin!(self.waited(io)))).await.unwrap_or(Err(IoError::NoSpace)),
            false => self.waited(io).await,
        }
    }

    async fn give_back(
        &self,
        bytes: u64,
        io: Pin<&mut impl Future<Output = Result<(), Failure>>>,
    ) -> Result<(), IoError> {
        let begin = Instant::now();
        self.waited(io).await?;
        self.stats.discarded(bytes, begin.elapsed());
        Ok(())
    }
}

impl<R: Runtime, C: Cluster> BlockDevice for VolumeDevice<R, C> {
    type Trace = Trace;

    fn capacity(&self) -> u64 {
        self.gateway.get().map_or(self.first_size, Gateway::size)
    }

    fn is_read_only(&self) -> bool {
        self.gateway.get().is_some_and(Gateway::is_read_only)
    }

    fn id(&self) -> String {
        self.serial.clone()
    }

    fn content(&self) -> u128 {
        self.content
    }

    fn last_writer(&self) -> LastWriter {
        self.last_writer.clone()
    }

    fn front_end_started(&self, front_end: FrontEndId) {
        self.writers.started(front_end);
    }

    fn guest_arrived(&self) {
        if !self.admission.is_free() {
            let admission = self.admission.clone();
            self.clock.spawn(async move { admission.admit_guest().await });
        }
    }

    fn now(&self) -> Duration {
        self.clock.now()
    }

    fn recently(&self) -> Duration {
        self.clock.recently()
    }

    fn prefetch(&self, offsets: impl Iterator<Item = u64> + Clone) {
        if let Some(gateway) = self.gateway.get() {
            gateway.prefetch(offsets);
        }
    }

    fn start_read(&self, offset: u64, len: usize, queue: &CompletionQueue<Self>, tag: usize) -> Option<usize> {
        let gateway = self.gateway.get().filter(|_| self.admission.is_free())?;
        gateway.start_read(offset, len, queue, tag).then(|| self.stats.start(self.clock.recently()))
    }

    fn start_write(
        &self,
        offset: u64,
        len: usize,
        copy: impl FnOnce(Option<Units>) -> Option<(Bytes, Option<Crcs>)>,
        queue: &CompletionQueue<Self>,
        tag: usize,
    ) -> Option<usize> {
        let gateway = self.gateway.get().filter(|_| self.admission.is_free() && self.writers.is_free())?;
        // A write of the fast path cannot be dropped.
        (!self.fails_when_full.get()).then_some(())?;
        gateway.start_write(offset, len, copy, queue, tag).then(|| self.stats.start(self.clock.recently()))
    }

    fn release(&self, token: usize) {
        self.stats.end(token);
    }

    async fn read(&self, offset: u64, len: usize, trace: &Trace) -> Result<ReadData, IoError> {
        let gateway = self.admitted(false).await?;
        self.waited(pin!(gateway.read_traced(offset, len, trace))).await
    }

    fn wants_checksums(&self) -> bool {
        self.gateway.get().is_some_and(|gateway| !gateway.is_encrypted())
    }

    async fn write(&self, offset: u64, data: Bytes, crcs: Option<Crcs>, trace: &Trace) -> Result<(), IoError> {
        let gateway = self.admitted(true).await?;
        self.written(gateway, pin!(gateway.write_traced(offset, data, crcs, trace))).await
    }

    fn answered(&self, request: &Answered, trace: &Trace) {
        self.stats.answered(request, trace);
    }

    async fn discard(&self, offset: u64, len: u64) -> Result<(), IoError> {
        let gateway = self.admitted(true).await?;
        self.give_back(len, pin!(gateway.discard(offset, len))).await
    }

    async fn write_zeroes(&self, offset: u64, len: u64, _unmap: bool) -> Result<(), IoError> {
        let gateway = self.admitted(true).await?;
        self.give_back(len, pin!(gateway.write_zeroes(offset, len))).await
    }

    async fn flush(&self) -> Result<(), IoError> {
        let Some(gateway) = self.gateway.get() else { return Ok(()) };
        gateway.flush().await.map_err(|_| IoError::Stopped)
    }
}
