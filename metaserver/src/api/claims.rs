//! Claims to a volume whose node is down, or that has failed over: by a new user, or by the one that it had.

use super::call::Call;
use super::extract::{Answer, Body, Path};
use crate::clock;
use crate::error::Error;
use crate::health::{View, with_view};
use crate::limits::{FAILOVER_TICK, VERDICT_WAIT};
use levee_leader::Moment;
use levee_meta_state::{Reassign, Reassignment, Sight, State, VolumeAttachment};
use levee_proto::api::{Problem, ProblemKind, ResumeVolume, VolumeInfo, shown_name};
use levee_proto::{NodeId, VolumeId};

/// Follow a volume after a failover
///
/// For a client that has kept its unfinished requests. The volume gets a new attachment, which fences all earlier
/// connections. This is refused if the volume was detached or had another user meanwhile.
#[utoipa::path(post, path = "/v1/volumes/{name}/resume", tag = "volumes", request_body = ResumeVolume,
    operation_id = "resume_volume",
    params(("name" = String, Path, description = "The volume, or VOLUME@NAME of a snapshot")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn resume(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<ResumeVolume>,
) -> Result<Answer<VolumeInfo>, Error> {
    call.barrier.pass().await?;
    let command = with_view(&call, |view| match user_of(view.state, &name)? {
        Some((id, user)) if user.tenure() == request.tenure && !(user.home.is_some() && view.was_used(id)) => {
            Ok(Reassign::new(id, user, target(view, user, &request.node)?, Reassignment::Resume))
        }
        _ => Err(conflict(format!("volume '{name}' was detached or had another user meanwhile: attach it again"))),
    })?;
    let mut volume = call.propose(command).await?;
    with_view(&call, |view| view.fill_volume(&mut volume));
    Ok(Answer(volume))
}

/// Precedes an attachment: takes the volume from a node that is down, or claims it after a failover.
pub(super) async fn seize(call: &Call, name: &str, node: Option<&str>) -> Result<(), Problem> {
    let asked = clock::moment();
    let mut refused = None;
    while clock::moment().saturating_duration_since(asked) < VERDICT_WAIT {
        match with_view(call, |view| verdict(view, name, node, asked))? {
            Verdict::Leave => return Ok(()),
            Verdict::Wait => {}
            // The leader's own failover may get there first.
            Verdict::Take(command) => match call.propose(command).await {
                Err(problem) if problem.kind == ProblemKind::Conflict => refused = Some(problem),
                outcome => return outcome.map(drop),
            },
        }
        tokio::time::sleep(FAILOVER_TICK).await;
    }
    refused.map_or(Ok(()), Err)
}

enum Verdict {
    /// The rules for any attachment apply.
    Leave,
    /// Soon the volume's node will either be heard again, or count as down.
    Wait,
    Take(Reassign),
}

fn verdict(view: &View<'_>, name: &str, node: Option<&str>, asked: Moment) -> Result<Verdict, Problem> {
    let Ok(Some((id, user))) = user_of(view.state, name) else { return Ok(Verdict::Leave) };
    let take = |to, why| Ok(Verdict::Take(Reassign::new(id, user, to, why)));
    let connected = view.observed.report(view.state, id).map(|report| report.front_end.connected);
    let is_unclaimed = user.home.is_some() && !view.was_used(id) && connected != Some(true);
    if let Some(node) = node.filter(|_| is_unclaimed || user.resumed && connected == Some(false)) {
        let to = target(view, user, node)?;
        return take(
            to,
            if user.home == Some(to) && !user.resumed { Reassignment::Failback } else { Reassignment::Seize },
        );
    }
    let (holder, silence) = (view.name(user.node), view.observed.silence(user.node, view.now));
    let left = view.policy.down_after.saturating_sub(silence);
    let is_heard = view.observed.is_heard_after(user.node, asked);
    let is_down = left.is_zero() && !view.is_reached(user.node);
    match node {
        // A guest may be waiting for its daemon, so a request that could be a mere repetition takes nothing.
        None if is_down => Err(conflict(format!(
            "volume '{name}' is attached to node '{holder}', which is down: start its daemon, or name another node"
        ))),
        Some(node) if node != holder && is_down => take(target(view, user, node)?, Reassignment::Seize),
        Some(node) if node != holder && !is_heard && left < VERDICT_WAIT => Ok(Verdict::Wait),
        Some(_) if user.resumed && connected.is_none() => Ok(Verdict::Wait),
        _ => Ok(Verdict::Leave),
    }
}

fn user_of<'a>(state: &'a State, name: &str) -> Result<Option<(VolumeId, &'a VolumeAttachment)>, Problem> {
    let id = state.volume_named(name)?.id;
    Ok(state.volume(id).and_then(|volume| Some((id, volume.user()?))))
}

fn target(view: &View<'_>, user: &VolumeAttachment, name: &str) -> Result<NodeId, Problem> {
    let node = view.state.node_id(name)?;
    if node == user.node || view.has_room(node) && view.state.takes_volumes(node) {
        return Ok(node);
    }
    let name = shown_name(name);
    Err(conflict(format!("node '{name}' is down, being drained, or at its limit of volumes: choose another node")))
}

fn conflict(detail: String) -> Problem {
    Problem::new(ProblemKind::Conflict, detail)
}
