//! Requests about replication groups.

use super::{MetaClient, Result};
use levee_proto::api::*;
use reqwest::Method;
use std::time::Duration;

const GROUPS: &str = "/v1/replication-groups";

impl MetaClient {
    pub async fn create_replication_group(&self, request: &CreateReplicationGroup) -> Result<ReplicationGroup> {
        self.call(Method::POST, GROUPS, Some(request)).await
    }

    pub async fn replication_groups(&self) -> Result<Vec<ReplicationGroup>> {
        self.list(GROUPS).await
    }

    pub async fn replication_group(&self, name: &str) -> Result<ReplicationGroup> {
        self.call(Method::GET, &format!("{GROUPS}/{name}"), None::<&()>).await
    }

    pub async fn update_replication_group(
        &self,
        name: &str,
        request: &UpdateReplicationGroup,
    ) -> Result<ReplicationGroup> {
        self.call(Method::PATCH, &format!("{GROUPS}/{name}"), Some(request)).await
    }

    pub async fn delete_replication_group(&self, name: &str, delete_volumes: bool) -> Result<()> {
        let path = format!("{GROUPS}/{name}?delete_volumes={delete_volumes}");
        self.send_noting(Method::DELETE, &path, None::<&()>, &mut false).await.map(drop)
    }

    /// `action`: `sync`, `verify`, `demote` or `rejoin`.
    pub async fn act_on_group(&self, name: &str, action: &str) -> Result<ReplicationGroup> {
        self.call(Method::POST, &format!("{GROUPS}/{name}/{action}"), None::<&()>).await
    }

    /// `action`: `adopt` or `resync`.
    pub async fn act_on_members(&self, name: &str, action: &str, volumes: Vec<String>) -> Result<ReplicationGroup> {
        self.call(Method::POST, &format!("{GROUPS}/{name}/{action}"), Some(&GroupVolumes { volumes })).await
    }

    pub async fn promote_group(&self, name: &str, request: &PromoteGroup) -> Result<ReplicationGroup> {
        self.call(Method::POST, &format!("{GROUPS}/{name}/promote"), Some(request)).await
    }

    pub async fn test_group(&self, name: &str, request: &TestGroup) -> Result<TestVolumes> {
        self.call(Method::POST, &format!("{GROUPS}/{name}/test"), Some(request)).await
    }

    /// Responds when the revision differs from `known`, or after `wait`.
    pub async fn replicator_work(&self, known: Option<u64>, wait: Duration) -> Result<ReplicatorWork> {
        let query = known.map(|known| format!("?revision={known}&wait_ms={}", wait.as_millis())).unwrap_or_default();
        self.call(Method::GET, &format!("/v1/replicator/work{query}"), None::<&()>).await
    }

    pub async fn report_site_certificate(&self, report: &ReportSiteCertificate) -> Result<()> {
        self.send_noting(Method::POST, "/v1/replicator/certificate", Some(report), &mut false).await.map(drop)
    }

    pub async fn replicator_step(&self, request: &ReplicatorRequest) -> Result<GroupProgress> {
        self.call(Method::POST, REPLICATOR_STEPS, Some(request)).await
    }
}
