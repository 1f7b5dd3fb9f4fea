//! Replication groups, and their roles.

use super::call::Call;
use super::extract::{Answer, Body, Created, Paging, Path, Query, page};
use crate::clock::now_ms;
use crate::error::Error;
use crate::limits::{DEMOTION_POLL, DEMOTION_WAIT};
use axum::http::StatusCode;
use levee_meta_state::{
    AdoptVolumes, DeleteGroup, Demote, DemotionCheck, OnGroup, Rejoin, Resync, SyncGroup, VerifyGroup,
};
use levee_proto::api::*;
use serde::Deserialize;
use utoipa::IntoParams;

/// Create a replication group, with this site as its primary
///
/// The replicators create the group and its volumes at the other site.
#[utoipa::path(post, path = "/v1/replication-groups", tag = "replication", request_body = CreateReplicationGroup,
    operation_id = "create_replication_group", responses((status = 201, body = ReplicationGroup)))]
pub async fn create(
    call: Call,
    Body(request): Body<CreateReplicationGroup>,
) -> Result<Created<ReplicationGroup>, Error> {
    let group = call.propose(request).await?;
    Ok(Created(format!("/v1/replication-groups/{}", group.name), group))
}

/// List the replication groups, by name
#[utoipa::path(get, path = "/v1/replication-groups", tag = "replication", operation_id = "list_replication_groups",
    params(Paging), responses((status = 200, body = Page<ReplicationGroup>)))]
pub async fn list(call: Call, Query(paging): Query<Paging>) -> Result<Answer<Page<ReplicationGroup>>, Error> {
    let limit = paging.limit()?;
    call.barrier.pass().await?;
    let mut groups = call.replicated.read(|state| state.replication_groups(now_ms()));
    groups.retain(|group| Some(&group.name) > paging.after.as_ref());
    Ok(Answer(page(groups, limit, |group| group.name.clone())))
}

/// What happens to the volumes of a deleted group.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Deleting {
    /// Move them to the trash. Refused at the primary.
    #[serde(default)]
    #[param(required = false)]
    delete_volumes: bool,
}

/// Get a replication group
#[utoipa::path(get, path = "/v1/replication-groups/{name}", tag = "replication",
    operation_id = "get_replication_group",
    params(("name" = String, Path, description = "The group")), responses((status = 200, body = ReplicationGroup)))]
pub async fn show(call: Call, Path(name): Path<String>) -> Result<Answer<ReplicationGroup>, Error> {
    call.barrier.pass().await?;
    Ok(Answer(call.replicated.read(|state| state.replication_group(&name, now_ms()))?))
}

/// Change the volumes, peers or settings of a replication group
#[utoipa::path(patch, path = "/v1/replication-groups/{name}", tag = "replication",
    operation_id = "update_replication_group", request_body = UpdateReplicationGroup,
    params(("name" = String, Path, description = "The group")), responses((status = 200, body = ReplicationGroup)))]
pub async fn update(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<UpdateReplicationGroup>,
) -> Result<Answer<ReplicationGroup>, Error> {
    Ok(Answer(call.propose(OnGroup { name, request }).await?))
}

/// Delete a replication group at this site
///
/// Its volumes become ordinary ones. Those of a standby show its newest recovery point.
#[utoipa::path(delete, path = "/v1/replication-groups/{name}", tag = "replication",
    operation_id = "delete_replication_group",
    params(("name" = String, Path, description = "The group"), Deleting), responses((status = 204)))]
pub async fn delete(call: Call, Path(name): Path<String>, Query(how): Query<Deleting>) -> Result<StatusCode, Error> {
    call.propose(OnGroup { name, request: DeleteGroup { delete_volumes: how.delete_volumes } }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Start a cycle now
///
/// The standby has all earlier writes once `current_at` has passed the `time` of this response.
#[utoipa::path(post, path = "/v1/replication-groups/{name}/sync", tag = "replication",
    operation_id = "sync_replication_group",
    params(("name" = String, Path, description = "The group")), responses((status = 200, body = ReplicationGroup)))]
pub async fn sync(call: Call, Path(name): Path<String>) -> Result<Answer<ReplicationGroup>, Error> {
    Ok(Answer(call.propose(OnGroup { name, request: SyncGroup }).await?))
}

/// Demote a group whose volumes are detached
///
/// The other site can be promoted without loss once `has_final_point` is true.
#[utoipa::path(post, path = "/v1/replication-groups/{name}/demote", tag = "replication",
    operation_id = "demote_replication_group",
    params(("name" = String, Path, description = "The group")), responses((status = 200, body = ReplicationGroup)))]
pub async fn demote(call: Call, Path(name): Path<String>) -> Result<Answer<ReplicationGroup>, Error> {
    Ok(Answer(call.propose(OnGroup { name, request: Demote }).await?))
}

