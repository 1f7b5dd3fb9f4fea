//! Volumes: their life, where they are attached, and what their gateways ask for.

use super::call::Call;
use super::capacity;
use super::claims;
use super::extract::{Answer, Body, Created, ForVolume, Paging, Path, Query, page};
use super::keys;
use super::labels::Labelled;
use super::storage;
use crate::clock;
use crate::error::Error;
use crate::health;
use crate::limits::{MAX_SERVED, REPORT_LOOK, VERDICT_WAIT};
use axum::http::StatusCode;
use levee_meta_state::{
    Attach, AttachAndKeep, AttachTemporarily, Change, Command, DeleteVolume, Detach, DetachOwned, DetachTenure, EndJob,
    Flatten, OnVolume, Operation, RecoverEpochs, State, TrashVolume,
};
use levee_proto::NodeId;
use levee_proto::api::*;
use serde::Deserialize;
use utoipa::IntoParams;
use uuid::Uuid;

/// Runs a command that answers with the volume, and adds what its gateway reports.
pub(super) async fn change(
    call: &Call,
    command: impl Change<Answer = VolumeInfo> + Into<Command>,
) -> Result<Answer<VolumeInfo>, Error> {
    let mut volume = call.propose(command).await?;
    fill_one(call, &mut volume);
    Ok(Answer(volume))
}

fn fill(call: &Call, volumes: &mut [VolumeInfo]) {
    health::with_view(call, |view| volumes.iter_mut().for_each(|volume| view.fill_volume(volume)));
}

/// Also adds what is too slow for lists.
fn fill_one(call: &Call, volume: &mut VolumeInfo) {
    fill(call, std::slice::from_mut(volume));
    if let Some(change) = &mut volume.storage_change {
        // New copies are members before they are filled.
        let filling = volume.redundancy.map_or(0, |it| it.degraded_chunks);
        change.chunks_left = Some(call.replicated.read(|state| state.unsettled_chunks(volume.id)).max(filling));
    }
}

/// The volume as this leader knows it now.
pub(super) fn look_at(call: &Call, name: &str) -> Result<VolumeInfo, Problem> {
    let mut volume = call.replicated.read(|state| state.volume_named(name))?;
    fill_one(call, &mut volume);
    Ok(volume)
}

pub(super) fn class_of_new(call: &Call, request: &CreateVolume) -> Option<DiskClass> {
    call.replicated.read(|state| state.storage_of_new(&request.name, &request.options, None)).class_or(request.class)
}

/// Create a volume
#[utoipa::path(post, path = "/v1/volumes", tag = "volumes", request_body = CreateVolume,
    operation_id = "create_volume",
    responses((status = 201, body = VolumeInfo)))]
pub async fn create(call: Call, Body(request): Body<CreateVolume>) -> Result<Created<VolumeInfo>, Error> {
    let what = || format!("volume '{}' cannot be created", shown_name(&request.name));
    call.check_room_in(class_of_new(&call, &request), what)?;
    keys::prepare(&call, &request.name, &request.options).await?;
    let Answer(volume) = change(&call, request).await?;
    Ok(Created(format!("/v1/volumes/{}", volume.name), volume))
}

/// Which volumes to list.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Selection {
    /// Include the volumes that store images.
    #[serde(default)]
    #[param(required = false)]
    images: bool,
}

/// Whether to measure volumes.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Measuring {
    /// Add `space`. The response may then take a second longer.
    #[serde(default)]
    #[param(required = false)]
    pub space: bool,
}

impl Measuring {
    async fn fill(&self, call: &Call, volumes: &mut [VolumeInfo]) {
        if self.space {
            let measured = call.measurement().await;
            volumes
                .iter_mut()
                .for_each(|volume| volume.space = measured.volumes.get(&volume.id).copied().map(Box::new));
        }
    }
}

/// List volumes, by name
///
/// A page may have fewer items than `limit` although more follow: continue until `next` is absent.
#[utoipa::path(get, path = "/v1/volumes", tag = "volumes", params(Paging, Labelled, Selection, Measuring),
    operation_id = "list_volumes",
    responses((status = 200, body = Page<VolumeInfo>)))]
