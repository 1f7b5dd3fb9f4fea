//! The marks of imports and exports on their volumes.

use crate::{MetaClient, Result};
use levee_proto::api::{BeginJob, VolumeInfo};
use reqwest::Method;
use uuid::Uuid;

impl MetaClient {
    /// Marks the volume as one that a command works on, or says that it goes on.
    pub async fn begin_job(&self, volume: &str, request: &BeginJob) -> Result<VolumeInfo> {
        self.call(Method::POST, &format!("/v1/volumes/{volume}/job"), Some(request)).await
    }

    /// The same, unless the volume's unfinished import is not `replaces`.
    pub async fn begin_import(&self, volume: &str, request: &BeginJob, replaces: Option<Uuid>) -> Result<VolumeInfo> {
        let path = format!("/v1/volumes/{volume}/job?replaces={}", replaces.unwrap_or_default());
        self.call(Method::POST, &path, Some(request)).await
    }

    pub async fn end_job(&self, volume: &str, id: Uuid) -> Result<()> {
        let path = format!("/v1/volumes/{volume}/job?id={id}");
        self.call::<(), VolumeInfo>(Method::DELETE, &path, None).await.map(|_| ())
    }
}
