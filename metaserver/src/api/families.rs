//! Many volumes at once: clones of a snapshot, and deletions.
//!
//! A request is cut into commands of a bounded size, so that others get their turn between them.

use super::call::Call;
use super::extract::{Answer, Body, Created, Query};
use super::heartbeats::await_heartbeats;
use super::keys;
use super::volumes::Purging;
use crate::error::Error;
use crate::health;
use levee_meta_state::limits::{MAX_FAMILY_PER_COMMAND, MAX_REFUSALS};
use levee_meta_state::{AttachRepair, RestoreBackup, RestoreReports, State, TrashVolumes};
use levee_proto::api::*;

/// Clone a snapshot, an image or a backup; no data is copied
#[utoipa::path(post, path = "/v1/clones", tag = "volumes", request_body = CreateClones,
    operation_id = "create_clones",
    responses((status = 201, body = CreatedClones)))]
pub async fn create_clones(call: Call, Body(request): Body<CreateClones>) -> Result<Created<CreatedClones>, Error> {
    if request.restore.is_some() && call.origin.actor.project().is_some() {
        let detail = "a project's token cannot have storage daemons read a repository, because they use the cluster's \
                      credentials: run `levee backup restore` without --lazy";
        return Err(Error::new(ProblemKind::Forbidden, detail));
    }
    let all = request.names.clone();
    check_count(u64::from(all.len()))?;
    let class = call.replicated.read(|state| {
        let parent = request.restore.is_none().then_some(request.from.volume.as_str());
        let inherited = parent.and_then(|name| state.volume_named(name).ok()?.class);
        state.storage_of_new(&all.name, &request.options, parent).class_or(inherited)
    });
    call.check_room_in(class, || format!("clone '{}' cannot be created", shown_name(&all.name)))?;
    keys::prepare(&call, &all.name, &request.options).await?;
    // All of them or none, if it is known beforehand.
    if all.len() > MAX_FAMILY_PER_COMMAND && !call.origin.is_repeated() {
        call.replicated.read(|state| state.check_room_for(&request))?;
    }
    let mut created: Option<CreatedClones> = None;
    let reports = match &request.restore {
        Some(source) => restore_reports(&call, source).await?,
        None => RestoreReports::default(),
    };
    for names in pieces(&all) {
        let request = CreateClones { names, ..request.clone() };
        let more = match reports == RestoreReports::default() {
            true => call.propose(request).await,
            false => call.propose(RestoreBackup { request, reports: reports.clone() }).await,
        };
        let more = more.map_err(|problem| half_done(problem, created.as_ref(), &all))?;
        created = Some(join(created, more));
    }
    if request.restore.is_some() {
        open_backup(&call, &all.name_at(0)).await;
    }
    let created = created.ok_or_else(|| Error::new(ProblemKind::Invalid, "0 volumes asked for: 1 at least"))?;
    Ok(Created(format!("/v1/volumes/{}", created.first), created))
}

/// Earlier restores of the same content of which nodes report trouble.
async fn restore_reports(call: &Call, source: &RestoreSource) -> Result<RestoreReports, Error> {
    let has_earlier = |state: &State| state.backups_of(&source.content).next().is_some();
    if !call.read_current(has_earlier).await? {
        return Ok(RestoreReports::default());
    }
    // A read may have failed just now. The next heartbeat may be older than that, but not the one after it.
    await_heartbeats(call).await?;
    await_heartbeats(call).await?;
    Ok(health::with_view(call, |view| {
        let (state, damage) = (view.state, view.observed.damage(view.state, view.now));
        let detail = |id| view.observed.report(state, id).and_then(|report| report.detail.as_deref());
        let backups = || state.backups_of(&source.content);
        RestoreReports {
            damaged: backups().filter(|id| damage.contains_key(id) || view.redundancy(*id).lost).collect(),
            stuck: backups().filter(|id| detail(*id).is_some_and(|text| text.contains(REPOSITORY_FAILS))).collect(),
        }
    }))
}