pub async fn list(
    call: Call,
    Query(paging): Query<Paging>,
    Query(selection): Query<Selection>,
    Query(labelled): Query<Labelled>,
    Query(measuring): Query<Measuring>,
) -> Result<Answer<Page<VolumeInfo>>, Error> {
    let (limit, selector) = (paging.limit()?, labelled.selector()?);
    let after = paging.after.as_deref().unwrap_or_default();
    let mut volumes = call.read_current(|state| state.volumes_in(call.scope(), after, limit + 1)).await?;
    fill(&call, &mut volumes);
    let mut page = page(volumes, limit, |v| v.name.clone());
    page.items.retain(|volume| (selection.images || !volume.image) && selector.matches(&volume.labels));
    measuring.fill(&call, &mut page.items).await;
    Ok(Answer(page))
}

/// Get a volume, or a snapshot as a read-only volume
#[utoipa::path(get, path = "/v1/volumes/{name}", tag = "volumes", operation_id = "get_volume",
    params(("name" = String, Path, description = "The volume, or VOLUME@NAME of a snapshot"), Measuring),
    responses((status = 200, body = VolumeInfo)))]
pub async fn show(
    call: Call,
    Path(name): Path<String>,
    Query(measuring): Query<Measuring>,
) -> Result<Answer<VolumeInfo>, Error> {
    call.barrier.pass().await?;
    let mut volume = look_at(&call, &name)?;
    measuring.fill(&call, std::slice::from_mut(&mut volume)).await;
    Ok(Answer(volume))
}

/// Change the labels, deletion protection, failover policy, class or copies of a volume
///
/// A new class or number of copies applies to new chunks at once. Existing chunks follow in the background, while
/// `storage_change` is present. The request is refused if the disks lack room for that.
#[utoipa::path(patch, path = "/v1/volumes/{name}", tag = "volumes", operation_id = "update_volume",
    request_body = UpdateVolume, params(("name" = String, Path, description = "The volume")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn update(call: Call, ForVolume(command): ForVolume<UpdateVolume>) -> Result<Answer<VolumeInfo>, Error> {
    storage::check_room(&call, command.request.storage(), &command).await?;
    change(&call, command).await
}

/// Rename a detached volume or an image
///
/// Its snapshots, clones and schedules follow. None of its snapshots may be attached.
#[utoipa::path(post, path = "/v1/volumes/{name}/rename", tag = "volumes", operation_id = "rename_volume",
    request_body = Rename, params(("name" = String, Path, description = "The volume")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn rename(call: Call, ForVolume(command): ForVolume<Rename>) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, command).await
}

/// Record a complete backup of one of a volume's snapshots
///
/// `levee backup` calls this. The volume's `last_backup` is the newest snapshot that was recorded.
#[utoipa::path(post, path = "/v1/volumes/{name}/backups", tag = "volumes", operation_id = "record_backup",
    request_body = RecordBackup, params(("name" = String, Path, description = "The volume")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn record_backup(
    call: Call,
    ForVolume(command): ForVolume<RecordBackup>,
) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, command).await
}

/// Whether a deletion is final.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Purging {
    /// Skip the trash, so that the deletion cannot be undone.
    #[serde(default)]
    #[param(required = false)]
    purge: bool,
}

impl Purging {
    pub(super) async fn uses_trash(&self, call: &Call) -> Result<bool, Error> {
        let has_trash = || call.replicated.read(State::trash_policy).retention_seconds > 0;
        if !self.purge && !has_trash() {
            // A new leader may not have applied yet that there is one.
            call.barrier.pass().await?;
        }
        Ok(!self.purge && has_trash())
    }
}

/// Delete a detached volume; it is kept in the trash for a while
#[utoipa::path(delete, path = "/v1/volumes/{name}", tag = "volumes", operation_id = "delete_volume",
    params(("name" = String, Path, description = "The volume"), Purging), responses((status = 204)))]
