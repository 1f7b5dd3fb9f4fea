//! Requests that delete volumes, and those about the trash.

use super::{MetaClient, Result};
use levee_proto::api::*;
use reqwest::Method;

impl MetaClient {
    /// `purge`: it does not go to the trash.
    pub async fn delete_volume(&self, name: &str, purge: bool) -> Result<()> {
        let mut repeated = false;
        let path = format!("/v1/volumes/{name}");
        match self.send_deletion(Method::DELETE, &path, None, purge, &mut repeated).await {
            Err(error) if repeated && error.is(ProblemKind::NotFound) => Ok(()),
            answer => answer.map(drop),
        }
    }

    /// Deletes a temporary or incomplete volume of a command, which has no place in the trash.
    pub async fn discard_volume(&self, name: &str) -> Result<()> {
        self.delete_volume(name, true).await
    }

    pub async fn delete_volumes(&self, request: &DeleteVolumes, purge: bool) -> Result<DeletedVolumes> {
        let path = "/v1/deletions";
        self.decode(path, &self.send_deletion(Method::POST, path, Some(request), purge, &mut false).await?)
    }

    async fn send_deletion(
        &self,
        method: Method,
        path: &str,
        body: Option<&DeleteVolumes>,
        purge: bool,
        repeated: &mut bool,
    ) -> Result<Vec<u8>> {
        if purge {
            match self.send_noting(method.clone(), &format!("{path}?purge=true"), body, repeated).await {
                // Older meta servers refuse the parameter, and have no trash.
                Err(error) if error.to_string().contains("no parameter 'purge'") => {}
                answer => return answer,
            }
        }
        self.send_noting(method, path, body, repeated).await
    }

    /// The volumes in the trash, or those that had this name, oldest first.
    pub async fn trash(&self, name: Option<&str>) -> Result<Vec<TrashedVolume>> {
        self.list_with("/v1/trash", &name.map(|name| format!("volume={name}")).unwrap_or_default()).await
    }

    /// All, with their `space`.
    pub async fn measured_trash(&self) -> Result<Vec<TrashedVolume>> {
        self.list_measured("/v1/trash", "").await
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
