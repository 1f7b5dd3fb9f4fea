//! Reading and writing batches at a volume's socket.

use crate::limits::{REPLICATION_PAUSE, REPLICATION_STALL};
use anyhow::ensure;
use levee_api_client::MetaClient;
use levee_host::progress::Progress;
use levee_host::transfer::{Device, Grants, Job, Paused, Refused, Socket, read_ranges};
use levee_proto::api::ByteRange;
use levee_replication::{Batch, Disk, Error, ErrorKind, Result, Run};
use std::path::PathBuf;
use std::rc::Rc;

pub struct SocketDisk {
    /// Absent while a thread uses it, and after an error.
    device: Option<Device>,
    job: Job,
    grants: Grants,
    meta: Rc<MetaClient>,
    volume: String,
}

impl SocketDisk {
    pub async fn connect(socket: PathBuf, meta: Rc<MetaClient>, volume: &str) -> anyhow::Result<SocketDisk> {
        let (job, (socket, grants)) = (Job::new(Progress::default(), ""), Socket::connect(socket).await?);
        let mut device = Device::new(&socket, &job)?;
        device.forbid_reconnects();
        (device.stall_timeout, device.pause_timeout) = (REPLICATION_STALL, REPLICATION_PAUSE);
        Ok(SocketDisk { device: Some(device), job, grants, meta, volume: volume.into() })
    }
}

async fn on_thread<T: Send + 'static>(
    slot: &mut Option<Device>,
    work: impl FnOnce(&mut Device) -> anyhow::Result<T> + Send + 'static,
) -> Result<T> {
    let mut device = slot.take().ok_or_else(|| Error::failed("an earlier request has failed"))?;
    let done = tokio::task::spawn_blocking(move || work(&mut device).map(|value| (device, value))).await;
    let (device, value) = done.map_err(anyhow::Error::from).and_then(|done| done).map_err(|error| {
        let kind = match () {
            () if error.is::<Refused>() => ErrorKind::Io,
            () if error.is::<Paused>() => ErrorKind::Full,
            () => ErrorKind::Failed,
        };
        Error::new(kind, format!("{error:#}"))
    })?;
    *slot = Some(device);
    Ok(value)
}

impl Drop for SocketDisk {
    fn drop(&mut self) {
        self.job.cancel();
    }
}

impl Disk for SocketDisk {
    async fn read(&mut self, ranges: Vec<ByteRange>) -> Result<Vec<u8>> {
        on_thread(&mut self.device, move |device| read(device, &ranges)).await
    }

    async fn write(&mut self, batch: Batch, replaces: bool) -> Result<()> {
        tokio::select! {
            written = on_thread(&mut self.device, move |device| write(device, &batch)) => written,
            never = self.grants.serve(&self.meta, &self.volume, replaces) => match never {},
        }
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
    device.wait_until_idle()
}
