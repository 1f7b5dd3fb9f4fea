//! Reading and writing batches at a volume's socket.

use crate::limits::REPLICATION_STALL;
use anyhow::ensure;
use levee_host::progress::Progress;
use levee_host::transfer::{Device, Job, Refused, Socket, read_ranges};
use levee_proto::api::ByteRange;
use levee_replication::{Batch, Disk, Error, ErrorKind, Result, Run};
use std::path::PathBuf;

pub struct SocketDisk {
    /// Absent while a thread uses it, and after an error.
    device: Option<Device>,
    job: Job,
}

impl SocketDisk {
    pub async fn connect(socket: PathBuf) -> anyhow::Result<SocketDisk> {
        let job = Job::new(Progress::default(), "");
        let mut device = Device::new(&Socket::connect(socket).await?, &job)?;
        device.forbid_reconnects();
        device.stall_timeout = REPLICATION_STALL;
        Ok(SocketDisk { device: Some(device), job })
    }

    async fn on_thread<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Device) -> anyhow::Result<T> + Send + 'static,
    ) -> Result<T> {
        let mut device = self.device.take().ok_or_else(|| Error::failed("an earlier request has failed"))?;
        let done = tokio::task::spawn_blocking(move || work(&mut device).map(|value| (device, value))).await;
        let (device, value) = done.map_err(anyhow::Error::from).and_then(|done| done).map_err(|error| {
            Error::new(if error.is::<Refused>() { ErrorKind::Io } else { ErrorKind::Failed }, format!("{error:#}"))
        })?;
        self.device = Some(device);
        Ok(value)
    }
}

impl Drop for SocketDisk {
    fn drop(&mut self) {
        self.job.cancel();
    }
}

impl Disk for SocketDisk {
    async fn read(&mut self, ranges: Vec<ByteRange>) -> Result<Vec<u8>> {
        self.on_thread(move |device| read(device, &ranges)).await
    }

    async fn write(&mut self, batch: Batch) -> Result<()> {
        self.on_thread(move |device| write(device, &batch)).await
    }
}

fn read(device: &mut Device, ranges: &[ByteRange]) -> anyhow::Result<Vec<u8>> {
    let mut data = Vec::with_capacity(ranges.iter().map(|range| range.length as usize).sum());
    read_ranges(device, ranges.iter().map(|range| range.offset..range.offset + range.length), None, |_, bytes| {
        data.extend_from_slice(&bytes);
        true
    })?;
    Ok(data)
}

/// The batch was checked. Acknowledged writes are durable, so it needs no flush.
fn write(device: &mut Device, batch: &Batch) -> anyhow::Result<()> {
    let mut data = &batch.data[..];
    for run in &batch.runs {
        let (start, end) = run.bounds();
        ensure!(end <= device.capacity(), "its gateway does not know its size yet");
        if let Run::Zeros(..) = run {
            device.zero(start, end)?;
            continue;
        }
        let (own, rest) = data.split_at((end - start) as usize);
        data = rest;
        device.write(start, own)?;
    }
    while !device.is_idle() {
        device.turn()?;
    }
    Ok(())
}
