//! Requests about metadata backups, and about recoveries from them.

use super::http::{answered, within};
use super::{MetaClient, Result};
use crate::limits::META_BACKUP_TIMEOUT;
use levee_client::{Failure, reason_of};
use levee_proto::VolumeId;
use levee_proto::api::{AdoptVolume, MetaBackupStatus, RecoveryInfo, UnknownVolumes, VolumeInfo};
use levee_proto::meta_backup::MAX_LEN;
use reqwest::Method;

impl MetaClient {
    pub async fn record_metadata_backup(&self) -> Result<MetaBackupStatus> {
        self.call(Method::POST, "/v1/meta-backup/record", None::<&()>).await
    }

    pub async fn forget_metadata_backup(&self) -> Result<MetaBackupStatus> {
        self.call(Method::DELETE, "/v1/meta-backup/record", None::<&()>).await
    }

    pub async fn recovery(&self) -> Result<RecoveryInfo> {
        self.call(Method::GET, "/v1/recovery", None::<&()>).await
    }

    pub async fn confirm_nodes(&self) -> Result<RecoveryInfo> {
        self.call(Method::POST, "/v1/recovery/confirm-nodes", None::<&()>).await
    }

    pub async fn unknown_volumes(&self) -> Result<UnknownVolumes> {
        self.call(Method::GET, "/v1/recovery/volumes", None::<&()>).await
    }

    pub async fn adopt_volume(&self, id: VolumeId, request: &AdoptVolume) -> Result<VolumeInfo> {
        self.call(Method::POST, &format!("/v1/recovery/volumes/{id}/adopt"), Some(request)).await
    }

    pub async fn free_volume(&self, id: VolumeId) -> Result<()> {
        self.send_noting(Method::DELETE, &format!("/v1/recovery/volumes/{id}"), None::<&()>, &mut false).await.map(drop)
    }

    /// The file as the server sent it; the caller verifies it.
    pub async fn metadata_backup(&self) -> Result<Vec<u8>> {
        // This waits for a leader, and selects a member that responds.
        self.members().await?;
        let url = within(format!("{}/v1/meta-backup", self.urls[self.preferred.get().unwrap_or(0)]), self.project());
        let download = async {
            let mut response = levee_client::begin(self.http.current().post(&url).timeout(META_BACKUP_TIMEOUT)).await?;
            let mut file = Vec::new();
            while let Some(part) = response.chunk().await.map_err(|e| Failure::Lost(reason_of(&e)))? {
                if (file.len() + part.len()) as u64 > MAX_LEN {
                    return Err(Failure::Unexpected(format!("the response has more than {MAX_LEN} bytes")));
                }
                file.extend_from_slice(&part);
            }
            Ok(file)
        };
        download.await.map_err(|failure| answered(&url, failure))
    }
}
