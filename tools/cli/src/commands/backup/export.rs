//! `levee backup export`: writes a backup to a file, a device or a pipe. It contacts no cluster.

use super::create::QUEUE;
use super::open::open;
use crate::cli::{self, TargetFile};
use crate::commands::transfer::{Target, Transferred, format_of, report_export};
use crate::output::Output;
use anyhow::{Context, Result};
use levee_backup::{BLOCK, OnDamage, Piece};
use levee_host::progress::Update;
use levee_host::signals::Signals;
use levee_host::transfer::{Job, Moved};
use levee_image::{Checksum, Writer, data_runs};
use tokio::sync::mpsc::{Receiver, channel};
use tokio::sync::oneshot;

pub async fn export(repository: &cli::Repository, name: &str, target: &TargetFile, out: &Output) -> Result<()> {
    format_of(target)?;
    let repository = open(repository, out).await?;
    let backup = repository.backup(name).await?;
    let target = Target::open(target, backup.disk.size, out).await?;
    let (file, format, is_stdout, failure) = (target.path.clone(), target.format, target.is_stdout, target.failure());
    let mut signals = Signals::install()?;
    let (part, create) = target.begin()?;
    let (size, job) = (backup.disk.size, out.job(format!("exporting {name}")));
    let written = async {
        let writer = create(size)?;
        let ((sender, pieces), job) = (channel(QUEUE), job.clone());
        let writing = apart(move || write(writer, pieces, size, &job))?;
        let read = repository.read_in_order(&backup, OnDamage::Fail, sender).await;
        // Where writing has failed, reading has come to an early end.
        let (writer, moved) = writing.await??;
        read?;
        apart(move || writer.finish())?.await??;
        anyhow::Ok(moved)
    };
    let written = tokio::select! {
        written = written => written,
        () = signals.next() => Err(anyhow::anyhow!("interrupted")),
    };
    job.progress.report(Update::Done);
    let moved = written.context(failure)?;
    part.map(|part| part.keep()).transpose()?;
    let told = Transferred::new(name, &file, format, &moved);
    report_export(&told, format!("{} holds the disk of backup {name}: {}.", told.file, told.amounts()), is_stdout, out)
}

/// Not a thread of the runtime, which would wait at exit for one that is blocked on a pipe.
fn apart<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<oneshot::Receiver<T>> {
    let (sender, done) = oneshot::channel();
    std::thread::Builder::new().spawn(move || drop(sender.send(work())))?;
    Ok(done)
}

fn write(mut writer: Writer, mut pieces: Receiver<Piece>, size: u64, job: &Job) -> Result<(Writer, Moved)> {
    let (mut checksum, mut data) = (Checksum::default(), 0);
    job.begin(size);
    while let Some(Piece { offset, bytes }) = pieces.blocking_recv() {
        writer.write(offset, &bytes)?;
        checksum.add(offset, &bytes);
        data += data_runs(&bytes, BLOCK).map(|run| run.len() as u64).sum::<u64>();
        job.progress.report(Update::Position(offset + bytes.len() as u64));
    }
    Ok((writer, Moved { size, data, checksum: checksum.finish(size) }))
}