/// Make this site the primary of a group
///
/// Without `force`, the other site has to confirm that it is still demoted.
#[utoipa::path(post, path = "/v1/replication-groups/{name}/promote", tag = "replication",
    operation_id = "promote_replication_group", request_body = PromoteGroup,
    params(("name" = String, Path, description = "The group")), responses((status = 200, body = ReplicationGroup)))]
pub async fn promote(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<PromoteGroup>,
) -> Result<Answer<ReplicationGroup>, Error> {
    if !request.force && !call.origin.is_repeated() {
        confirm_demotion(&call, &name).await?;
    }
    // A standby with unreadable blocks is refused, also if they were reported since the leader's last tick.
    let mut findings = Vec::new();
    crate::health::with_view(&call, |view| levee_leader::work::findings::record(view, &mut findings));
    for command in findings {
        call.proposer.propose(&Default::default(), command).await?;
    }
    Ok(Answer(call.propose(OnGroup { name, request }).await?))
}

async fn confirm_demotion(call: &Call, name: &str) -> Result<(), Error> {
    call.barrier.pass().await?;
    let mut check = DemotionCheck::default();
    let passed = async {
        while !call.replicated.read(|state| check.is_passed(state, name)) {
            tokio::time::sleep(DEMOTION_POLL).await;
        }
    };
    let why = format!(
        "the other site does not confirm that group '{}' is still demoted: check both replicators and the link, or add \
         --force if that site has not been promoted again",
        shown_name(name)
    );
    tokio::time::timeout(DEMOTION_WAIT, passed).await.map_err(|_| Error::new(ProblemKind::Conflict, why))
}

/// Compare the data of both sites by checksums
///
/// The replicators do that between their cycles, and `verification` has the progress and the result.
#[utoipa::path(post, path = "/v1/replication-groups/{name}/verify", tag = "replication",
    operation_id = "verify_replication_group",
    params(("name" = String, Path, description = "The group")), responses((status = 200, body = ReplicationGroup)))]
pub async fn verify(call: Call, Path(name): Path<String>) -> Result<Answer<ReplicationGroup>, Error> {
    Ok(Answer(call.propose(OnGroup { name, request: VerifyGroup }).await?))
}

/// Overwrite what differs in volumes of the standby
///
/// The next transfer compares all their blocks by checksums.
#[utoipa::path(post, path = "/v1/replication-groups/{name}/resync", tag = "replication",
    operation_id = "resync_replicated_volumes", request_body = GroupVolumes,
    params(("name" = String, Path, description = "The group")), responses((status = 200, body = ReplicationGroup)))]
pub async fn resync(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<GroupVolumes>,
) -> Result<Answer<ReplicationGroup>, Error> {
    Ok(Answer(call.propose(OnGroup { name, request: Resync(request.volumes) }).await?))
}

/// Make existing volumes of this site the standbys of the primary's
///
/// They must be listed in `missing`. Their present data is kept in the snapshots that `unshipped` names.
#[utoipa::path(post, path = "/v1/replication-groups/{name}/adopt", tag = "replication",
    operation_id = "adopt_replicated_volumes", request_body = GroupVolumes,
    params(("name" = String, Path, description = "The group")), responses((status = 200, body = ReplicationGroup)))]
pub async fn adopt(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<GroupVolumes>,
) -> Result<Answer<ReplicationGroup>, Error> {
    Ok(Answer(call.propose(OnGroup { name, request: AdoptVolumes(request.volumes) }).await?))
}

/// Make a superseded, contested or suspended site the standby
///
/// Its present data is kept in the snapshots that `unshipped` names.
#[utoipa::path(post, path = "/v1/replication-groups/{name}/rejoin", tag = "replication",
    operation_id = "rejoin_replication_group",
    params(("name" = String, Path, description = "The group")), responses((status = 200, body = ReplicationGroup)))]
pub async fn rejoin(call: Call, Path(name): Path<String>) -> Result<Answer<ReplicationGroup>, Error> {
    Ok(Answer(call.propose(OnGroup { name, request: Rejoin }).await?))
}

/// Clone the newest recovery point of a group, for a drill
#[utoipa::path(post, path = "/v1/replication-groups/{name}/test", tag = "replication",
    operation_id = "test_replication_group", request_body = TestGroup,
    params(("name" = String, Path, description = "The group")), responses((status = 200, body = TestVolumes)))]
pub async fn test(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<TestGroup>,
) -> Result<Answer<TestVolumes>, Error> {
    call.check_room(|| format!("group '{}' cannot be cloned", shown_name(&name)))?;
    let created = call.propose(OnGroup { name, request }).await?;
    Ok(Answer(TestVolumes { volumes: created.into_iter().map(|volume| volume.name).collect() }))
}
