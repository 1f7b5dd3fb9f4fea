//! `levee project`.

use super::lists::shown;
use crate::cli::Project;
use crate::output::Output;
use crate::table::Columns;
use levee_api_client::MetaClient;
use levee_proto::api::{CreateProject, ProjectInfo, ProjectUsage, Resource, UpdateProject};
use levee_proto::units::show_size;
use serde::Serialize;
use serde_json::json;

const COLUMNS: Columns<'_> =
    Columns { always: &["PROJECT", "VOLUMES", "SNAPSHOTS", "PROVISIONED", "STORED", "IOPS"], wide: &[] };
const USAGE: [&str; 7] = ["PROJECT", "PROVISIONED", "STORED", "READS", "WRITES", "READ", "WRITTEN"];

pub async fn run(command: &Project, meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    match command {
        Project::Create { name, quotas } => {
            let quotas =
                quotas.changes().into_iter().filter_map(|(resource, quota)| Some((resource, quota?))).collect();
            let project = meta.create_project(&CreateProject { name: name.clone(), quotas }).await?;
            let token = format!("levee token create NAME --role operator --project {name}");
            out.result(&project, || format!("Project {name} is created; `{token}` gives access to it."))
        }
        Project::List(how) => {
            shown(how, async || out.list(how, &meta.projects(false).await?, &COLUMNS, row, "No projects.")).await
        }
        Project::Quota { name, quotas } => {
            let project = match quotas.changes() {
                quotas if quotas.is_empty() => meta.project_named(name).await?,
                quotas => meta.update_project(name, &UpdateProject { quotas }).await?,
            };
            out.result(&project, || out.table(COLUMNS.always, [row(&project)]))
        }
        Project::Usage => {
            let reading = |ProjectInfo { name, deleted, usage, .. }| Reading { project: name, deleted, usage };
            let readings: Vec<Reading> = meta.projects(true).await?.into_iter().map(reading).collect();
            out.records(&readings, || out.table(&USAGE, readings.iter().map(usage_row)))
        }
        Project::Delete { name } => {
            let loss = async {
                meta.project_named(name).await?;
                Ok(format!("This deletes project {name} with its tokens and schedules; its name cannot be used again"))
            };
            out.confirm(loss).await?;
            meta.delete_project(name).await?;
            out.result(&json!({ "name": name, "deleted": true }), || format!("Project {name} is deleted."))
        }
    }
}

fn row(project: &ProjectInfo) -> Vec<String> {
    let cell = |resource: Resource| {
        let quota = project.quotas.get(&resource).map(|quota| format!(" of {}", resource.show(*quota)));
        resource.show(project.used.get(&resource).copied().unwrap_or(0)) + &quota.unwrap_or_default()
    };
    [project.name.clone()].into_iter().chain(Resource::ALL.map(cell)).collect()
}

/// One line of an export.
#[derive(Serialize)]
struct Reading {
    project: String,
    deleted: bool,
    #[serde(flatten)]
    usage: ProjectUsage,
}

fn usage_row(Reading { project, deleted, usage }: &Reading) -> Vec<String> {
    let hours = |byte_hours: f64| format!("{:.2} GiB-hours", byte_hours / f64::from(1 << 30));
    vec![
        format!("{project}{}", if *deleted { " (deleted)" } else { "" }),
        hours(usage.provisioned_byte_hours),
        hours(usage.stored_byte_hours),
        usage.io.reads.to_string(),
        usage.io.writes.to_string(),
        show_size(usage.io.read_bytes),
        show_size(usage.io.write_bytes),
    ]
}
