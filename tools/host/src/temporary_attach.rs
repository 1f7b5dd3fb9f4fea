//! Uses a volume on this machine for the time of one command: attached before, and detached after unless a user
//! has taken it over.

use crate::job::{Marked, keep};
use crate::leftovers::{detach_abandoned, settled};
use crate::limits::CANCEL_TIMEOUT;
use crate::nodes::{Place, node_here};
use crate::served::Stage;
use crate::session::VolumeSession;
use crate::signals::Signals;
use crate::transfer::{Grants, Job, Overwrite, Socket};
use crate::{attachment, data_map, diff, gateway};
use anyhow::Context;
use levee_api_client::{ClientError, MetaClient};
use levee_proto::Version;
use levee_proto::api::{ByteRange, DiffVolume, JobKind, StreamProgress, VolumeInfo};
use std::cell::Cell;
use std::path::PathBuf;
use tokio::sync::oneshot;

/// Which volume is used, and where.
pub struct Borrow<'a> {
    pub meta: &'a MetaClient,
    pub volume: &'a str,
    /// What it is used for, as the cluster is told.
    pub kind: JobKind,
    /// It is not all that is to be done with the volume: the mark stays.
    pub goes_on: bool,
    pub place: Place,
    /// The volume as it was when the command decided to overwrite it.
    pub checked: Option<&'a VolumeInfo>,
    /// The version of a snapshot that the volume must still be equal to.
    pub base: Option<Version>,
    /// The work needs [`Borrowed::mapped`].
    pub needs_map: bool,
}

