//! Requests about nodes, disks, placement, rebalancing, maintenance, schedules and events.

use super::http::{answered, attempt, encode};
use super::{AdminClient, ClientError, MetaClient, Result, percent_encode};
use levee_client::Failure;
use levee_proto::api::*;
use levee_proto::ids::{DiskId, NodeId};
use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

impl MetaClient {
    async fn ask<T: DeserializeOwned>(&self, method: Method, path: &str) -> Result<T> {
        self.call(method, path, None::<&()>).await
    }

    async fn tell<B: Serialize, T: DeserializeOwned>(&self, path: &str, body: &B) -> Result<T> {
        self.call(Method::POST, path, Some(body)).await
    }

    pub async fn set_node(&self, node: NodeId, request: &SetNodeState) -> Result<NodeInfo> {
        self.tell(&format!("/v1/nodes/{node}/state"), request).await
    }

    pub async fn remove_node(&self, node: NodeId, force: bool) -> Result<NodeInfo> {
        self.ask(Method::DELETE, &format!("/v1/nodes/{node}?force={force}")).await
    }

    pub async fn remove_disk(&self, disk: DiskId, force: bool) -> Result<DiskInfo> {
        self.ask(Method::DELETE, &format!("/v1/disks/{disk}?force={force}")).await
    }

    pub async fn set_weight(&self, disk: DiskId, weight: u32) -> Result<DiskInfo> {
        self.call(Method::PATCH, &format!("/v1/disks/{disk}"), Some(&SetDiskWeight { weight })).await
    }

    pub async fn placement(&self) -> Result<PlacementPolicy> {
        self.ask(Method::GET, "/v1/placement").await
    }

    pub async fn set_placement(&self, change: &ChangePlacement) -> Result<PlacementPolicy> {
        self.call(Method::PATCH, "/v1/placement", Some(change)).await
    }

    pub async fn what_if(&self, request: &WhatIf) -> Result<Forecast> {
        self.tell("/v1/what-if", request).await
    }

    pub async fn rebalance_plan(&self, request: &RebalanceRequest) -> Result<RebalancePlan> {
        self.tell("/v1/rebalance/plan", request).await
    }

    pub async fn rebalance(&self, request: &RebalanceRequest) -> Result<RebalanceStatus> {
        self.tell("/v1/rebalance", request).await
    }

    pub async fn rebalance_status(&self) -> Result<RebalanceStatus> {
        self.ask(Method::GET, "/v1/rebalance").await
    }

    pub async fn cancel_rebalance(&self) -> Result<RebalanceStatus> {
        self.ask(Method::DELETE, "/v1/rebalance").await
    }

    pub async fn salvage_plan(&self, volume: &str) -> Result<SalvagePlan> {
        self.ask(Method::GET, &format!("/v1/volumes/{volume}/salvage")).await
    }

    pub async fn salvage_status(&self, volume: &str) -> Result<SalvageStatus> {
        self.ask(Method::GET, &format!("/v1/volumes/{volume}/salvage/status")).await
    }

    pub async fn salvage(&self, volume: &str, request: &SalvageVolume) -> Result<VolumeInfo> {
        self.call(Method::POST, &format!("/v1/volumes/{volume}/salvage"), Some(request)).await
    }

    pub async fn accept_loss(&self, volume: &str) -> Result<VolumeInfo> {
        self.ask(Method::POST, &format!("/v1/volumes/{volume}/accept-loss")).await
    }

    pub async fn maintenance(&self) -> Result<MaintenanceInfo> {
        self.ask(Method::GET, "/v1/maintenance").await
    }

    pub async fn start_maintenance(&self, request: &StartMaintenance) -> Result<MaintenanceInfo> {
        self.tell("/v1/maintenance", request).await
    }

    pub async fn end_maintenance(&self, node: Option<&str>) -> Result<MaintenanceInfo> {
        let query = node.map(|node| format!("?node={}", percent_encode(node))).unwrap_or_default();
        self.ask(Method::DELETE, &format!("/v1/maintenance{query}")).await
    }

    pub async fn create_schedule(&self, schedule: &Schedule) -> Result<ScheduleInfo> {
        self.tell("/v1/schedules", schedule).await
    }

    pub async fn schedules(&self) -> Result<Vec<ScheduleInfo>> {
        Ok(self.ask::<Page<ScheduleInfo>>(Method::GET, "/v1/schedules").await?.items)
    }

    pub async fn run_schedule(&self, name: &str) -> Result<ScheduleInfo> {
        self.ask(Method::POST, &format!("/v1/schedules/{name}/run")).await
    }

    pub async fn report_backups(&self, name: &str, report: &BackupReport) -> Result<ScheduleInfo> {
        self.tell(&format!("/v1/schedules/{name}/backups"), report).await
    }

    /// Records a complete backup of the snapshot. Meta servers that give snapshots no UUID cannot record backups
    /// either, so nothing is sent to them.
    pub async fn record_backup(&self, snapshot: &SnapshotInfo) -> Result<()> {
        let Some(uuid) = snapshot.uuid else { return Ok(()) };
        let request = RecordBackup { snapshot: snapshot.name.clone(), uuid };
        self.tell::<_, VolumeInfo>(&format!("/v1/volumes/{}/backups", snapshot.volume), &request).await.map(drop)
    }

    pub async fn delete_schedule(&self, name: &str) -> Result<()> {
        self.send_noting(Method::DELETE, &format!("/v1/schedules/{name}"), None::<&()>, &mut false).await.map(|_| ())
    }

    pub async fn events(&self, after: Option<u64>, limit: u16, wait_ms: u64) -> Result<EventPage> {
        let after = after.map(|after| format!("&after={after}")).unwrap_or_default();
        self.ask(Method::GET, &format!("/v1/events?limit={limit}&wait_ms={wait_ms}{after}")).await
    }
}

impl AdminClient {
    pub async fn add_disk(&self, request: &AddDisk) -> Result<AddedDisk> {
        self.change("/v1/disks", Some(request)).await
    }

    pub async fn remove_disk(&self, disk: DiskId) -> Result<RemovedDisk> {
        self.change(&format!("/v1/disks/{disk}/remove"), None::<&()>).await
    }

    pub async fn test_link(&self, request: &TestLink) -> Result<LinkTest> {
        self.change("/v1/link-test", Some(request)).await
    }

    async fn change<B: Serialize, T: DeserializeOwned>(&self, path: &str, body: Option<&B>) -> Result<T> {
        let url = format!("{}{path}", self.url);
        let answer = match attempt(&self.http.current(), &Method::POST, &url, encode(body)?.as_deref(), None).await {
            Err(Failure::NotTaken(reason)) => return Err(self.unreachable(reason)),
            answer => answer.map_err(|failure| answered(&url, failure))?,
        };
        serde_json::from_slice(&answer).map_err(|e| ClientError::Unexpected { url, detail: e.to_string() })
    }
}
