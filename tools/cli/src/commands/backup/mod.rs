//! `levee backup`: snapshots in a repository, and volumes made of them.

mod create;
mod open;
mod restore;
mod run;

pub use open::open_at;
pub use restore::lazily;

use super::lists::shown;
use crate::cli::{self, Backup as Command};
use crate::errors::Found;
use crate::output::{Output, local};
use crate::table::Columns;
use anyhow::Context;
use create::{Shown, describe, make};
use levee_backup::{Key, Repository};
use levee_proto::api::{IMAGE_SNAPSHOT, Scope, SnapshotName};
use levee_proto::units::show_size;
use open::open;
use serde_json::json;

pub async fn run(command: &Command, global: &cli::Global, out: &Output) -> anyhow::Result<()> {
    let (connect, scope) = (|| crate::cluster::connect(global), Scope(global.project.as_deref()));
    let full = |names: &[SnapshotName]| -> Vec<SnapshotName> {
        names.iter().map(|name| SnapshotName { volume: scope.full_name(&name.volume), ..name.clone() }).collect()
    };
    match command {
        Command::Init { location, key } => init(location, key, out).await,
        Command::Create { name, as_image, rate, repository, place } => {
            let stored_as = as_image.as_ref().map_or(name.to_string(), |image| format!("{image}@{IMAGE_SNAPSHOT}"));
            let backup = make(&connect()?, &open(repository).await?, name, &stored_as, *rate, place, out).await?;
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
        Command::Restore(args) => restore::restore(&connect()?, &open(&args.repository).await?, args, out).await,
        Command::Verify { names, repository } => verify(&open(repository).await?, &full(names), out).await,
        Command::Delete { names, repository } => delete(&open(repository).await?, &full(names), out).await,
        Command::Clean { repository } => clean(&open(repository).await?, out).await,
    }
}

async fn init(location: &str, key_file: &cli::KeyFile, out: &Output) -> anyhow::Result<()> {
    let path = key_file.path.as_deref();
    let is_new = path.is_some_and(|path| !path.exists());
    let key = path.map(|path| if is_new { Key::create(path) } else { Key::read(path) }).transpose()?;
    let created = Repository::create(location, key).await;
    if let (Err(_), Some(path), true) = (&created, path, is_new) {
        // Nothing is encrypted with it.
        let _ = std::fs::remove_file(path);
    }
    created?;
    out.result(&json!({ "repository": location }), || {
        format!("The repository is created; `levee backup create VOLUME@SNAPSHOT --repository {location}` uses it.")
    })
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
    let (mut backups, unreadable) = repository.readable_backups().await?;
    backups.retain(|backup| scope.covers(&backup.name));
    out.list(how, &backups.iter().map(Shown::of).collect::<Vec<_>>(), &columns, row, none)?;
    report_unreadable(&unreadable)
}

/// Fails after the readable backups have been shown.
fn report_unreadable(errors: &[levee_format::Error]) -> anyhow::Result<()> {
    if errors.is_empty() {
        return Ok(());
    }
    let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
    Err(Found::after_document(anyhow::anyhow!(errors.join("; "))))
}

async fn verify(repository: &Repository, names: &[SnapshotName], out: &Output) -> anyhow::Result<()> {
    let (mut backups, mut unreadable) = (vec![], vec![]);
    for name in names {
        backups.push(repository.backup(&name.to_string()).await?);
    }
    if names.is_empty() {
        (backups, unreadable) = repository.readable_backups().await?;
    }
    let bar = out.spinner(format!("reading {} backups", backups.len()));
    let wrong = repository.verify(&backups).await;
    bar.finish_and_clear();
    let mut wrong = wrong?;
    wrong.extend(unreadable.iter().map(ToString::to_string));
    let checked: Vec<&str> = backups.iter().map(|backup| backup.name.as_str()).collect();
    out.result(&json!({ "backups": checked, "wrong": wrong }), || match wrong.as_slice() {
        [] => format!("No data is missing or damaged; backups checked: {}.", backups.len()),
        wrong => wrong.join("\n"),
    })?;
    report_unreadable(&unreadable)?;
    let found = || anyhow::anyhow!("{} objects are missing or damaged", wrong.len());
    if wrong.is_empty() { Ok(()) } else { Err(Found::after_document(found())) }
}

async fn delete(repository: &Repository, names: &[SnapshotName], out: &Output) -> anyhow::Result<()> {
    let loss = names.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    out.confirm(async { Ok(format!("This deletes the backups {loss}")) }).await?;
    let mut deleted = vec![];
    for name in names {
        let so_far =
            || format!("deleted before: {}", if deleted.is_empty() { "none".into() } else { deleted.join(", ") });
        repository.delete(&name.to_string()).await.with_context(so_far)?;
        deleted.push(name.to_string());
    }
    out.result(&json!({ "deleted": deleted }), || {
        format!("{} deleted; `levee backup clean` frees their space.", deleted.join(", "))
    })
}

async fn clean(repository: &Repository, out: &Output) -> anyhow::Result<()> {
    let bar = out.spinner("looking for unreferenced data");
    let cleaned = repository.clean().await;
    bar.finish_and_clear();
    let cleaned = cleaned?;
    out.result(&json!({ "objects": cleaned.objects, "bytes": cleaned.bytes }), || {
        format!("{} freed; objects deleted: {}.", show_size(cleaned.bytes), cleaned.objects)
    })
}
