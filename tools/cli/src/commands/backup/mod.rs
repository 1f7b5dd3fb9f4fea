//! `levee backup`: snapshots in a repository, and volumes made of them.

mod create;
mod export;
pub mod facilities;
mod maintain;
mod open;
mod overwrite;
mod plan;
mod restore;
mod retention;
mod run;
pub mod settings;
mod site;

pub use open::open_at;
pub use restore::lazily;

use super::lists::shown;
use crate::cli::{self, Backup as Command};
use crate::output::{Output, local};
use crate::table::Columns;
use create::{Options, Shown, describe, make};
use levee_backup::{CleanOptions, Inventory, Key, Repository};
use levee_proto::api::{IMAGE_SNAPSHOT, Scope, SnapshotName};
use levee_proto::units::{counted, show_size};
use maintain::{clean, delete, report_unreadable, verify};
use serde_json::json;

pub async fn run(command: &Command, global: &cli::Global, out: &Output) -> anyhow::Result<()> {
    let (connect, scope) = (|| crate::cluster::connect(global), Scope(global.project.as_deref()));
    let full = |names: &[SnapshotName]| -> Vec<SnapshotName> {
        names.iter().map(|name| SnapshotName { volume: scope.full_name(&name.volume), ..name.clone() }).collect()
    };
    let open = |repository| open::open(repository, out);
    match command {
        Command::Init { location, key } => init(location, key, out).await,
        Command::Create { name, as_image, full, rate, repository, place } => {
            let stored_as = as_image.as_ref().map_or(name.to_string(), |image| format!("{image}@{IMAGE_SNAPSHOT}"));
            let options = Options { owner: None, full: *full, rate: *rate, place };
            let backup = make(&connect()?, &open(repository).await?, name, &stored_as, &options, out).await?;
            out.result(&Shown::of(&backup), || describe(&backup))
        }
        Command::Run { scheduled: true, rate, repository, place, .. } => {
            run::scheduled(&connect()?, repository, *rate, place, out).await
        }
        Command::Run { volumes, keep, rate, repository, place, .. } => {
            run::run(&connect()?, &open(repository).await?, volumes, &keep.rules(), *rate, place, out).await
        }
        Command::List { repository, how } => {
            let repository = open(repository).await?;
            shown(how, async || list(&repository, scope, how, out).await).await
        }
        Command::Preheat(args) => restore::preheat(&connect()?, &open(&args.repository).await?, args, out).await,
        Command::Restore(args) if args.all => {
            site::restore_all(&connect()?, &open(&args.repository).await?, args, out).await
        }
        Command::Restore(args) if args.overwrite => {
            overwrite::overwrite(&connect()?, &open(&args.repository).await?, args, out).await
        }
        Command::Export { name, target, repository } => {
            export::export(repository, &scope.full_name(&name.to_string()), target, out).await
        }
        Command::Restore(args) => restore::restore(&connect()?, &open(&args.repository).await?, args, out).await,
        Command::Verify { names, repository } => verify(&open(repository).await?, &full(names), out).await,
        Command::Delete { names, repository } => delete(&open(repository).await?, &full(names), out).await,
        Command::Clean { grace, allow_empty, allow_missing, repository } => {
            let options = CleanOptions { grace: *grace, allow_empty: *allow_empty, allow_missing: *allow_missing };
            clean(&open(repository).await?, options, out).await
        }
    }
}

async fn init(location: &str, key_file: &cli::KeyFile, out: &Output) -> anyhow::Result<()> {
    let path = key_file.path.as_deref();
    let is_new = path.is_some_and(|path| !path.exists());
    let key = path.map(|path| if is_new { Key::create(path) } else { Key::read(path) }).transpose()?;
    let created = Repository::create(location, key).await;
    // After a lost response, the repository may exist and need the key.
    if let (Err(_), Some(path), true) = (&created, path, is_new)
        && Repository::open(location, Some(Key::read(path)?)).await.is_err()
    {
        let _ = std::fs::remove_file(path);
    }
    // The repository exists, whatever this request finds.
    let retention = created?.initial_retention().await.ok().flatten().map(|period| period.as_secs());
    out.result(&json!({ "repository": location, "object_lock_seconds": retention }), || {
        let hours = retention.map(|seconds| (seconds + 1800) / 3600);
        let lock = hours.map(|hours| format!("\nObject Lock protects each backup for {}.", show_period(hours)));
        let location = levee_file::quoted(location);
        let key = path.map(|path| format!(" --key-file {}", levee_file::quoted(path))).unwrap_or_default();
        format!(
            "The repository is created; `levee backup create VOLUME@SNAPSHOT --repository {location}{key}` uses it."
        ) + &lock.unwrap_or_default()
    })
}

fn show_period(hours: u64) -> String {
    if hours.is_multiple_of(24) { counted(hours / 24, "day", "days") } else { counted(hours, "hour", "hours") }
}

async fn list(repository: &Repository, scope: Scope<'_>, how: &cli::Listing, out: &Output) -> anyhow::Result<()> {
    let columns = Columns { always: &["BACKUP", "SIZE", "READ", "ADDED", "SINCE", "TAKEN"], wide: &[] };
    let none = "No backups. `levee backup create VOLUME@SNAPSHOT` creates one.";
    let row = |Shown { backup, .. }: &Shown<'_>| {
        vec![
            backup.name.clone(),
            show_size(backup.disk.size),
            show_size(backup.read),
            show_size(backup.added),
            backup.since.clone().unwrap_or("-".into()),
            local(backup.disk.created_ms),
        ]
    };
    let (Inventory { mut backups, mut unreadable }, doubt) = repository.readable_inventory().await?;
    unreadable.retain(|backup| scope.covers(&backup.name));
    backups.retain(|backup| scope.covers(&backup.name));
    out.list(how, &backups.iter().map(Shown::of).collect::<Vec<_>>(), &columns, row, none)?;
    report_unreadable(&unreadable, doubt.as_ref())
}
