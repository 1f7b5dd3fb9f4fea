//! `fixture-writer SOCKET MODEL LABEL KIND:OFFSET:LENGTH...`: applies the same requests to a volume and to a raw file.
//! KIND is `write`, `write-blank` (data that is all zeros), `discard` or `zero`. `tests/compatibility/make-fixtures`
//! uses it.
//!
//! Each written sector names the label and its offset: the data compresses well, and no two sectors are equal.

use anyhow::{Context, Result, bail, ensure};
use levee_frontend::{FrontEnd, FrontEndOptions, Operation, Shape};
use levee_proto::units::parse_size;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

const SECTOR: usize = 512;
const MAX_WRITE: usize = 1 << 20;
const MAX_ZEROES: usize = 64 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [socket, model, label, requests @ ..] = args.as_slice() else {
        bail!("usage: fixture-writer SOCKET MODEL LABEL KIND:OFFSET:LENGTH...");
    };
    let model = File::options().write(true).open(model).with_context(|| format!("cannot open {model}"))?;
    let mut front = FrontEnd::connect(FrontEndOptions { socket: socket.into(), queues: 1, max_data: MAX_WRITE })?;
    for request in requests {
        apply(&mut front, &model, label, request).with_context(|| format!("request {request}"))?;
    }
    front.close()
}

fn apply(front: &mut FrontEnd, model: &File, label: &str, request: &str) -> Result<()> {
    let [kind, offset, len] = request.split(':').collect::<Vec<_>>()[..] else { bail!("use KIND:OFFSET:LENGTH") };
    let size = |text| parse_size(text).map_err(anyhow::Error::msg);
    let (offset, len) = (size(offset)?, size(len)?);
    let most = if kind.starts_with("write") { MAX_WRITE } else { MAX_ZEROES };
    ensure!(len <= most as u64 && len.is_multiple_of(SECTOR as u64), "use whole sectors, at most {most} bytes");
    let tag = front.free_slot(0).context("no free slot")?;
    let mut data = vec![0; len as usize];
    let operation = match kind {
        "write" => {
            for (at, sector) in (offset..).step_by(SECTOR).zip(data.as_chunks_mut::<SECTOR>().0) {
                sector.copy_from_slice(format!("{:.<SECTOR$.SECTOR$}", format!("{label} at {at}")).as_bytes());
            }
            front.put_data(tag, 0, &data);
            Operation::Write { offset, len: data.len() }
        }
        "write-blank" => {
            front.put_data(tag, 0, &data);
            Operation::Write { offset, len: data.len() }
        }
        "discard" => Operation::Discard { offset, len },
        "zero" => Operation::WriteZeroes { offset, len, unmap: false },
        _ => bail!("the kinds are write, write-blank, discard and zero"),
    };
    front.submit(tag, operation, Shape::default());
    front.kick();
    let (begun, mut done) = (Instant::now(), Vec::new());
    while done.is_empty() {
        ensure!(begun.elapsed() < TIMEOUT, "no completion within {TIMEOUT:?}");
        front.poll(Duration::from_millis(100), &mut done)?;
    }
    ensure!(done[0].status == 0, "it failed with status {}", done[0].status);
    Ok(model.write_all_at(&data, offset)?)
}
