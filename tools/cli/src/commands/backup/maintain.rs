//! `levee backup verify`, `delete` and `clean`.

use crate::errors::Found;
use crate::output::{Output, local};
use anyhow::Context;
use levee_backup::{CleanOptions, Cleaned, Finding, Inventory, Locked, Repository, Unreadable};
use levee_proto::api::SnapshotName;
use levee_proto::meta_backup;
use levee_proto::units::{counted, show_size, show_time};
use serde_json::json;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use uuid::Uuid;

/// Problems of one backup that are shown to a person.
const MAX_SHOWN: usize = 3;

/// Fails after the readable backups have been shown. `doubt` is why there may be others.
pub fn report_unreadable(backups: &[Unreadable], doubt: Option<&anyhow::Error>) -> anyhow::Result<()> {
    let errors = backups.iter().map(|backup| &backup.error).chain(doubt);
    let errors: Vec<String> = errors.map(|error| format!("{error:#}")).collect();
    if errors.is_empty() {
        return Ok(());
    }
    Err(Found::after_document(anyhow::anyhow!(errors.join("; "))))
}

async fn named(repository: &Repository, names: &[SnapshotName]) -> anyhow::Result<Inventory> {
    let mut inventory = Inventory::default();
    for name in names.iter().map(ToString::to_string) {
        match repository.find(&name).await {
            Ok(Some(backup)) => inventory.backups.push(backup),
            Ok(None) => inventory.backups.push(repository.backup(&name).await?),
            Err(error) => inventory.unreadable.push(Unreadable { name, error, is_missing: false }),
        }
    }
    Ok(inventory)
}

/// Returns the clusters whose metadata backups are intact, and what is wrong with the others.
async fn verify_metadata(repository: &Repository) -> (Vec<Uuid>, Vec<String>) {
    let clusters = match repository.metadata_clusters().await {
        Ok(clusters) => clusters,
        Err(error) => return (vec![], vec![format!("metadata backups: not checked: {error:#}")]),
    };
    let (mut intact, mut wrong) = (vec![], vec![]);
    for cluster in clusters {
        let checked = repository.metadata(cluster, meta_backup::MAX_LEN).await.and_then(|file| {
            let (origin, _) = meta_backup::parse(&file).map_err(|why| anyhow::anyhow!("it {why}"))?;
            anyhow::ensure!(origin.cluster == cluster, "it is of cluster {}", origin.cluster);
            Ok(())
        });
        match checked {
            Ok(()) => intact.push(cluster),
            Err(error) => wrong.push(format!("metadata/{cluster}: {error:#}")),
        }
    }
    (intact, wrong)
}

pub async fn verify(repository: &Repository, names: &[SnapshotName], out: &Output) -> anyhow::Result<()> {
    let (Inventory { backups, unreadable }, doubt) =
        if names.is_empty() { repository.readable_inventory().await? } else { (named(repository, names).await?, None) };
    let bar = out.spinner(format!("reading {} backups", backups.len()));
    let verified = repository.verify(&backups).await;
    let (metadata, bad_metadata) = if names.is_empty() { verify_metadata(repository).await } else { (vec![], vec![]) };
    bar.finish_and_clear();
    let mut verified = verified?;
    let finding =
        |it: &Unreadable| Finding { backup: it.name.clone(), problem: format!("{:#}", it.error), is_certain: true };
    verified.findings.extend(unreadable.iter().map(finding));
    let findings = &verified.findings;
    let checked: Vec<&str> = backups.iter().map(|backup| backup.name.as_str()).collect();
    let affected: BTreeSet<&str> = findings.iter().map(|finding| finding.backup.as_str()).collect();
    let others: Vec<String> = bad_metadata.into_iter().chain(doubt.iter().map(|it| format!("{it:#}"))).collect();
    let wrong: Vec<String> = findings.iter().map(line).chain(others.clone()).collect();
    out.result(&json!({ "backups": checked, "wrong": wrong, "affected": affected, "metadata": metadata }), || {
        if wrong.is_empty() {
            let more = if metadata.is_empty() { String::new() } else { format!(", of metadata: {}", metadata.len()) };
            return format!("No data is missing or damaged; backups checked: {}{more}.", backups.len());
        }
        let of_volumes = findings.chunk_by(|a, b| a.backup == b.backup).map(lines);
        of_volumes.chain(others.clone()).collect::<Vec<_>>().join("\n")
    })?;
    // Damaged data matters more than the catalog.
    report_unreadable(&unreadable, doubt.as_ref().filter(|_| findings.is_empty()))?;
    if findings.is_empty() {
        let advice = "a metadata backup is unusable: `levee meta backup --repository` replaces that of its cluster";
        return if wrong.is_empty() { Ok(()) } else { Err(Found(advice.into()).into()) };
    }
    let outlook = match &verified.unrecorded {
        None => "the next backup of each volume stores its data again".into(),
        Some(error) => format!("use `levee backup create --full` next, because this could not be recorded ({error:#})"),
    };
    let (objects, backups) = (verified.bad_objects, counted(affected.len() as u64, "backup", "backups"));
    let found = anyhow::anyhow!("{objects} objects are missing or damaged, which affects {backups}: {outlook}");
    Err(Found::after_document(found))
}

