//! A node whose clock differs from the leader's.

use crate::common::*;
use axum::http::header::DATE;
use levee_proto::api::*;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

/// An admin endpoint whose clock is ahead by this many days. Returns its URL.
async fn endpoint(days: Arc<AtomicU64>) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router = axum::Router::new().fallback(async move || {
        let ahead = Duration::from_secs(days.load(Ordering::Relaxed) * 86_400);
        [(DATE, httpdate::fmt_http_date(SystemTime::now() + ahead))]
    });
    tokio::spawn(async { axum::serve(listener, router).await });
    url
}

/// Waits until the leader has begun and completed a tick. Each of the node's two spare disks fails in turn, and the
/// tick that declares the second one dead follows all changes of the tick that declared the first.
async fn complete_tick(c: &Client, node: &Registered) {
    let mut beat = heartbeat(11);
    for &disk in &node.disks[1..] {
        let failed = Some("a test".into());
        beat.disks.push(DiskUsage { disk, used: 0, failed, load: DiskLoad::default(), fill: None });
        patiently("a tick of the leader", async || {
            c.beat(node.node, &beat).await.unwrap();
            let info: DiskInfo = c.get(&format!("/v1/disks/{disk}")).await.unwrap();
            (info.state == DiskState::Dead).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disputed_clock_is_reported_and_keeps_the_trash() {
    let group = Group::start(1, &PATIENT).await;
    let (c, days) = (group.client(0), Arc::new(AtomicU64::new(20)));
    let disks = (1..=3).flat_map(|i| node(i, 11).disks).collect();
    let request = RegisterNode { admin_url: endpoint(days.clone()).await, disks, ..node(1, 11) };
    let registered: Registered = c.post("/v1/nodes", &request).await.unwrap();
    c.beat(registered.node, &heartbeat(11)).await.unwrap();
    let warning = async || {
        let health: Health = c.get("/v1/health").await.unwrap();
        health.conditions.into_iter().find(|c| c.subject == "clocks" && c.severity == Severity::Warning)
    };
    assert_eq!(patiently("a warning", warning).await.text, "cluster clocks differ: node n1 is 20 days ahead");

    c.patch::<Value>("/v1/trash/policy", &json!({ "retention_seconds": 1 })).await.unwrap();
    c.create("v", 1).await.unwrap();
    c.delete("/v1/volumes/v").await.unwrap();
    let trashed = async || c.get::<Page<TrashedVolume>>("/v1/trash").await.unwrap().items;
    let expiry = SystemTime::UNIX_EPOCH + Duration::from_millis(trashed().await[0].expires_ms + 1);
    patiently("the end of the retention", async || expiry.elapsed().ok()).await;
    complete_tick(&c, &registered).await;
    assert_eq!(trashed().await.len(), 1);

    days.store(0, Ordering::Relaxed);
    patiently("the purge", async || trashed().await.is_empty().then_some(())).await;
    assert_eq!(warning().await, None);
}
