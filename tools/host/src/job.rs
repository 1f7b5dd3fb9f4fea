//! Marks a volume for the time that a command works on it, so that the cluster knows what a command that is killed
//! leaves behind.

use crate::attachment::is_connected;
use crate::limits::JOB_WAIT;
use levee_api_client::{ClientError, MetaClient, wait_for};
use levee_proto::api::{BeginJob, JOB_RENEWAL_MS, JobKind, ProblemKind, StreamProgress, VolumeInfo};
use std::convert::Infallible;
use std::time::Duration;
use uuid::Uuid;

/// The name under which the jobs of this process are recorded.
pub fn this_command() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    format!("levee (process {}) on {}", std::process::id(), host.trim())
}

/// Whether a volume that this command has `created` holds nothing that another command has written.
pub fn is_disposable(created: &VolumeInfo, now: &VolumeInfo) -> bool {
    let was_filled = created.is_fresh() && !now.is_fresh();
    created.id == now.id && now.job.as_ref().map_or(!was_filled, |job| job.by == this_command())
}

/// A volume that is marked.
pub struct Marked<'a> {
    meta: &'a MetaClient,
    volume: &'a str,
    request: BeginJob,
}

impl<'a> Marked<'a> {
    /// Refused while another command works on the volume; one that is heard of no more is waited for. None: it cannot
    /// be marked, because it is a snapshot, which is only read. An import is refused if another has begun or ended
    /// since `volume` was read.
    pub async fn begin(
        meta: &'a MetaClient,
        volume: &'a VolumeInfo,
        kind: JobKind,
    ) -> anyhow::Result<Option<Marked<'a>>> {
        Marked::begin_stream(meta, volume, kind, None).await
    }

    /// The same for the import of a stream, whose progress the meta servers record.
    pub async fn begin_stream(
        meta: &'a MetaClient,
        volume: &'a VolumeInfo,
        kind: JobKind,
        stream: Option<StreamProgress>,
    ) -> anyhow::Result<Option<Marked<'a>>> {
        if volume.read_only {
            return Ok(None);
        }
        let request = BeginJob { id: Uuid::new_v4(), kind, by: this_command(), stream };
        let name = volume.name.as_str();
        // Only another import replaces an unfinished one, however long the others wait.
        let may_give_way =
            volume.job.as_ref().is_some_and(|job| kind == JobKind::Import || job.kind != JobKind::Import);
        let (mut conflict, unfinished) = (None, volume.unfinished_import());
        let begin = async || match kind {
            JobKind::Import => meta.begin_import(name, &request, unfinished).await,
            JobKind::Export | JobKind::Copy => meta.begin_job(name, &request).await,
        };
        let begun = wait_for(JOB_WAIT, async || match begin().await {
            Err(error) if may_give_way && error.is(ProblemKind::Conflict) => {
                let now = meta.volume(name).await?;
                now.check_unfinished_import(unfinished).map_err(ClientError::Problem)?;
                // While something is connected to the volume, its command is not gone.
                if is_connected(&now) {
                    return Err(error);
                }
                conflict = Some(error);
                Ok(None)
            }
            begun => begun.map(Some),
        });
        match begun.await? {
            Some(_) => Ok(Some(Marked { meta, volume: name, request })),
            None => Err(conflict.map_or_else(|| anyhow::anyhow!("volume '{name}' cannot be reserved"), Into::into)),
        }
    }

    pub fn id(&self) -> Uuid {
        self.request.id
    }

    /// Records that the stream is durable up to an offset.
    pub async fn advance(&self, complete: u64) -> anyhow::Result<()> {
        let Some(stream) = self.request.stream.clone().filter(|stream| stream.complete < complete) else {
            return Ok(());
        };
        let request = BeginJob { stream: Some(StreamProgress { complete, ..stream }), ..self.request.clone() };
        Ok(self.meta.begin_job(self.volume, &request).await.map(drop)?)
    }

    /// Says now and then that the work goes on, for as long as it is polled.
    async fn keep(&self) -> Infallible {
        loop {
            tokio::time::sleep(Duration::from_millis(JOB_RENEWAL_MS)).await;
            // What matters is told when the job ends.
            let _ = self.meta.begin_job(self.volume, &self.request).await;
        }
    }

    /// The volume is what it should be.
    pub async fn end(self) -> anyhow::Result<()> {
        Ok(self.meta.end_job(self.volume, self.request.id).await?)
    }
}

/// Keeps the mark, if there is one, for as long as it is polled.
pub async fn keep(marked: Option<&Marked<'_>>) -> Infallible {
    match marked {
        Some(marked) => marked.keep().await,
        None => std::future::pending().await,
    }
}