pub async fn delete(call: Call, Path(name): Path<String>, Query(how): Query<Purging>) -> Result<StatusCode, Error> {
    match how.uses_trash(&call).await? {
        true => call.propose(TrashVolume { name }).await?,
        false => call.propose(DeleteVolume { name }).await?,
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Attach a volume to a node
///
/// If its node is down, or it has failed over and is unused, it is taken from its former user, who is fenced.
/// A temporary attachment of a command becomes the caller's.
///
/// A snapshot is attached as `VOLUME@NAME`, read-only, whether its volume is attached or not. It cannot be deleted
/// while it is attached.
#[utoipa::path(post, path = "/v1/volumes/{name}/attach", tag = "volumes", request_body = AttachVolume,
    operation_id = "attach_volume",
    params(("name" = String, Path, description = "The volume, or VOLUME@NAME of a snapshot")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn attach(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<AttachVolume>,
) -> Result<Answer<VolumeInfo>, Error> {
    let AttachVolume { node, job, temporary, session } = request;
    if !call.origin.is_repeated() {
        call.barrier.pass().await?;
        // The command that fills a volume may attach it.
        let current = call.replicated.read(|state| state.volume_named(&name).ok()?.job);
        if current.is_none_or(|current| Some(current.id) != job) {
            admit(&call, &name, Operation::Attach)?;
        }
        if job.is_none() && temporary.is_none() {
            claims::seize(&call, &name, node.as_deref()).await?;
        }
    }
    let alive = call.observed(|observed, now| {
        call.replicated.read(|state| match &node {
            Some(node) => check_serves_more(state, &name, node).map(|()| observed.alive(state, now)),
            None => Ok(observed.best(state, now).into_iter().filter(|node| serves_more(state, *node)).collect()),
        })
    })?;
    let attach = Attach { name: name.clone(), node, alive };
    if let Some(temporary) = temporary {
        return change(&call, AttachTemporarily { attach, temporary }).await;
    }
    let volume = if session { change(&call, attach).await } else { change(&call, AttachAndKeep(attach)).await }?;
    take_over(&call, &name, job).await?;
    Ok(volume)
}

/// What a command has left attached is the user's from now on: nobody is to clean up behind that command any more.
/// Comes after the attachment, which is the first part of the request whether there is a job or not.
async fn take_over(call: &Call, name: &str, job: Option<Uuid>) -> Result<(), Error> {
    let there = call.replicated.read(|state| state.volume_named(name).ok().and_then(|volume| volume.job));
    if let (Some(there), None) = (there, job) {
        call.propose(EndJob { name: name.into(), id: there.id }).await?;
    }
    Ok(())
}

/// A repeated request gets its first response, whatever has become of the volume.
pub(super) fn admit(call: &Call, name: &str, operation: Operation) -> Result<(), Problem> {
    if call.origin.is_repeated() { Ok(()) } else { call.replicated.read(|state| state.admit_request(name, operation)) }
}

fn serves_more(state: &State, node: NodeId) -> bool {
    state.served_or_awaited(node) < MAX_SERVED
}

/// A node that serves so many volumes gets no other ones.
pub(super) fn check_serves_more(state: &State, volume: &str, node: &str) -> Result<(), Problem> {
    let is_there = |id: NodeId| {
        let attachment = state.volume_named(volume).ok().and_then(|v| v.attachment);
        attachment.is_some_and(|a| a.node == id && !a.repair)
    };
    match state.node_named(node) {
        Some(id) if !serves_more(state, id) && !is_there(id) => {
            let (volume, node) = (shown_name(volume), shown_name(node));
            let why = format!(
                "volume '{volume}' cannot be attached to node '{node}', which has reached its limit of {MAX_SERVED} \
                 volumes"
            );
            Err(Problem::new(ProblemKind::Conflict, format!("{why}: choose another node")))
        }
        _ => Ok(()),
    }
}

/// Detach a volume
#[utoipa::path(post, path = "/v1/volumes/{name}/detach", tag = "volumes", operation_id = "detach_volume",
    params(("name" = String, Path, description = "The volume, or VOLUME@NAME of a snapshot"), Forced),
    responses((status = 200, body = VolumeInfo)))]
pub async fn detach(
    call: Call,
    Path(name): Path<String>,
    Query(forced): Query<Forced>,
) -> Result<Answer<VolumeInfo>, Error> {
    if (forced.tenure.is_some() && forced.owner.is_some()) || (forced.tenure.is_none() && forced.unless_kept) {
        return Err(Error::new(ProblemKind::Invalid, "'tenure' excludes 'owner', and 'unless_kept' needs 'tenure'"));
    }
    let of_tenure =
        forced.tenure.map(|tenure| DetachTenure { name: name.clone(), tenure, unless_kept: forced.unless_kept });
    if !forced.force {
        call.barrier.pass().await?;
        let volume = once_reported(&call, &name).await?;
        if forced.owner.is_some_and(|owner| volume.attachment_owner() != Some(owner))
            || of_tenure.as_ref().is_some_and(|detach| !call.replicated.read(|state| detach.has_effect(state)))
        {
            return Ok(Answer(volume));
        }
        let is_up = |node| call.observed(|observed, now| observed.node_state(node, now) == NodeState::Up);
        check_unused(&volume, is_up)?;
        call.replicated.read(|state| state.admit(volume.id, Operation::Detach))?;
    }
    match (forced.owner, of_tenure) {
        (Some(owner), _) => change(&call, DetachOwned { name, owner }).await,
        (None, Some(detach)) => change(&call, detach).await,
        (None, None) => change(&call, Detach { name }).await,
    }
}

/// Whether a guest may lose what it uses.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Forced {
    /// Detach even if a guest is connected.
    #[serde(default)]
    force: bool,
    /// Detach only a temporary attachment of this owner, and leave any other unchanged.
    owner: Option<Uuid>,
    /// Detach only an attachment of this tenure: its `continues`, or else its `attachment`.
    tenure: Option<u64>,
    /// With `tenure`: leave the attachment if somebody has requested it without `session`.
    #[serde(default)]
    unless_kept: bool,
}

