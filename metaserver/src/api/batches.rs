//! Many volumes by one request.
//!
//! Those that stand for themselves are cut into commands of a bounded size, so that others get their turn between them.
//! Those that are wanted all or not at all are one command.

use super::call::Call;
use super::extract::{Answer, Body};
use super::keys;
use super::volumes::class_of_new;
use crate::error::Error;
use crate::limits::BATCH_PIECE;
use axum::extract::Request;
use axum::http::Method;
use levee_meta_state::limits::MAX_BATCH_VOLUMES;
use levee_proto::api::*;
use std::collections::BTreeSet;

/// Create many volumes
///
/// Each succeeds or fails independently, unless `atomic` is set. The response has an item for each, in order.
#[utoipa::path(post, path = "/v1/volumes/batch", tag = "volumes", request_body = CreateVolumes,
    operation_id = "create_volumes",
    responses((status = 200, body = CreatedVolumes)))]
pub async fn create_volumes(call: Call, Body(request): Body<CreateVolumes>) -> Result<Answer<CreatedVolumes>, Error> {
    let CreateVolumes { volumes, atomic } = request;
    let count = volumes.len();
    if !(1..=MAX_BATCH_VOLUMES).contains(&count) {
        let detail = format!("{count} volumes in one batch: 1 to {MAX_BATCH_VOLUMES} are allowed");
        return Err(Error::new(ProblemKind::Invalid, detail));
    }
    for class in volumes.iter().map(|volume| class_of_new(&call, volume)).collect::<BTreeSet<_>>() {
        call.check_room_in(class, || format!("{count} volumes cannot be created"))?;
    }
    for volume in &volumes {
        keys::prepare(&call, &volume.name, &volume.options).await?;
    }
    let piece = if atomic { count } else { BATCH_PIECE };
    let mut answer = CreatedVolumes::default();
    for volumes in volumes.chunks(piece) {
        let created = call.propose(CreateVolumes { volumes: volumes.to_vec(), atomic }).await;
        let items = created.map_err(|problem| half_done(problem, &answer, count))?;
        add(&mut answer, items);
    }
    Ok(Answer(answer))
}

/// Lets all methods but POST reach a volume that is named `batch`.
///
/// The router prefers a literal path to `/v1/volumes/{name}`, whatever the method. It matches before it decodes, so the
/// same path with a percent-encoded letter takes the volume's route, with all of that route's access checks.
pub async fn unshadow_volume(mut request: Request) -> Request {
    if request.uri().path() == "/v1/volumes/batch" && request.method() != Method::POST {
        let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
        if let Ok(uri) = format!("/v1/volumes/%62atch{query}").parse() {
            *request.uri_mut() = uri;
        }
    }
    request
}

fn add(answer: &mut CreatedVolumes, items: Vec<CreatedVolume>) {
    let created = items.iter().filter(|item| item.id.is_some()).count();
    answer.created += u32::try_from(created).unwrap_or(u32::MAX);
    answer.refused += u32::try_from(items.len() - created).unwrap_or(u32::MAX);
    answer.items.extend(items);
}

/// Those that were created stay.
fn half_done(problem: Problem, answer: &CreatedVolumes, count: usize) -> Problem {
    if answer.items.is_empty() {
        return problem;
    }
    let detail = format!("{} of {count} volumes were created; then: {}", answer.created, problem.detail);
    Problem { detail, ..problem }
}
