//! Waiting for the replicators.

use super::show;
use crate::errors::Found;
use crate::output::Output;
use anyhow::{Context, Result, anyhow, bail, ensure};
use levee_api_client::{MetaClient, wait_for};
use levee_proto::api::{GroupVerification, ReplicationGroup, SiteRole};
use std::time::Duration;

/// For a replicator to try again after it was woken.
const RETRY_WAIT: Duration = Duration::from_secs(10);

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
        let progress = group.verification.filter(|it| it.is_running).map(|it| format!("{} % verified", it.percent));
        state = group.problem.or(progress).unwrap_or(group.status);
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
    // Nothing is sent while the standby lacks all volumes. That may have been mended just before the request.
    let begun = std::time::Instant::now();
    let lacks_all = |it: &ReplicationGroup| it.missing.len() >= it.volumes.len() && begun.elapsed() > RETRY_WAIT;
    let group = until(meta, &asked, timeout, out, |group| is_later(group) || lacks_all(group)).await?;
    match group.missing.first() {
        Some(missing) => bail!("group '{name}' does not replicate volume '{}': {}", missing.name, missing.reason),
        None => Ok(group),
    }
}

pub async fn verify(meta: &MetaClient, name: &str, timeout: Duration, out: &Output) -> Result<()> {
    let asked = meta.act_on_group(name, "verify").await?;
    let has_ended = |group: &ReplicationGroup| group.verification.as_ref().is_some_and(|it| !it.is_running);
    let group = until(meta, &asked, timeout, out, has_ended).await.context("the verification has not ended")?;
    out.result(&group, || show::describe(&group))?;
    let Some(GroupVerification { differing_bytes, problem, .. }) = group.verification else { return Ok(()) };
    let failure = match (differing_bytes.into_keys().collect::<Vec<_>>().join(" "), problem) {
        (differing, _) if !differing.is_empty() => {
            anyhow!("the sites differ: overwrite the standby with `levee replication resync {name} {differing}`")
        }
        (_, Some(problem)) => anyhow!("group '{name}' was not verified completely: {problem}"),
        (_, None) => return Ok(()),
    };
    Err(Found::after_document(failure))
}

/// Returns when the standby has the final point.
pub async fn demote(meta: &MetaClient, name: &str, timeout: Duration, out: &Output) -> Result<ReplicationGroup> {
    let asked = meta.act_on_group(name, "demote").await?;
    // A demoted site becomes the standby by itself only after the other one was promoted with the final point.
    until(meta, &asked, timeout, out, |group| group.has_final_point || group.role == SiteRole::Standby).await
}