fn line(finding: &Finding) -> String {
    let doubt = if finding.is_certain { "" } else { "not checked: " };
    format!("{}: {doubt}{}", finding.backup, finding.problem)
}

/// Of one backup.
fn lines(findings: &[Finding]) -> String {
    let more = findings.get(MAX_SHOWN).map(|next| format!("{}: and {} more", next.backup, findings.len() - MAX_SHOWN));
    findings.iter().take(MAX_SHOWN).map(line).chain(more).collect::<Vec<_>>().join("\n")
}

fn explain_lock(error: anyhow::Error) -> anyhow::Error {
    let Some(Locked { until_ms, .. }) = error.downcast_ref() else { return error };
    let how = until_ms.map_or("with a legal hold".into(), |ms| format!("until {}", local(ms)));
    anyhow::anyhow!("nothing was deleted: {error} {how}")
}

pub async fn delete(repository: &Repository, names: &[SnapshotName], out: &Output) -> anyhow::Result<()> {
    for name in names {
        repository.check_deletable(&name.to_string()).await.map_err(explain_lock)?;
    }
    let loss = names.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    out.confirm(async { Ok(format!("This deletes the backups {loss}")) }).await?;
    let mut deleted = vec![];
    for name in names {
        let so_far =
            || format!("deleted before: {}", if deleted.is_empty() { "none".into() } else { deleted.join(", ") });
        match repository.delete(&name.to_string()).await {
            Err(error) if levee_backup::Unrecorded::is_of_full_store(&error) => {
                out.note(&format!(
                    "levee: the store accepts no record of deleting {name}: run `levee backup clean` now"
                ));
            }
            done => done.with_context(so_far)?,
        }
        deleted.push(name.to_string());
    }
    out.result(&json!({ "deleted": deleted }), || {
        format!("{} deleted; `levee backup clean` frees their space.", deleted.join(", "))
    })
}

/// A repository of 0.2.0 has no reserve.
fn advise_if_full(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref().map(io::Error::kind) {
        Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => error.context(
            "a clean-up needs 64 KiB for its records: delete other files, or more backups (each frees about 4 KiB)",
        ),
        _ => error,
    }
}

pub async fn clean(repository: &Repository, options: CleanOptions, out: &Output) -> anyhow::Result<()> {
    let bar = out.spinner("looking for unreferenced data");
    let cleaned = repository.clean(options).await;
    bar.finish_and_clear();
    let cleaned = cleaned.map_err(advise_if_full)?;
    let Cleaned { deleted, marked, locked, refused, keeps_versions, skipped } = cleaned;
    let document = json!({
        "objects": deleted.objects,
        "bytes": deleted.bytes,
        "marked_objects": marked.objects,
        "marked_bytes": marked.bytes,
        "locked_objects": locked.objects,
        "locked_bytes": locked.bytes,
        "refused_objects": refused.objects,
        "keeps_versions": keeps_versions,
        "skipped": skipped,
    });
    out.result(&document, || describe_cleaned(&cleaned, options))?;
    let objects = counted(refused.objects, "object", "objects");
    let refusal = format!("the store refuses to delete {objects}: check its permissions and policies");
    if refused.objects == 0 { Ok(()) } else { Err(Found(refusal).into()) }
}

fn describe_cleaned(cleaned: &Cleaned, options: CleanOptions) -> String {
    let Cleaned { deleted, marked, locked, keeps_versions, skipped, .. } = *cleaned;
    if skipped {
        return "Nothing was deleted: the repository lists no backups. If that is right, add --allow-empty.".into();
    }
    let (size, count) = (show_size(deleted.bytes), deleted.objects);
    let mut lines = vec![match keeps_versions && count > 0 {
        true => format!("{size} are freed when the bucket's lifecycle rule expires them; objects deleted: {count}."),
        false => format!("{size} freed; objects deleted: {count}."),
    }];
    if marked.objects > 0 {
        let (size, grace) = (show_size(marked.bytes), show_time(options.grace.as_secs()));
        lines.push(match options.grace.is_zero() {
            true => format!("{size} are marked: run this again to free them."),
            false => format!("{size} are marked: a run {grace} after the marking frees them; --grace shortens that."),
        });
    }
    if locked.objects > 0 {
        lines.push(format!("{} are under Object Lock: a run after its end deletes them.", show_size(locked.bytes)));
    }
    lines.join("\n")
}
