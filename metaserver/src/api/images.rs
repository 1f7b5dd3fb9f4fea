//! Images. Each is stored as a volume with the snapshot `NAME@image`, and shown as that snapshot.

use super::call::Call;
use super::extract::{Answer, Paging, Path, Query, page};
use crate::error::Error;
use levee_meta_state::DeleteImage;
use levee_proto::api::*;

/// List images, by name
#[utoipa::path(get, path = "/v1/images", tag = "snapshots", operation_id = "list_images", params(Paging),
    responses((status = 200, body = Page<SnapshotInfo>)))]
pub async fn list(call: Call, Query(paging): Query<Paging>) -> Result<Answer<Page<SnapshotInfo>>, Error> {
    let limit = paging.limit()?;
    let after = paging.after.as_deref().unwrap_or_default();
    let images = call.read_current(|state| state.images_in(call.scope(), after, limit + 1)).await?;
    Ok(Answer(page(images, limit, |image| image.volume.clone())))
}

/// Get an image
#[utoipa::path(get, path = "/v1/images/{name}", tag = "snapshots", operation_id = "get_image",
    params(("name" = String, Path, description = "The image")), responses((status = 200, body = SnapshotInfo)))]
pub async fn show(call: Call, Path(name): Path<String>) -> Result<Answer<SnapshotInfo>, Error> {
    Ok(Answer(call.read_current(|state| state.image_named(&name)).await??))
}

/// Delete an image; its clones keep their data
#[utoipa::path(delete, path = "/v1/images/{name}", tag = "snapshots", operation_id = "delete_image",
    params(("name" = String, Path, description = "The image")),
    responses((status = 200, body = SnapshotInfo, description = "The deleted image")))]
pub async fn delete(call: Call, Path(name): Path<String>) -> Result<Answer<SnapshotInfo>, Error> {
    super::snapshots::one(call.propose(DeleteImage { name }).await?)
}
