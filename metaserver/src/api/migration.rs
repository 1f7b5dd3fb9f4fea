//! Live migration of attached volumes.

use super::call::Call;
use super::extract::{Answer, Body, ForVolume, Path};
use super::volumes::{change, check_serves_more, look_at};
use crate::error::Error;
use levee_meta_state::{BeginMigration, OnVolume};
use levee_proto::api::*;

/// Prepare another node to take an attached volume over; it is ready when `migration.socket` is set
#[utoipa::path(post, path = "/v1/volumes/{name}/migrate", tag = "volumes", request_body = MigrateVolume,
    operation_id = "migrate_volume",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = VolumeInfo)))]
pub async fn begin(
    call: Call,
    Path(name): Path<String>,
    Body(MigrateVolume { node }): Body<MigrateVolume>,
) -> Result<Answer<VolumeInfo>, Error> {
    let alive = call.observed_state(|state, observed, now| {
        check_serves_more(state, &name, &node).map(|()| observed.alive(state, now))
    })?;
    change(&call, BeginMigration { name, node, alive }).await
}

/// Cancel or finish a pending migration; the answer shows which node has the volume
#[utoipa::path(post, path = "/v1/volumes/{name}/end-migration", tag = "volumes", request_body = EndMigration,
    operation_id = "end_migration",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = VolumeInfo)))]
pub async fn end(call: Call, ForVolume(command): ForVolume<EndMigration>) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, command).await
}

/// Ask for a volume that migrates to or from the node, or record the front end that writes to a volume
#[utoipa::path(post, path = "/v1/volumes/{name}/claim", request_body = ClaimVolume,
    operation_id = "claim_volume",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = Claimed)))]
pub async fn claim(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<ClaimVolume>,
) -> Result<Answer<Claimed>, Error> {
    call.check_node(request.node).await?;
    // If there is no such volume, the command says so.
    if let Ok(VolumeInfo { attachment: Some(holder), migration: Some(pending), .. }) = look_at(&call, &name)
        && holder.node != request.node
        && call.observed(|observed, now| observed.node_state(holder.node, now)) != NodeState::Down
        && let Some(why) = obstacle(&holder, &pending, &request.claim)
    {
        let detail = format!("volume '{name}' stays on node '{}' for now, because {why}", holder.node_name);
        return Err(Error::new(ProblemKind::Conflict, detail));
    }
    Ok(Answer(call.propose(OnVolume { name, request }).await?))
}

/// Why a claim has to wait for the node that has the volume. Fencing does not depend on this.
fn obstacle(holder: &Attachment, pending: &MigrationInfo, claim: &Claim) -> Option<&'static str> {
    if matches!(claim, Claim::Listening(_) | Claim::Arrival | Claim::Writer(_)) {
        return None;
    }
    // Otherwise two busy nodes could take the volume from each other before either has served a request.
    let Some(report) = holder.report.as_ref().filter(|report| report.state != ServeState::Opening) else {
        return Some("it is being opened there");
    };
    let has_guest = report.front_end.started && report.front_end.can_migrate;
    (has_guest && holder.tenure() == pending.source_tenure).then_some("its guest still runs there")
}
