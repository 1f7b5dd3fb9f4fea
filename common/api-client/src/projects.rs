//! Requests about projects, and working within one.

use super::{MetaClient, Result};
use levee_proto::api::*;
use reqwest::Method;

impl MetaClient {
    /// The same client, with all its requests confined to a project.
    pub fn in_project(self, project: Option<String>) -> MetaClient {
        MetaClient { project, ..self }
    }

    /// The project that was asked for.
    pub fn project(&self) -> Option<&str> {
        self.project.as_deref()
    }

    /// The project that was asked for, or else that of the token.
    pub async fn own_project(&self) -> Result<Option<String>> {
        if self.project.is_none() && self.has_token {
            Ok(self.session().await?.project)
        } else {
            Ok(self.project.clone())
        }
    }

    /// From now on, only tokens that give names the same meaning are followed. With one of another project, a volume
    /// in use would look as if it had been deleted.
    pub async fn pin_project(&self) -> Result<()> {
        if self.has_token {
            self.http.pin(self.own_project().await?);
        }
        Ok(())
    }

    /// The name with its project, as backups have it: several projects may share a repository.
    pub async fn full_name(&self, name: &str) -> Result<String> {
        Ok(Scope(self.own_project().await?.as_deref()).full_name(name))
    }

    pub async fn create_project(&self, request: &CreateProject) -> Result<ProjectInfo> {
        self.call(Method::POST, "/v1/projects", Some(request)).await
    }

    pub async fn projects(&self, with_deleted: bool) -> Result<Vec<ProjectInfo>> {
        self.list_with("/v1/projects", &format!("deleted={with_deleted}")).await
    }

    pub async fn project_named(&self, name: &str) -> Result<ProjectInfo> {
        self.call(Method::GET, &format!("/v1/projects/{name}"), None::<&()>).await
    }

    pub async fn update_project(&self, name: &str, request: &UpdateProject) -> Result<ProjectInfo> {
        self.call(Method::PATCH, &format!("/v1/projects/{name}"), Some(request)).await
    }

    pub async fn delete_project(&self, name: &str) -> Result<()> {
        self.send_noting(Method::DELETE, &format!("/v1/projects/{name}"), None::<&()>, &mut false).await.map(drop)
    }
}
