//! Requests about the keys of projects.

use super::{MetaClient, Result};
use levee_proto::api::{KeyInfo, NewKey, UpdateKey};
use reqwest::Method;

impl MetaClient {
    pub async fn keys(&self) -> Result<Vec<KeyInfo>> {
        self.list("/v1/keys").await
    }

    pub async fn key(&self, project: &str) -> Result<KeyInfo> {
        self.call(Method::GET, &path(project), None::<&()>).await
    }

    pub async fn create_key(&self, project: &str, provider: Option<String>) -> Result<KeyInfo> {
        self.call(Method::POST, &path(project), Some(&NewKey { provider })).await
    }

    pub async fn update_key(&self, project: &str, encrypt_by_default: bool) -> Result<KeyInfo> {
        self.call(Method::PATCH, &path(project), Some(&UpdateKey { encrypt_by_default })).await
    }

    pub async fn rotate_key(&self, project: &str, provider: Option<String>) -> Result<KeyInfo> {
        self.call(Method::POST, &(path(project) + "/rotate"), Some(&NewKey { provider })).await
    }

    pub async fn delete_key(&self, project: &str, destroy_data: bool) -> Result<()> {
        let path = format!("{}?destroy_data={destroy_data}", path(project));
        self.send_noting(Method::DELETE, &path, None::<&()>, &mut false).await.map(|_| ())
    }
}

fn path(project: &str) -> String {
    format!("/v1/projects/{project}/key")
}
