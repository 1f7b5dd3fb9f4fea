//! Missing protection as the API, the health and the metrics show it.

use crate::common::*;
use levee_proto::api::*;
use serde_json::json;

#[tokio::test]
async fn a_swap_is_reported_and_the_last_backup_stays_with_its_volume() {
    let (group, c, _) = one_node().await;
    for name in ["vm", "new"] {
        c.create(name, 1).await.unwrap();
    }
    let schedule = json!({ "name": "yearly", "volumes": ["vm"], "at": "@yearly", "keep": {"last": 1}, "backup": true });
    c.post::<ScheduleInfo>("/v1/schedules", &schedule).await.unwrap();
    let snapshots = json!({ "snapshots": [{ "volume": "vm", "snapshot": "s" }] });
    c.post::<serde_json::Value>("/v1/snapshots", &snapshots).await.unwrap();
    let snapshot: SnapshotInfo = c.get("/v1/volumes/vm/snapshots/s").await.unwrap();
    c.post::<VolumeInfo>("/v1/volumes/vm/backups", &json!({ "snapshot": "s", "uuid": snapshot.uuid })).await.unwrap();
    for (old, new) in [("vm", "broken"), ("new", "vm")] {
        c.post::<VolumeInfo>(&format!("/v1/volumes/{old}/rename"), &json!({ "name": new })).await.unwrap();
    }

    assert_eq!(c.volume("vm").await.last_backup, None);
    assert_eq!(c.volume("broken").await.last_backup.unwrap().taken_ms, snapshot.created_ms);
    assert_eq!(c.get::<ScheduleInfo>("/v1/schedules/yearly").await.unwrap().uncovered, ["vm"]);
    let health: Health = c.get("/v1/health").await.unwrap();
    assert!(!health.healthy && health.conditions.iter().any(|c| c.text.contains("yearly no longer backs up vm")));
    let metrics = group.http.get(format!("{}/metrics", c.url)).send().await.unwrap().text().await.unwrap();
    for line in [
        "levee_schedule_uncovered_volumes{schedule=\"yearly\"} 1".into(),
        "levee_schedule_overdue{schedule=\"yearly\"} 0".into(),
        format!("levee_volume_last_backup_timestamp_seconds{{volume=\"broken\"}} {}", snapshot.created_ms / 1000),
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} is not in\n{metrics}");
    }
}
