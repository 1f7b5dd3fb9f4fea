//! Requests that delete volumes, and those about the trash.

use super::{MetaClient, Result};
use levee_proto::api::*;
use reqwest::Method;

impl MetaClient {
    /// `purge`: it does not go to the trash.
    pub async fn delete_volume(&self, name: &str, purge: bool) -> Result<()> {
        let mut repeated = false;
        let path = format!("/v1/volumes/{name}{}", purge_query(purge));
        match self.send_noting(Method::DELETE, &path, None::<&()>, &mut repeated).await {
            Err(error) if repeated && error.is(ProblemKind::NotFound) => Ok(()),
            answer => answer.map(drop),
        }
    }

    /// Deletes a temporary or incomplete volume of a command, which has no place in the trash.
    pub async fn discard_volume(&self, name: &str) -> Result<()> {
        self.delete_volume(name, true).await
    }

    pub async fn delete_volumes(&self, request: &DeleteVolumes, purge: bool) -> Result<DeletedVolumes> {
        self.call(Method::POST, &format!("/v1/deletions{}", purge_query(purge)), Some(request)).await
    }

    /// The volumes in the trash, or those that had this name, oldest first.
    pub async fn trash(&self, name: Option<&str>) -> Result<Vec<TrashedVolume>> {
        self.list_with("/v1/trash", &name.map(|name| format!("volume={name}")).unwrap_or_default()).await
    }

    /// All, with their `space`.
    pub async fn measured_trash(&self) -> Result<Vec<TrashedVolume>> {
        self.list_with("/v1/trash", "space=true").await
    }

    pub async fn undelete(&self, request: &UndeleteVolume) -> Result<VolumeInfo> {
        self.call(Method::POST, "/v1/trash/undelete", Some(request)).await
    }

    pub async fn purge(&self, request: &PurgeVolumes) -> Result<()> {
        self.send_noting(Method::POST, "/v1/trash/purge", Some(request), &mut false).await.map(drop)
    }

    pub async fn trash_policy(&self) -> Result<TrashPolicy> {
        self.call(Method::GET, "/v1/trash/policy", None::<&()>).await
    }

    pub async fn set_trash_policy(&self, policy: &TrashPolicy) -> Result<TrashPolicy> {
        self.call(Method::PATCH, "/v1/trash/policy", Some(policy)).await
    }
}

fn purge_query(purge: bool) -> &'static str {
    if purge { "?purge=true" } else { "" }
}
