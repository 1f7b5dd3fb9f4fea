//! `levee maintenance`.

use crate::output::{Output, local};
use levee_api_client::MetaClient;
use levee_proto::api::{MaintenanceInfo, StartMaintenance};

pub async fn start(meta: &MetaClient, request: &StartMaintenance, out: &Output) -> anyhow::Result<()> {
    let info = meta.start_maintenance(request).await?;
    out.result(&info, || describe(&info))
}

pub async fn stop(meta: &MetaClient, node: Option<&str>, out: &Output) -> anyhow::Result<()> {
    let open = meta.maintenance().await?.windows;
    if !open.iter().any(|window| window.node.as_deref() == node) {
        let of = node.map_or("the whole cluster".into(), |node| format!("node {node}"));
        let others: Vec<String> = open.iter().filter_map(|window| window.node.clone()).collect();
        let hint = match others[..] {
            [] => "no window is open".into(),
            _ => format!("there are windows of {}: use --node", others.join(", ")),
        };
        anyhow::bail!("there is no maintenance window of {of}; {hint}");
    }
    let info = meta.end_maintenance(node).await?;
    out.result(&info, || describe(&info))
}

pub async fn status(meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    let info = meta.maintenance().await?;
    out.result(&info, || describe(&info))
}

pub fn describe(info: &MaintenanceInfo) -> String {
    if info.windows.is_empty() {
        return "No maintenance window.".into();
    }
    let window = |window: &levee_proto::api::MaintenanceWindow| {
        let of = window.node.as_ref().map_or("the whole cluster".into(), |node| format!("node {node}"));
        let why = window.reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        format!("Maintenance of {of} until {}{why}. No repair until then.", local(window.until_ms))
    };
    info.windows.iter().map(window).collect::<Vec<_>>().join("\n")
}
