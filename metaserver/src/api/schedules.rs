//! Snapshots that are taken by themselves.

use super::call::Call;
use super::extract::{Answer, Body, Created, Path};
use crate::clock::now_ms;
use crate::error::Error;
use crate::health;
use axum::http::StatusCode;
use levee_leader::calendar::Times;
use levee_leader::work::schedules::pending_run;
use levee_meta_state::{DeleteSchedule, ReportBackups, Scheduled, State};
use levee_proto::api::*;

fn info(state: &State, scheduled: &Scheduled) -> ScheduleInfo {
    let Scheduled { schedule, done_ms, has_run, problem, backed_up_ms, .. } = scheduled.clone();
    let next_ms = Times::parse(&schedule.at).ok().and_then(|times| times.next(now_ms()));
    let backup_problem = scheduled.backup_problem(now_ms());
    let (overdue, uncovered) = (health::schedules::overdue(scheduled, now_ms()), state.uncovered_volumes(scheduled));
    let freeze_due_ms = schedule.freeze.then(|| pending_run(scheduled, now_ms())).flatten();
    let last_ms = has_run.then_some(done_ms);
    ScheduleInfo {
        schedule,
        last_ms,
        next_ms,
        problem,
        backed_up_ms,
        backup_problem,
        overdue,
        uncovered,
        freeze_due_ms,
    }
}

fn one(call: &Call, name: &str) -> Result<ScheduleInfo, Problem> {
    call.replicated.read(|state| state.scheduled(name).map(|one| info(state, one)))
}

/// Create a snapshot schedule
///
/// Snapshots are named after the schedule and their time, in UTC. After missed runs, the schedule runs once.
#[utoipa::path(post, path = "/v1/schedules", tag = "snapshots", request_body = Schedule,
    operation_id = "create_schedule",
    responses((status = 201, body = ScheduleInfo)))]
pub async fn create(call: Call, Body(request): Body<Schedule>) -> Result<Created<ScheduleInfo>, Error> {
    Times::parse(&request.at)?;
    let name = request.name.clone();
    call.propose(request).await?;
    Ok(Created(format!("/v1/schedules/{name}"), one(&call, &name)?))
}

/// List the schedules, by name
#[utoipa::path(get, path = "/v1/schedules", tag = "snapshots", operation_id = "list_schedules",
    responses((status = 200, body = Page<ScheduleInfo>)))]
pub async fn list(call: Call) -> Result<Answer<Page<ScheduleInfo>>, Error> {
    call.barrier.pass().await?;
    let is_own = |scheduled: &&Scheduled| call.scope().covers(&scheduled.schedule.name);
    let items = call.replicated.read(|state| state.schedules().filter(is_own).map(|one| info(state, one)).collect());
    Ok(Answer(Page { items, next: None }))
}

/// Get a schedule
#[utoipa::path(get, path = "/v1/schedules/{name}", tag = "snapshots", operation_id = "get_schedule",
    params(("name" = String, Path, description = "The schedule")), responses((status = 200, body = ScheduleInfo)))]
pub async fn show(call: Call, Path(name): Path<String>) -> Result<Answer<ScheduleInfo>, Error> {
    call.barrier.pass().await?;
    Ok(Answer(one(&call, &name)?))
}

/// Delete a schedule; its snapshots are kept
#[utoipa::path(delete, path = "/v1/schedules/{name}", tag = "snapshots", operation_id = "delete_schedule",
    params(("name" = String, Path, description = "The schedule")), responses((status = 204)))]
pub async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Error> {
    call.propose(DeleteSchedule { name }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Run a schedule now
#[utoipa::path(post, path = "/v1/schedules/{name}/run", tag = "snapshots", operation_id = "run_schedule",
    params(("name" = String, Path, description = "The schedule")), responses((status = 200, body = ScheduleInfo)))]
pub async fn run(call: Call, Path(name): Path<String>) -> Result<Answer<ScheduleInfo>, Error> {
    call.check_room(|| format!("schedule '{}' cannot run", shown_name(&name)))?;
    let run = call.replicated.read(|state| Ok::<_, Problem>(state.due(&state.scheduled(&name)?.schedule, now_ms())))?;
    // The command would accept it as a host's snapshot for this run.
    let is_taken = |name: &&SnapshotName| call.replicated.read(|state| state.snapshot_named(name).is_ok());
    let may_be_frozen = one(&call, &name)?.schedule.freeze && !call.origin.is_repeated();
    if let Some(taken) = run.take.iter().filter(|_| may_be_frozen).find(is_taken) {
        return Err(Error::new(ProblemKind::Exists, format!("snapshot {taken} exists already: try again in a minute")));
    }
    call.propose(run).await?;
    Ok(Answer(one(&call, &name)?))
}

/// Reports on the backups of a run
///
/// `levee backup run --scheduled` calls this. Backups that fail, or that no host reports on, raise a warning.
#[utoipa::path(post, path = "/v1/schedules/{name}/backups", tag = "snapshots", request_body = BackupReport,
    operation_id = "report_backups",
    params(("name" = String, Path, description = "The schedule")), responses((status = 200, body = ScheduleInfo)))]
pub async fn report_backups(
    call: Call,
    Path(name): Path<String>,
    Body(report): Body<BackupReport>,
) -> Result<Answer<ScheduleInfo>, Error> {
    call.propose(ReportBackups { name: name.clone(), report }).await?;
    Ok(Answer(one(&call, &name)?))
}