/// Has the backup that a volume begins with opened, if it is not yet: somebody is about to read it.
async fn open_backup(call: &Call, volume: &str) {
    let backup = call.replicated.read(|state| {
        let backup = state.volume_named(volume).ok()?.parent?.id;
        (state.has_chores(backup) && !state.is_attached(backup)).then_some(backup)
    });
    let node = call.observed_state(|state, observed, now| state.repairer(&observed.best(state, now)));
    if let Some((volume, node)) = backup.zip(node) {
        // If it is refused, it is opened with the next chores.
        let _ = call.propose(AttachRepair { volume, node }).await;
    }
}

fn join(before: Option<CreatedClones>, more: CreatedClones) -> CreatedClones {
    match before {
        None => more,
        Some(before) => CreatedClones { count: before.count + more.count, last: more.last, ..before },
    }
}

/// Those that were created stay.
fn half_done(problem: Problem, created: Option<&CreatedClones>, all: &Family) -> Problem {
    let Some(CreatedClones { count, first, last, .. }) = created else { return problem };
    let detail = format!("{} of {} clones were created, {first} to {last}; then: {}", count, all.len(), problem.detail);
    Problem { detail, ..problem }
}

/// Delete many detached volumes, each independently
#[utoipa::path(post, path = "/v1/deletions", tag = "volumes", request_body = DeleteVolumes,
    operation_id = "delete_volumes", params(Purging),
    responses((status = 200, body = DeletedVolumes)))]
pub async fn delete(
    call: Call,
    Query(how): Query<Purging>,
    Body(request): Body<DeleteVolumes>,
) -> Result<Answer<DeletedVolumes>, Error> {
    check_count(request.volumes.iter().map(|family| u64::from(family.len())).sum())?;
    let uses_trash = how.uses_trash(&call).await?;
    let mut sum = DeletedVolumes::default();
    for volumes in commands(&request.volumes) {
        let part = DeleteVolumes { volumes };
        let more = if uses_trash { call.propose(TrashVolumes(part)).await? } else { call.propose(part).await? };
        sum.deleted += more.deleted;
        sum.refusals += more.refusals;
        sum.refused.extend(more.refused);
        sum.refused.truncate(MAX_REFUSALS);
    }
    Ok(Answer(sum))
}

fn check_count(count: u64) -> Result<(), Error> {
    if (1..=u64::from(MAX_FAMILY)).contains(&count) {
        return Ok(());
    }
    Err(Error::new(
        ProblemKind::Invalid,
        format!("the count of volumes must be between 1 and {MAX_FAMILY}, not {count}"),
    ))
}

/// The family as families that fit a command each. A number that is too large is the state machine's to refuse.
fn pieces(family: &Family) -> impl Iterator<Item = Family> + '_ {
    (0..family.len()).step_by(MAX_FAMILY_PER_COMMAND as usize).map(|done| Family {
        name: family.name.clone(),
        count: family.count.map(|count| (count - done).min(MAX_FAMILY_PER_COMMAND)),
        first: family.first.saturating_add(done),
    })
}

/// What each command deletes.
fn commands(families: &[Family]) -> Vec<Vec<Family>> {
    let mut commands: Vec<(u32, Vec<Family>)> = Vec::new();
    for piece in families.iter().flat_map(pieces) {
        match commands.last_mut() {
            Some((count, batch)) if *count + piece.len() <= MAX_FAMILY_PER_COMMAND => {
                *count += piece.len();
                batch.push(piece);
            }
            _ => commands.push((piece.len(), vec![piece])),
        }
    }
    commands.into_iter().map(|(_, batch)| batch).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_cut_into_commands_without_a_gap() {
        let family = |name: &str, count| Family { name: name.into(), count: Some(count), first: 5 };
        let families = [Family::single("a"), family("b", 10_000), family("c", 3)];
        let cut = commands(&families);
        assert!(cut.iter().all(|batch| batch.iter().map(Family::len).sum::<u32>() <= MAX_FAMILY_PER_COMMAND));
        let names = |f: &[Family]| f.iter().flat_map(|f| f.names().collect::<Vec<_>>()).collect::<Vec<_>>();
        assert_eq!(names(&cut.concat()), names(&families));
        assert_eq!(cut.len(), 4);
    }
}
