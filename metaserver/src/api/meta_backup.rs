//! Online backups of the replicated state.

use super::call::Call;
use super::extract::Answer;
use crate::clock::now_ms;
use crate::error::{Error, unavailable};
use crate::limits::MAX_META_BACKUPS;
use crate::raft::backup;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use levee_meta_state::RecordMetaBackup;
use levee_proto::api::{MetaBackupStatus, ProblemKind};
use tokio::sync::Semaphore;

static ENCODERS: Semaphore = Semaphore::const_new(MAX_META_BACKUPS);

/// Download a backup of the meta servers' state
///
/// It contains the private key of the CA. `levee-metad recover --from` restores it.
// POST, so that it needs the role admin and is audited.
#[utoipa::path(post, path = "/v1/meta-backup", tag = "cluster", operation_id = "back_up_metadata",
    responses((status = 200, description = "The backup file", content_type = "application/octet-stream")))]
pub async fn create(call: Call) -> Result<Response, Error> {
    let permit = ENCODERS.acquire().await.map_err(|_| unavailable("this member is stopping"))?;
    call.barrier.pass().await?;
    let frozen = call.replicated.freeze_for_backup(now_ms());
    let (origin, state) = frozen.ok_or_else(|| unavailable("the cluster is not initialized yet"))?;
    let encoded = tokio::task::spawn_blocking(move || {
        // The work continues if the caller disconnects, so it holds the permit.
        let _permit = permit;
        backup::encode(&origin, &state)
    });
    let file = encoded.await.map_err(|_| unavailable("this member is stopping"))?;
    let file = file.map_err(|e| Error::new(ProblemKind::Conflict, "the backup could not be made").caused_by(e))?;
    Ok(([(CONTENT_TYPE, "application/octet-stream"), (CACHE_CONTROL, "no-store")], file).into_response())
}

/// Record that a metadata backup was just saved
///
/// From then on, the health has a warning whenever the last one is overdue.
#[utoipa::path(post, path = "/v1/meta-backup/record", tag = "cluster", operation_id = "record_metadata_backup",
    responses((status = 200, body = MetaBackupStatus)))]
pub async fn record(call: Call) -> Result<Answer<MetaBackupStatus>, Error> {
    set_record(&call, true).await
}

/// Forget the last metadata backup, so that no further one is expected
#[utoipa::path(delete, path = "/v1/meta-backup/record", tag = "cluster", operation_id = "forget_metadata_backup",
    responses((status = 200, body = MetaBackupStatus)))]
pub async fn forget(call: Call) -> Result<Answer<MetaBackupStatus>, Error> {
    set_record(&call, false).await
}

async fn set_record(call: &Call, is_saved: bool) -> Result<Answer<MetaBackupStatus>, Error> {
    call.propose(RecordMetaBackup { is_saved }).await?;
    Ok(Answer(call.replicated.read(|state| state.meta_backup_status(now_ms()))))
}
