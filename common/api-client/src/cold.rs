//! Requests about cold policies and packs.

use super::{MetaClient, Result};
use levee_proto::api::*;
use reqwest::Method;

impl MetaClient {
    pub async fn set_volume_cold(&self, name: &str, policy: Option<ColdPolicy>) -> Result<VolumeInfo> {
        self.call(Method::PUT, &format!("/v1/volumes/{name}/cold"), Some(&SetColdPolicy { policy })).await
    }

    pub async fn set_type_cold(&self, name: &str, policy: Option<ColdPolicy>) -> Result<VolumeType> {
        self.call(Method::PUT, &format!("/v1/volume-types/{name}/cold"), Some(&SetColdPolicy { policy })).await
    }

    pub async fn pack(&self, name: &str) -> Result<VolumeInfo> {
        self.call(Method::POST, &format!("/v1/volumes/{name}/pack"), None::<&()>).await
    }
}