impl<'a> Borrow<'a> {
    pub fn new(meta: &'a MetaClient, volume: &'a str, kind: JobKind, place: Place) -> Borrow<'a> {
        Borrow { meta, volume, kind, goes_on: false, place, checked: None, base: None, needs_map: true }
    }

    /// For an import, which is refused if the volume was replaced or filled since it was `checked`, or if its
    /// unfinished import is another.
    pub fn to_overwrite(meta: &'a MetaClient, checked: &'a VolumeInfo, place: Place) -> Borrow<'a> {
        Borrow { checked: Some(checked), ..Borrow::new(meta, &checked.name, JobKind::Import, place) }
    }

    /// Has `work` done with the volume's socket, on a thread that may block. Signals cancel the job.
    pub async fn run<T: Send + 'static>(
        &self,
        signals: &mut Signals,
        job: &Job,
        work: impl FnOnce(Borrowed) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        self.run_stream(None, signals, job, work).await
    }

    /// The same for the import of a stream. The meta servers record it with [`Job::durable`], and the mark stays until
    /// the snapshot is taken.
    pub async fn run_stream<T: Send + 'static>(
        &self,
        stream: Option<StreamProgress>,
        signals: &mut Signals,
        job: &Job,
        work: impl FnOnce(Borrowed) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let before = self.free().await?;
        let (begun, has_stream) = (Cell::new(false), stream.is_some());
        let marked = Marked::begin_stream(self.meta, &before, self.kind, stream).await?;
        let outcome = self.attached(marked.as_ref(), &before, &begun, signals, job, work).await;
        let Some(marked) = marked else { return outcome };
        let advanced = marked.advance(job.durable()).await;
        let unfinished = before.unfinished_import().is_some();
        match self.kind {
            // Nothing was written, and what was there before is whole.
            JobKind::Import if outcome.is_err() && !begun.get() && !unfinished => marked.end().await?,
            // What has failed half-way leaves something that is no use: the mark says so.
            JobKind::Import if outcome.is_err() || self.goes_on || has_stream => {}
            JobKind::Import => marked.end().await?,
            // It was only read. If the mark stays the cluster takes it away.
            JobKind::Export | JobKind::Copy => drop(marked.end().await),
        }
        outcome.and_then(|done| advanced.map(|()| done))
    }

    async fn attached<T: Send + 'static>(
        &self,
        marked: Option<&Marked<'_>>,
        before: &VolumeInfo,
        begun: &Cell<bool>,
        signals: &mut Signals,
        job: &Job,
        work: impl FnOnce(Borrowed) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let session = self.acquire(marked, before).await?;
        let outcome = tokio::select! {
            borrowed = self.borrowed(&session, before, job) => borrowed,
            revoked = session.revoked(self.meta) => Err(revoked),
            never = keep(marked) => match never {},
            () = signals.next() => Err(anyhow::anyhow!("interrupted")),
        };
        let outcome = match outcome {
            Ok((borrowed, mut grants)) => {
                begun.set(true);
                tokio::select! {
                    outcome = finish(self.meta, signals, job, &session, move || work(borrowed)) => outcome,
                    never = grants.serve(self.meta, self.volume, frees_overwritten(before)) => match never {},
                    never = keep(marked) => match never {},
                }
            }
            Err(e) => Err(e),
        };
        let detached = session.release(self.meta).await;
        outcome.and_then(|done| detached.map(|()| done))
    }

    /// The volume, which nobody uses, unless it was left by a command that was killed, or is a snapshot to which nobody
    /// is connected.
    async fn free(&self) -> anyhow::Result<VolumeInfo> {
        let name = self.volume;
        let before = settled(self.meta, name).await?;
        if let Some(checked) = self.checked {
            anyhow::ensure!(checked.id == before.id, "volume '{name}' was replaced meanwhile");
            before.check_unfinished_import(checked.unfinished_import()).map_err(ClientError::Problem)?;
        }
        anyhow::ensure!(
            !before.is_served_by_target(),
            "volume '{name}' is in use over iSCSI: use a snapshot, or run `levee volume disallow {name} --all`"
        );
        if let (Some(attachment), None) = (attachment::user(&before), &before.job)
            && (!before.read_only || attachment.report.as_ref().is_none_or(|report| report.front_end.connected))
        {
            let node = &attachment.node_name;
            anyhow::ensure!(
                attachment.temporary.is_none(),
                "'{name}' is in use by another command on {node}: try again later, or end that with `levee volume \
                 detach {name} --force`"
            );
            anyhow::bail!(
                "volume '{name}' is in use on {node}: shut its guest down, and run `levee volume detach {name}`"
            );
        }
        Ok(before)
    }

    async fn acquire(&self, marked: Option<&Marked<'_>>, before: &VolumeInfo) -> anyhow::Result<VolumeSession> {
        let (meta, name) = (self.meta, self.volume);
        if before.read_only && attachment::user(before).is_some_and(|found| found.temporary.is_none()) {
            // A snapshot is only read, and its user may come back: it is left as it is found.
            return Ok(VolumeSession::existing(before.clone()));
        }
        // The command that has left it is gone: its job has given way, or its snapshot has stayed without a connection.
        detach_abandoned(meta, before).await?;
        let node = match &self.place.node {
            Some(node) => Some(node.to_string()),
            None => node_here(meta).await?,
        };
        let session = VolumeSession::temporary(meta, name, node, marked, false).await?;
        anyhow::ensure!(
            session.is_owned() || session.volume.attachment_owner().is_none(),
            "'{name}' is in use by another command: try again later"
        );
        anyhow::ensure!(
            session.is_owned() || before.read_only,
            "volume '{name}' has just been attached by somebody else"
        );
        Ok(session)
    }

    async fn borrowed(
        &self,
        session: &VolumeSession,
        before: &VolumeInfo,
        job: &Job,
    ) -> anyhow::Result<(Borrowed, Grants)> {
        // Before the mapping, which may take long: the connection tells other commands that this one is alive.
        let (socket, grants) = Socket::connect(self.socket(session, job).await?).await?;
        let (volume, gateway) = (&session.volume, gateway::find(self.meta, self.volume).await?);
        self.check_unwritten(volume, &gateway).await?;
        // Known only now: what a command before this one had on its way is over since that was detached.
        let is_fresh = self.kind == JobKind::Import && volume.is_fresh() && before.job.is_none();
        let mapped = match () {
            () if is_fresh => Some(Vec::new()),
            () if self.needs_map => data_map::mapped(&gateway, self.volume, volume, &job.progress).await,
            () => None,
        };
        Ok((Borrowed { socket, mapped }, grants))
    }

    /// Repeats the command's checks now that it holds the volume: a whole import may have run since.
    async fn check_unwritten(&self, now: &VolumeInfo, gateway: &gateway::Gateway) -> anyhow::Result<()> {
        let was_empty = self.checked.is_some_and(|then| then.is_fresh() && then.unfinished_import().is_none());
        let is_written = match self.base {
            Some(from) => !diff::ranges(gateway, self.volume, &DiffVolume { from, to: None }).await?.is_empty(),
            None => was_empty && !now.is_fresh(),
        };
        anyhow::ensure!(!is_written, "another command has written to volume '{}' meanwhile", self.volume);
        Ok(())
    }

    async fn socket(&self, session: &VolumeSession, job: &Job) -> anyhow::Result<PathBuf> {
        let served = session.wait(self.meta, Stage::Serving, self.place.timeout, &job.progress).await?;
        let socket = PathBuf::from(&served.socket);
        if !crate::nodes::has_socket(&socket)? {
            let (name, node, path) = (self.volume, &served.node, socket.display());
            anyhow::bail!(
                "volume '{name}' was served by {node}, but its socket {path} is not on this machine: run this on a \
                 machine with a storage daemon, and name it with --node"
            );
        }
        Ok(socket)
    }
}

/// A volume that is served to us.
pub struct Borrowed {
    pub socket: Socket,
    /// Where it may hold anything, in order; `None`: anywhere.
    pub mapped: Option<Vec<ByteRange>>,
}

impl Borrowed {
    pub fn overwrite(self, job: &Job) -> anyhow::Result<Overwrite> {
        Overwrite::new(&self.socket, self.mapped, job)
    }
}

/// Whether the volume has data that nothing else keeps, so that overwriting it takes no more space.
pub fn frees_overwritten(volume: &VolumeInfo) -> bool {
    !volume.is_fresh() && volume.snapshots == 0 && volume.parent.is_none() && volume.replication.is_none()
}

/// Waits for the work to end; a signal or the loss of the attachment makes it end soon.
async fn finish<T: Send + 'static>(
    meta: &MetaClient,
    signals: &mut Signals,
    job: &Job,
    session: &VolumeSession,
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let (sender, mut done) = oneshot::channel();
    // Not a thread of the runtime, which would wait for it at exit.
    std::thread::Builder::new().spawn(move || drop(sender.send(work())))?;
    let outcome = tokio::select! {
        outcome = &mut done => outcome,
        revoked = session.revoked(meta) => {
            job.cancel();
            let _ = tokio::time::timeout(CANCEL_TIMEOUT, done).await;
            return Err(revoked);
        }
        () = signals.next() => {
            job.cancel();
            done.await
        }
    };
    session.confirm(meta, outcome.context("the transfer was interrupted")?).await
}
