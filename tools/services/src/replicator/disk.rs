//! Reading and writing batches at a volume's socket.

use crate::limits::REPLICATION_STALL;
use anyhow::ensure;
use levee_host::limits::TRANSFER_PIECE;
use levee_host::progress::Progress;
use levee_host::transfer::{Device, Job, Refused, Socket};
use levee_proto::api::ByteRange;
use levee_replication::{Batch, Disk, Error, ErrorKind, Result, Run};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Bytes of zeros between two signs of progress.
const ZERO_STEP: u64 = 256 << 20;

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
        Ok(SocketDisk { device: Some(device), job })
    }

    async fn on_thread<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Device, &AtomicBool) -> anyhow::Result<T> + Send + 'static,
    ) -> Result<T> {
        let mut device = self.device.take().ok_or_else(|| Error::failed("an earlier request has failed"))?;
        let has_progressed = Arc::new(AtomicBool::new(false));
        let progress = has_progressed.clone();
        let mut task = tokio::task::spawn_blocking(move || work(&mut device, &progress).map(|value| (device, value)));
        let done = loop {
            match tokio::time::timeout(REPLICATION_STALL, &mut task).await {
                Ok(done) => break done,
                Err(_) if has_progressed.swap(false, Relaxed) => {}
                Err(_) => return Err(Error::failed("its requests wait, as on a full cluster: see `levee doctor`")),
            }
        };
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
        self.on_thread(move |device, _| read(device, &ranges)).await
    }

    async fn write(&mut self, batch: Batch) -> Result<()> {
        self.on_thread(move |device, has_progressed| write(device, &batch, has_progressed)).await
    }
}

fn read(device: &mut Device, ranges: &[ByteRange]) -> anyhow::Result<Vec<u8>> {
    let mut data = vec![0; ranges.iter().map(|range| range.length as usize).sum()];
    let pieces = ranges.iter().flat_map(|range| {
        let end = range.offset + range.length;
        (range.offset..end).step_by(TRANSFER_PIECE).map(move |at| (at, TRANSFER_PIECE.min((end - at) as usize)))
    });
    // Where each request in flight belongs in `data`, by its offset.
    let (mut pieces, mut in_flight, mut filled) = (pieces.peekable(), BTreeMap::new(), 0);
    while pieces.peek().is_some() || !device.is_idle() {
        while let Some(tag) = device.free_slot()
            && let Some((offset, length)) = pieces.next()
        {
            device.read(tag, offset, length);
            in_flight.insert(offset, filled..filled + length);
            filled += length;
        }
        for (tag, offset) in device.turn()? {
            let place = in_flight.remove(&offset).expect("the ranges do not overlap");
            data[place.clone()].copy_from_slice(&device.data(tag, place.len()));
        }
    }
    Ok(data)
}

/// The batch was checked. Acknowledged writes are durable, so it needs no flush.
fn write(device: &mut Device, batch: &Batch, has_progressed: &AtomicBool) -> anyhow::Result<()> {
    let mut data = &batch.data[..];
    for run in &batch.runs {
        let (start, end) = run.bounds();
        ensure!(end <= device.capacity(), "its gateway does not know its size yet");
        if let Run::Zeros(..) = run {
            for at in (start..end).step_by(ZERO_STEP as usize) {
                device.zero(at, end.min(at + ZERO_STEP))?;
                has_progressed.store(true, Relaxed);
            }
            continue;
        }
        let (own, rest) = data.split_at((end - start) as usize);
        data = rest;
        for (offset, piece) in (start..).step_by(TRANSFER_PIECE).zip(own.chunks(TRANSFER_PIECE)) {
            device.write(offset, piece)?;
        }
    }
    while !device.is_idle() {
        device.turn()?;
    }
    Ok(())
}
