//! Who may use a volume over iSCSI.

use super::call::Call;
use super::extract::{Answer, Body, Path, Query};
use super::volumes::change;
use crate::error::Error;
use levee_meta_state::{Allow, Disallow, OnVolume};
use levee_proto::api::*;
use serde::Deserialize;
use utoipa::IntoParams;
use uuid::Uuid;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Confirmation {
    /// Also confirm the initiator after a recovery of the meta servers. This is an operator's decision.
    confirm: Option<bool>,
}

/// Let an iSCSI initiator use a volume
///
/// The response has its CHAP secret. A second initiator is refused unless the volume is shared.
#[utoipa::path(put, path = "/v1/volumes/{name}/initiators/{initiator}", tag = "iscsi", operation_id = "allow_initiator",
    request_body = AllowInitiator,
    params(("name" = String, Path, description = "The volume"), ("initiator" = String, Path, description = "Its name"),
        Confirmation),
    responses((status = 200, body = IscsiLogin)))]
pub async fn allow(
    call: Call,
    Path((name, initiator)): Path<(String, String)>,
    Query(query): Query<Confirmation>,
    Body(settings): Body<AllowInitiator>,
) -> Result<Answer<IscsiLogin>, Error> {
    let initiator = initiator.to_ascii_lowercase();
    let confirms = query.confirm.unwrap_or(false);
    let request = Allow { initiator: initiator.clone(), settings, random: random_secret(), confirms };
    let Answer(volume) = change(&call, OnVolume { name: name.clone(), request }).await?;
    let login = call.replicated.read(|state| state.iscsi_login(&name, &initiator))?;
    Ok(Answer(IscsiLogin { portals: volume.iscsi.map(|iscsi| iscsi.portals).unwrap_or_default(), ..login }))
}

/// 16 characters, the most that Windows accepts, with 95 random bits.
fn random_secret() -> ChapSecret {
    const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    // The low half of a UUID has 62 random bits, of which eight characters use 48.
    let half = |_| {
        let bits = Uuid::new_v4().as_u64_pair().1;
        (0..8).map(move |place| char::from(DIGITS[(bits / 62u64.pow(place) % 62) as usize]))
    };
    ChapSecret((0..2).flat_map(half).collect())
}

/// Remove an iSCSI initiator of a volume
///
/// Its target closes the initiator's sessions within seconds. Removing the last one also detaches the volume from its
/// target, and clears the reservations.
#[utoipa::path(delete, path = "/v1/volumes/{name}/initiators/{initiator}", tag = "iscsi",
    operation_id = "disallow_initiator",
    params(("name" = String, Path, description = "The volume"), ("initiator" = String, Path, description = "Its name")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn disallow(
    call: Call,
    Path((name, initiator)): Path<(String, String)>,
) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, OnVolume { name, request: Disallow { initiator: Some(initiator.to_ascii_lowercase()) } }).await
}

/// Remove all iSCSI initiators of a volume, and its reservations
#[utoipa::path(delete, path = "/v1/volumes/{name}/initiators", tag = "iscsi", operation_id = "disallow_initiators",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = VolumeInfo)))]
pub async fn disallow_all(call: Call, Path(name): Path<String>) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, OnVolume { name, request: Disallow { initiator: None } }).await
}

/// Allow or forbid several iSCSI initiators for a volume
#[utoipa::path(put, path = "/v1/volumes/{name}/sharing", tag = "iscsi", operation_id = "set_volume_sharing",
    request_body = SetSharing, params(("name" = String, Path, description = "The volume")),
    responses((status = 200, body = VolumeInfo)))]
pub async fn share(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<SetSharing>,
) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, OnVolume { name, request }).await
}
