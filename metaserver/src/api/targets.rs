//! The requests of `levee target`.

use super::call::Call;
use super::extract::{Answer, Body, Path, Query};
use super::volumes::change;
use crate::error::Error;
use crate::health::{View, targets, with_view};
use levee_meta_state::{OnNode, OnVolume, Sight};
use levee_proto::NodeId;
use levee_proto::api::*;
use serde::Deserialize;
use std::hash::{DefaultHasher, Hash, Hasher};
use utoipa::IntoParams;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Known {
    /// The tag of the last response. The volumes are left out if they are unchanged.
    tag: Option<String>,
    /// How many further sessions the target can take.
    #[param(inline)]
    load: Option<TargetLoad>,
}

/// Read what the iSCSI target of a node has to know, with all CHAP secrets
#[utoipa::path(get, path = "/v1/targets/{node}", tag = "iscsi", operation_id = "get_target_directory",
    params(("node" = String, Path, description = "Name of the node"), Known),
    responses((status = 200, body = TargetDirectory)))]
pub async fn directory(
    call: Call,
    Path(node): Path<String>,
    Query(known): Query<Known>,
) -> Result<Answer<TargetDirectory>, Error> {
    call.barrier.pass().await?;
    let id = call.replicated.read(|state| state.node_id(&node))?;
    call.observed(|observed, now| {
        observed.targets.insert(id, now);
        observed.target_loads.insert(id, known.load.unwrap_or_default());
    });
    Ok(Answer(with_view(&call, |view| directory_of(view, id, known.tag))))
}

fn directory_of(view: &View<'_>, node: NodeId, known: Option<String>) -> TargetDirectory {
    let served = view.state.served_by_target(node);
    let (volumes, mut hasher) = (view.state.exported_volumes().collect::<Vec<_>>(), DefaultHasher::new());
    volumes.hash(&mut hasher);
    let tag = format!("{:016x}", hasher.finish());
    let portals = view.state.portals().map(|(node, address)| {
        let (silent, is_isolated) = (!targets::is_heard(view, node), view.observed.is_isolated(node, view.now));
        let is_down = view.observed.silence(node, view.now) >= view.policy.down_after && !view.is_reached(node);
        Portal {
            node: view.name(node),
            address: address.into(),
            down: is_down || is_isolated,
            takes_volumes: view.has_room(node) && view.state.takes_volumes(node) && !silent && !is_isolated,
            silent,
            other_addresses: view.state.node(node).map(|node| node.other_portals.clone()).unwrap_or_default(),
            load: Some(view.observed.target_loads.get(&node).copied().unwrap_or_default()),
        }
    });
    let volumes = (known.as_ref() != Some(&tag)).then_some(volumes);
    TargetDirectory { tag, volumes, portals: portals.collect(), served }
}

/// Record or remove the address of a node's iSCSI target
#[utoipa::path(put, path = "/v1/targets/{node}", tag = "iscsi", operation_id = "set_portal", request_body = SetPortal,
    params(("node" = String, Path, description = "Name of the node")), responses((status = 200, body = SetPortal)))]
pub async fn set_portal(
    call: Call,
    Path(node): Path<String>,
    Body(request): Body<SetPortal>,
) -> Result<Answer<SetPortal>, Error> {
    call.barrier.pass().await?;
    let node = call.replicated.read(|state| state.node_id(&node))?;
    call.propose(OnNode { node, request: request.clone() }).await?;
    Ok(Answer(request))
}

/// Agree on the iSCSI target that is to claim a volume
///
/// Targets that ask at about the same time all get the first one's proposal.
#[utoipa::path(post, path = "/v1/volumes/{name}/target/choose", tag = "iscsi", operation_id = "choose_target",
    request_body = TargetChoice, params(("name" = String, Path, description = "The volume")),
    responses((status = 200, body = TargetChoice)))]
pub async fn choose(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<TargetChoice>,
) -> Result<Answer<TargetChoice>, Error> {
    let ids =
        call.read_current(|state| Ok::<_, Problem>((state.volume_named(&name)?.id, state.node_id(&request.node)?)));
    let (volume, proposed) = ids.await??;
    let chosen = call.observed(|observed, now| observed.target_choices.choose(volume, proposed, now));
    Ok(Answer(TargetChoice { node: with_view(&call, |view| view.name(chosen)) }))
}

/// Attach a volume for an iSCSI target
///
/// This fences the target that had it. It is refused while that target reports, and its node says that the volume's
/// socket is in use.
#[utoipa::path(post, path = "/v1/volumes/{name}/target/claim", tag = "iscsi", operation_id = "claim_for_target",
    request_body = ClaimForTarget, params(("name" = String, Path, description = "The volume")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn claim(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<ClaimForTarget>,
) -> Result<Answer<VolumeInfo>, Error> {
    call.barrier.pass().await?;
    with_view(&call, |view| check_unused(view, &name, &request))?;
    change(&call, OnVolume { name, request }).await
}

/// Two targets that cannot reach each other would otherwise take the volume in turn.
fn check_unused(view: &View<'_>, name: &str, request: &ClaimForTarget) -> Result<(), Problem> {
    let Some(user) = view.state.volume(request.volume).and_then(|volume| volume.target_attachment()) else {
        return Ok(());
    };
    let is_connected = view.observed.report(view.state, request.volume).is_some_and(|it| it.front_end.connected);
    let is_alive = view.observed.silence(user.node, view.now) < view.policy.down_after / 2;
    if !is_connected || !is_alive || !targets::is_heard(view, user.node) {
        return Ok(());
    }
    let detail = format!("volume '{name}' is in use on node '{}'", view.name(user.node));
    Err(Problem::new(ProblemKind::Conflict, detail))
}

/// Detach a volume that an iSCSI target no longer needs
#[utoipa::path(post, path = "/v1/volumes/{name}/target/release", tag = "iscsi", operation_id = "release_from_target",
    request_body = ReleaseFromTarget, params(("name" = String, Path, description = "The volume")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn release(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<ReleaseFromTarget>,
) -> Result<Answer<VolumeInfo>, Error> {
    let released: Answer<VolumeInfo> = change(&call, OnVolume { name, request }).await?;
    call.observed(|observed, _| observed.target_choices.forget(released.0.id));
    Ok(released)
}

/// Store the persistent reservations of a volume, as its iSCSI target
#[utoipa::path(put, path = "/v1/volumes/{name}/target/reservations", tag = "iscsi", operation_id = "set_reservations",
    request_body = SetReservations, params(("name" = String, Path, description = "The volume")),
    responses((status = 200, body = Reservations)))]
pub async fn set_reservations(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<SetReservations>,
) -> Result<Answer<Reservations>, Error> {
    let stored = request.reservations.clone();
    call.propose(OnVolume { name, request }).await?;
    Ok(Answer(stored))
}
