//! Tokens of operators and programs, and join tokens.

use super::call::Call;
use super::extract::{Answer, Body, Created, Paging, Path, Query, page};
use crate::clock::now_ms;
use crate::error::Error;
use crate::origin::Actor;
use axum::http::StatusCode;
use levee_meta_state::limits::{JOIN_TOKEN_LIFE_S, TOKEN_LIFE_S};
use levee_meta_state::{AddToken, Invite, RevokeToken, State};
use levee_proto::api::*;
use levee_trust::Token;

/// Get the caller's name and role
#[utoipa::path(get, path = "/v1/session", tag = "security", operation_id = "get_session",
    responses((status = 200, body = Session)))]
pub async fn session(call: Call) -> Answer<Session> {
    Answer(match &call.origin.actor {
        Actor::User(session) => session.clone(),
        other => Session { name: other.name(), role: Role::Admin, project: None },
    })
}

/// A new token, and when it expires.
async fn generate(call: &Call, seconds: Option<u64>, (usual, most): (u64, u64)) -> Result<(Token, u64), Error> {
    let seconds = seconds.unwrap_or(usual);
    if !(1..=most).contains(&seconds) {
        return Err(Error::new(
            ProblemKind::Invalid,
            format!("this token can be valid for a second to {} days", most / 86_400),
        ));
    }
    let (trust, _) = call.read_current(State::signer).await??;
    if call.origin.actor == Actor::Anyone {
        return Err(Error::new(ProblemKind::Forbidden, "tokens are handed out only over https: run `levee login`"));
    }
    Ok((Token::generate(&trust.signer), now_ms() + seconds * 1000))
}

/// Create a token
///
/// The answer cannot be repeated, not even with an idempotency key, because only a hash of the token is kept.
#[utoipa::path(post, path = "/v1/tokens", tag = "security", operation_id = "create_token", request_body = CreateToken,
    responses((status = 201, body = CreatedToken)))]
pub async fn create(call: Call, Body(request): Body<CreateToken>) -> Result<Created<CreatedToken>, Error> {
    let (token, expires_ms) = generate(&call, request.seconds, TOKEN_LIFE_S).await?;
    let info = TokenInfo {
        name: request.name,
        role: request.role,
        project: request.project,
        created_ms: now_ms(),
        expires_ms,
    };
    call.propose(AddToken { hash: token.hash(), info: info.clone() }).await?;
    Ok(Created(format!("/v1/tokens/{}", info.name), CreatedToken { token: token.text(), info }))
}

/// List the tokens
#[utoipa::path(get, path = "/v1/tokens", tag = "security", operation_id = "list_tokens", params(Paging),
    responses((status = 200, body = Page<TokenInfo>)))]
pub async fn list(call: Call, Query(paging): Query<Paging>) -> Result<Answer<Page<TokenInfo>>, Error> {
    let mut tokens: Vec<_> = call.read_current(|state| state.tokens().map(|(_, info)| info.clone()).collect()).await?;
    tokens.retain(|info| Some(&info.name) > paging.after.as_ref());
    tokens.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    Ok(Answer(page(tokens, paging.limit()?, |info| info.name.clone())))
}

/// Get a token, without its secret
#[utoipa::path(get, path = "/v1/tokens/{name}", tag = "security", operation_id = "get_token",
    params(("name" = String, Path, description = "The token")), responses((status = 200, body = TokenInfo)))]
pub async fn show(call: Call, Path(name): Path<String>) -> Result<Answer<TokenInfo>, Error> {
    Ok(Answer(call.read_current(|state| state.token_named(&name).map(|(_, info)| info.clone())).await??))
}

/// Revoke a token
#[utoipa::path(delete, path = "/v1/tokens/{name}", tag = "security", operation_id = "revoke_token",
    params(("name" = String, Path, description = "The token")), responses((status = 204)))]
pub async fn revoke(call: Call, Path(name): Path<String>) -> Result<StatusCode, Error> {
    call.propose(RevokeToken { name }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Create a token with which one daemon can join
#[utoipa::path(post, path = "/v1/join-tokens", tag = "security", operation_id = "create_join_token",
    request_body = CreateJoinToken, responses((status = 200, body = JoinToken)))]
pub async fn invite(call: Call, Body(request): Body<CreateJoinToken>) -> Result<Answer<JoinToken>, Error> {
    let (token, expires_ms) = generate(&call, request.seconds, JOIN_TOKEN_LIFE_S).await?;
    call.propose(Invite { principal: request.principal, hash: token.hash(), expires_ms }).await?;
    Ok(Answer(JoinToken { token: token.text(), expires_ms }))
}