/// The volume, once its node has said who uses it. A new leader or a new gateway has no report yet, although a guest
/// may be connected. A node that is alive reports before it would count as down.
async fn once_reported(call: &Call, name: &str) -> Result<VolumeInfo, Problem> {
    let asked = clock::moment();
    loop {
        let (volume, is_awaited) = health::with_view(call, |view| {
            let mut volume = view.state.volume_named(name)?;
            view.fill_volume(&mut volume);
            let user = view.state.volume(volume.id).and_then(|volume| volume.user());
            // The target of a migration has its socket before it opens the volume.
            let may_be_used = user.filter(|user| user.opened_by.is_some() || user.continues.is_some());
            let is_awaited = may_be_used
                .is_some_and(|user| view.observed.node_state(user.node, view.now) != NodeState::Down)
                && view.observed.report(view.state, volume.id).is_none()
                && clock::moment().saturating_duration_since(asked) < view.policy.down_after.min(VERDICT_WAIT);
            Ok::<_, Problem>((volume, is_awaited))
        })?;
        if !is_awaited {
            return Ok(volume);
        }
        tokio::time::sleep(REPORT_LOOK).await;
    }
}

/// A volume whose socket somebody is connected to is not taken away without a word. What a node said last that is away
/// now does not count: volumes of a lost node are moved.
fn check_unused(volume: &VolumeInfo, is_up: impl FnOnce(NodeId) -> bool) -> Result<(), Problem> {
    let Some(attachment) = volume.attachment.as_ref().filter(|attachment| !attachment.repair) else { return Ok(()) };
    let Some(front_end) = attachment.report.as_ref().map(|report| &report.front_end).filter(|it| it.connected) else {
        return Ok(());
    };
    if !is_up(attachment.node) {
        return Ok(());
    }
    let process = front_end.user();
    let (name, node) = (&volume.name, &attachment.node_name);
    if volume.is_served_by_target() {
        let advice = format!("log its initiators out, or remove them with `levee volume disallow {name} --all`");
        return Err(Problem::new(ProblemKind::Conflict, format!("volume '{name}' is in use over iSCSI: {advice}")));
    }
    let why = format!("volume '{name}' is in use: {process} on node '{node}' is connected to it");
    Err(Problem::new(
        ProblemKind::Conflict,
        format!("{why}; shut its guest down first, or use --force (`?force=true`) to detach it anyway"),
    ))
}

/// Grow a volume, or shrink it if its end was never written
#[utoipa::path(post, path = "/v1/volumes/{name}/resize", tag = "volumes", request_body = ResizeVolume,
    operation_id = "resize_volume",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = VolumeInfo)))]
pub async fn resize(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<ResizeVolume>,
) -> Result<Answer<VolumeInfo>, Error> {
    admit(&call, &name, Operation::Resize)?;
    let volume = call.replicated.read(|state| state.volume_named(&name));
    if let Some(volume) = volume.ok().filter(|volume| request.size > volume.size) {
        call.check_room_in(volume.class, || format!("volume '{}' cannot grow", shown_name(&name)))?;
    }
    change(&call, OnVolume { name, request }).await
}

/// Make a clone independent of its parent; this is complete when `parent` is null
#[utoipa::path(post, path = "/v1/volumes/{name}/flatten", tag = "volumes", operation_id = "flatten_volume",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = VolumeInfo)))]
pub async fn flatten(call: Call, Path(name): Path<String>) -> Result<Answer<VolumeInfo>, Error> {
    capacity::check_flatten(&call, &name).await?;
    change(&call, Flatten { name }).await
}

/// Reset the fencing epoch of a detached volume whose copies reject every gateway
#[utoipa::path(post, path = "/v1/volumes/{name}/recover-epochs", tag = "volumes", operation_id = "recover_epochs",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = VolumeInfo)))]
pub async fn recover_epochs(call: Call, Path(name): Path<String>) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, RecoverEpochs { name }).await
}
