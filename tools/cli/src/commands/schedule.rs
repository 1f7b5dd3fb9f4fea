//! `levee schedule`.

use super::lists::shown;
use crate::cli;
use crate::output::{Output, local};
use crate::table::Columns;
use levee_api_client::MetaClient;
use levee_proto::api::{Keep, Schedule, ScheduleInfo};
use serde_json::json;

pub async fn run(command: &cli::Schedule, meta: &MetaClient, global: &cli::Global, out: &Output) -> anyhow::Result<()> {
    match command {
        cli::Schedule::Create { name, volumes, at, keep, backup, freeze } => {
            let schedule = Schedule {
                name: name.clone(),
                volumes: volumes.clone(),
                at: at.clone(),
                keep: keep.rules(),
                backup: *backup,
                freeze: *freeze,
            };
            let info = meta.create_schedule(&schedule).await?;
            warn_of_mistakes(meta, &info, out).await;
            let hint = if *backup { " Its backups need levee-backup.timer on one host." } else { "" };
            let more = if *freeze { " Freezing needs levee-freeze.timer on each host with guests." } else { "" };
            out.result(&info, || {
                format!("Schedule {name} is created; its first run is at {}.{hint}{more}", next(&info))
            })
        }
        cli::Schedule::Freeze => super::schedule_freeze::run(meta, global, out).await,
        cli::Schedule::List(how) => {
            shown(how, async || out.list(how, &meta.schedules().await?, &COLUMNS, row, NONE)).await
        }
        cli::Schedule::Run { name } => {
            let info = meta.run_schedule(name).await?;
            if let Some(problem) = &info.problem {
                anyhow::bail!("schedule '{name}' did not complete: {problem}");
            }
            if info.schedule.freeze {
                out.note("levee: note: nothing was frozen: only the runs at the schedule's times freeze guests");
            }
            out.result(&info, || format!("Schedule {name} has run; `levee snapshot list` shows its snapshots."))
        }
        cli::Schedule::Delete { name } => {
            meta.delete_schedule(name).await?;
            out.result(&json!({ "deleted": name }), || format!("Schedule {name} is deleted; its snapshots are kept."))
        }
    }
}

/// Names that a warning lists.
const MAX_NAMED: usize = 10;

/// Volumes may be created later, so a name that matches none is no error.
async fn warn_of_mistakes(meta: &MetaClient, info: &ScheduleInfo, out: &Output) {
    let Schedule { name, volumes: entries, at, .. } = &info.schedule;
    if info.next_ms.is_none() {
        out.note(&format!(
            "levee: warning: no date matches '{at}': run `levee schedule delete {name}`, and correct it"
        ));
    }
    let Ok(volumes) = meta.volumes().await else { return };
    let is_used = |entry: &str| volumes.iter().any(|it| !it.image && Schedule::entry_matches(entry, &it.name));
    let mut unused: Vec<_> = entries.iter().filter(|entry| !is_used(entry)).cloned().collect();
    if unused.len() > MAX_NAMED {
        let more = format!("and {} more", unused.drain(MAX_NAMED..).len());
        unused.push(more);
    }
    if !unused.is_empty() {
        out.note(&format!("levee: warning: no volume matches {}: see `levee volume list`", unused.join(", ")));
    }
}

fn next(info: &ScheduleInfo) -> String {
    info.next_ms.map_or("-".into(), local)
}

const COLUMNS: Columns<'_> =
    Columns { always: &["SCHEDULE", "VOLUMES", "AT", "KEEPS", "LAST RUN", "NEXT RUN", "STATE"], wide: &["FREEZES"] };
const NONE: &str = "No schedules. `levee schedule create` creates one.";

fn row(info: &ScheduleInfo) -> Vec<String> {
    let Schedule { name, volumes, at, keep, backup, freeze } = &info.schedule;
    let state = match (info.backup_problem.as_ref().or(info.problem.as_ref()), info.last_ms) {
        (Some(problem), _) => format!("failed: {problem}"),
        (None, _) if !info.uncovered.is_empty() => format!("no longer covers {}", info.uncovered.join(" ")),
        (None, _) if info.overdue.is_some() => "overdue".into(),
        (None, Some(_)) if info.backups_due().is_some() => "backups are due".into(),
        (None, Some(_)) if *backup => "backed up".into(),
        (None, Some(_)) => "done".into(),
        (None, None) => "has not run".into(),
    };
    let freezes = if *freeze { "yes" } else { "no" };
    let last = info.last_ms.map_or("-".into(), local);
    vec![name.clone(), volumes.join(" "), at.clone(), kept(keep), last, next(info), state, freezes.into()]
}

/// `7 daily, 4 weekly`
fn kept(keep: &Keep) -> String {
    let rules = [(keep.last, "last"), (keep.hourly, "hourly"), (keep.daily, "daily"), (keep.weekly, "weekly")];
    let rules = rules.iter().filter(|(count, _)| *count > 0);
    rules.map(|(count, of)| format!("{count} {of}")).collect::<Vec<_>>().join(", ")
}
