//! The marks of imports and exports on their volumes, and the space for bulk writes.

use crate::{ClientError, MetaClient, Result};
use levee_proto::api::{BeginJob, BulkWrite, ProblemKind, SpaceGrant, SpaceRequest, VolumeInfo};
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

    /// Fails with [`ProblemKind::NoSpace`] if the write does not fit.
    pub async fn check_bulk_write(&self, write: &BulkWrite) -> Result<()> {
        match self.call::<_, BulkWrite>(Method::POST, "/v1/capacity/check", Some(write)).await {
            Err(error) if is_unknown_route(&error) => Ok(()),
            checked => checked.map(drop),
        }
    }

    /// Returns the bytes that are granted.
    pub async fn request_space(&self, volume: &str, request: &SpaceRequest) -> Result<u64> {
        match self.call::<_, SpaceGrant>(Method::POST, &format!("/v1/volumes/{volume}/space"), Some(request)).await {
            Err(error) if is_unknown_route(&error) => Ok(request.bytes),
            granted => granted.map(|grant| grant.bytes),
        }
    }

    /// The volume with its `space`, if that could be measured.
    pub async fn measured_volume(&self, name: &str) -> Result<VolumeInfo> {
        self.call(Method::GET, &format!("/v1/volumes/{name}?space=true"), None::<&()>).await
    }
}

/// Meta servers of 0.4.0 do not limit bulk writes. They reserve unknown routes for admins.
fn is_unknown_route(error: &ClientError) -> bool {
    error.is(ProblemKind::NotFound) || error.is(ProblemKind::Forbidden)
}
