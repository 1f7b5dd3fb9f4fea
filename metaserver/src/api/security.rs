//! Securing a cluster, rotating its authority, and revoking certificates.

use super::call::Call;
use super::extract::{Answer, Body};
use crate::error::Error;
use levee_meta_state::{ChangeTrust, Secure};
use levee_proto::api::*;
use levee_trust::Signer;

/// Get the certificate authorities, and the state of each daemon's certificate
#[utoipa::path(get, path = "/v1/security", tag = "security", operation_id = "get_security",
    responses((status = 200, body = SecurityInfo)))]
pub async fn show(call: Call) -> Result<Answer<SecurityInfo>, Error> {
    call.barrier.pass().await?;
    let Answer(mut info) = info(&call);
    if call.scope() != Scope::CLUSTER {
        // A project's users need only the authorities, to log in.
        info.daemons.clear();
    }
    Ok(Answer(info))
}

fn info(call: &Call) -> Answer<SecurityInfo> {
    let members = call.member_ids();
    Answer(call.replicated.read(|state| state.security_info(&members)))
}

/// Begin to secure an open cluster
#[utoipa::path(post, path = "/v1/security", tag = "security", operation_id = "enable_security",
    request_body = EnableSecurity, responses((status = 200, body = SecurityInfo)))]
pub async fn enable(call: Call, Body(request): Body<EnableSecurity>) -> Result<Answer<SecurityInfo>, Error> {
    let (authority, key) = Signer::generate()?;
    call.propose(Secure { authority, key, admin_hash: request.admin_hash, stage: SecurityStage::Preparing }).await?;
    Ok(info(&call))
}

/// Take the next step of securing the cluster, or of rotating its certificate authority
#[utoipa::path(post, path = "/v1/security/steps", tag = "security", operation_id = "take_security_step",
    request_body = TakeStep, responses((status = 200, body = SecurityInfo)))]
pub async fn step(call: Call, Body(request): Body<TakeStep>) -> Result<Answer<SecurityInfo>, Error> {
    let new = (request.step == SecurityStep::AddAuthority).then(Signer::generate).transpose()?;
    call.propose(ChangeTrust { request, new, members: call.member_ids() }).await?;
    Ok(info(&call))
}

/// Revoke the certificates of a daemon
///
/// A meta server has to be removed from the group first.
#[utoipa::path(post, path = "/v1/security/revocations", tag = "security", operation_id = "revoke_certificates",
    request_body = RevokeCertificates, responses((status = 200, body = SecurityInfo)))]
pub async fn revoke(call: Call, Body(request): Body<RevokeCertificates>) -> Result<Answer<SecurityInfo>, Error> {
    if let Principal::Meta(id) = request.principal
        && call.member_ids().contains(&id)
    {
        let detail = format!("meta server {id} is a member of the group: run `levee meta remove {id}` first");
        return Err(Error::new(ProblemKind::Conflict, detail));
    }
    call.propose(request).await?;
    Ok(info(&call))
}
