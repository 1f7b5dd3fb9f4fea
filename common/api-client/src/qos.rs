//! Requests about volume types and I/O limits.

use super::{MetaClient, Result};
use levee_proto::api::*;
use reqwest::Method;

impl MetaClient {
    pub async fn volume_types(&self) -> Result<Vec<VolumeType>> {
        Ok(self.call::<(), Page<VolumeType>>(Method::GET, "/v1/volume-types", None).await?.items)
    }

    pub async fn volume_type(&self, name: &str) -> Result<VolumeType> {
        self.call(Method::GET, &format!("/v1/volume-types/{name}"), None::<&()>).await
    }

    pub async fn create_volume_type(&self, request: &VolumeType) -> Result<VolumeType> {
        self.call(Method::POST, "/v1/volume-types", Some(request)).await
    }

    pub async fn delete_volume_type(&self, name: &str) -> Result<()> {
        self.send_noting(Method::DELETE, &format!("/v1/volume-types/{name}"), None::<&()>, &mut false).await.map(|_| ())
    }

    pub async fn update_volume_type(&self, name: &str, request: &IoPolicy) -> Result<VolumeType> {
        self.call(Method::PUT, &format!("/v1/volume-types/{name}"), Some(request)).await
    }

    pub async fn set_type_storage(&self, name: &str, request: &StorageSettings) -> Result<VolumeType> {
        self.call(Method::PUT, &format!("/v1/volume-types/{name}/storage"), Some(request)).await
    }

    pub async fn retype(&self, name: &str, request: &RetypeVolume) -> Result<VolumeInfo> {
        self.call(Method::POST, &format!("/v1/volumes/{name}/retype"), Some(request)).await
    }

    pub async fn set_volume_qos(&self, name: &str, request: &IoPolicy) -> Result<VolumeInfo> {
        self.call(Method::PUT, &format!("/v1/volumes/{name}/qos"), Some(request)).await
    }

    pub async fn set_project_qos(&self, name: &str, request: &ProjectQos) -> Result<ProjectQos> {
        self.call(Method::PUT, &format!("/v1/projects/{name}/qos"), Some(request)).await
    }

    pub async fn project_qos(&self, name: &str) -> Result<ProjectQos> {
        self.call(Method::GET, &format!("/v1/projects/{name}/qos"), None::<&()>).await
    }
}
