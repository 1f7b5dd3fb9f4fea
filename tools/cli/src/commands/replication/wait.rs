//! Waiting for the replicators.

use crate::output::Output;
use anyhow::{Result, anyhow, ensure};
use levee_api_client::{MetaClient, wait_for};
use levee_proto::api::{ReplicationGroup, SiteRole};
use std::time::Duration;

/// Waits until the group, which was as `before`, is done. It must keep its role meanwhile.
async fn until(
    meta: &MetaClient,
    before: &ReplicationGroup,
    timeout: Duration,
    out: &Output,
    is_done: impl Fn(&ReplicationGroup) -> bool,
) -> Result<ReplicationGroup> {
    let (name, mut state) = (&before.name, String::new());
    let bar = out.spinner(format!("waiting for group {name}"));
    let look = async || {
        let group = meta.replication_group(name).await?;
        ensure!(group.id == before.id, "group '{name}' was replaced meanwhile");
        if is_done(&group) {
            return Ok(Some(group));
        }
        let is_same = group.role == before.role && group.suspended.is_none();
        ensure!(is_same, "group '{name}' has changed: see `levee replication show {name}`");
        state = group.problem.unwrap_or(group.status);
        bar.set_message(format!("waiting for group {name}: {state}"));
        Ok(None)
    };
    let done = wait_for(timeout, look).await;
    bar.finish_and_clear();
    done?.ok_or_else(|| anyhow!("group '{name}' is not up to date after {} s: {state}", timeout.as_secs_f64()))
}

/// Returns when the standby has every write that was acknowledged before.
pub async fn sync(meta: &MetaClient, name: &str, timeout: Duration, out: &Output) -> Result<ReplicationGroup> {
    let asked = meta.act_on_group(name, "sync").await?;
    // The cluster's clock can stand still, or be set back.
    let is_later = |group: &ReplicationGroup| {
        let is_new = |at| asked.now_ms < at && at <= group.now_ms && Some(at) != asked.current_ms;
        group.role.sends() && group.current_ms.is_some_and(is_new)
    };
    until(meta, &asked, timeout, out, is_later).await
}

/// Returns when the standby has the final point.
pub async fn demote(meta: &MetaClient, name: &str, timeout: Duration, out: &Output) -> Result<ReplicationGroup> {
    let asked = meta.act_on_group(name, "demote").await?;
    // A demoted site becomes the standby by itself only after the other one was promoted with the final point.
    until(meta, &asked, timeout, out, |group| group.has_final_point || group.role == SiteRole::Standby).await
}
