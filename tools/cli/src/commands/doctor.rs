//! `levee doctor`: what is wrong, and what is being done about it.

use super::group;
use super::security::OPEN;
use crate::errors::Found;
use crate::output::Output;
use levee_api_client::MetaClient;
use levee_proto::api::{Condition, Severity};
use serde::Serialize;

/// A diagnosis, as programs get it.
#[derive(Serialize)]
struct Diagnosis<'h> {
    healthy: bool,
    /// Whether callers without a credential are refused; unknown while there is no leader.
    secured: Option<bool>,
    summary: &'h str,
    problems: Vec<&'h Condition>,
    /// What is under way or worth knowing, and no problem.
    notes: Vec<&'h Condition>,
}

pub async fn doctor(meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    let survey = meta.survey().await;
    let (health, secured) = match survey.leader() {
        Some(_) => (group::health(meta, &survey).await?, Some(meta.is_secured().await?)),
        None => (group::without_leader(meta, &survey)?, None),
    };
    let (notes, problems): (Vec<_>, Vec<_>) = health.conditions.iter().partition(|c| c.severity == Severity::Info);
    let diagnosis = Diagnosis { healthy: health.healthy, secured, summary: &health.summary, problems, notes };
    let open = if secured == Some(false) { format!("Note     {OPEN}\n") } else { String::new() };
    out.result(&diagnosis, || open + &group::describe(&health))?;
    match diagnosis.problems.len() {
        0 => Ok(()),
        1 => Err(Found("1 problem was found".into()).into()),
        count => Err(Found(format!("{count} problems were found")).into()),
    }
}
