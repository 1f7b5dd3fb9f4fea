//! Finds out who is calling, before the body of a request is read.
//!
//! Tokens count on the operators' port, certificates on the internal one. The member that is asked authenticates from
//! its own state, so that it can say what is wrong while the group has no leader. When it forwards a request, it names
//! the caller in a header, which is believed only of meta servers.

use super::access::Need;
use super::scope;
use super::trace::{ACTOR, FORWARDED};
use crate::api::policy::Policy;
use crate::app::App;
use crate::clock::now_ms;
use crate::error::{Error, unavailable};
use crate::limits::{MAX_BODY, MAX_JOIN_BODY, TOKEN_WAIT};
use crate::oidc::Provider;
use crate::origin::{Actor, Origin};
use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Uri, header};
use axum::middleware::Next;
use axum::response::Response;
use levee_listener::limits::STRANGER_DELAY;
use levee_listener::{Connection, check_browser, check_json};
use levee_proto::api::{Problem, ProblemKind, Session};
use levee_trust::Token;
use std::sync::Arc;
use tokio::time::{sleep, timeout};

/// The listener that a request came in on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Port {
    Operators,
    Internal,
}

/// What the configuration says about callers.
pub struct Door {
    /// The host names that requests may be addressed to.
    pub hosts: Vec<String>,
    pub provider: Option<Arc<Provider>>,
}

pub struct Guard {
    pub app: Arc<App>,
    pub door: Door,
}

/// Gives a request its [`Actor`], or refuses it.
pub async fn admit(
    State(guard): State<Arc<Guard>>,
    Extension(connection): Extension<Connection>,
    Extension(port): Extension<Port>,
    Extension(Policy { caller: need, .. }): Extension<Policy>,
    mut request: Request,
    next: Next,
) -> Result<Response, Error> {
    let actor = guard.identify(&connection, port, request.headers(), request.uri()).await;
    match actor {
        Ok(Actor::Stranger) | Err(_) => sleep(STRANGER_DELAY).await,
        Ok(_) => connection.vouch(),
    }
    if need.is_internal() && port == Port::Operators && connection.is_tls() {
        return Err(Error::new(ProblemKind::NotFound, "there is nothing at this path: see /v1/openapi.json"));
    }
    let actor = actor?;
    let max_body = if actor == Actor::Stranger { MAX_JOIN_BODY } else { MAX_BODY };
    if actor == Actor::Stranger && need.check(&actor).is_err() {
        return Err(
            refusal("this needs a token: run `levee login`, or send the header 'Authorization: Bearer TOKEN'").into()
        );
    }
    // Daemons may know this member by any name.
    let is_daemon = port == Port::Internal || need.is_internal() && !request.headers().contains_key(header::ORIGIN);
    check_browser(&request, |name| is_daemon || guard.door.hosts.iter().any(|own| own == name))?;
    attribute(&mut request, actor);
    if need != Need::Member {
        check_json(&request)?;
        let body = connection.read_body(std::mem::take(request.body_mut()), max_body).await?;
        *request.body_mut() = body.into();
    }
    Ok(next.run(request).await)
}

/// Notes who is calling, or whom another member calls for.
fn attribute(request: &mut Request, actor: Actor) {
    let headers = request.headers_mut();
    if !actor.is_unrestricted() {
        headers.remove(FORWARDED);
        headers.remove(ACTOR);
    }
    let client = headers.get(FORWARDED).and_then(|address| address.to_str().ok()?.parse().ok());
    let named = headers.get(ACTOR).map(|named| serde_json::from_slice(named.as_bytes()).unwrap_or(Actor::Stranger));
    let origin = request.extensions_mut().get_or_insert_default::<Origin>();
    (origin.client, origin.actor) = (client.unwrap_or(origin.client), named.unwrap_or(actor));
}

impl Guard {
    async fn identify(
        &self,
        connection: &Connection,
        port: Port,
        headers: &HeaderMap,
        uri: &Uri,
    ) -> Result<Actor, Problem> {
        if connection.is_open() {
            return Ok(Actor::Anyone);
        }
        if !connection.is_tls() {
            return Err(refusal(
                "the cluster is secured: operators need https and `levee login`, or the --dir of `levee up`; daemons \
                 need --credentials",
            ));
        }
        if port == Port::Internal {
            return Ok(connection
                .peer()?
                .map_or(Actor::Stranger, |peer| Actor::Daemon(peer.principal.clone(), peer.serial)));
        }
        let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        let Some((_, text)) = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")) else {
            return Ok(Actor::Stranger);
        };
        let session = match (Token::parse(text), &self.door.provider) {
            (Some(token), _) => self.look_up(&token.hash()).await,
            (None, Some(provider)) => {
                let session = provider.verify(text, scope::asked(uri)?.as_deref());
                self.with_project(session.map_err(|why| refusal(format!("the token is refused: {why}")))?)
            }
            (None, None) => Err(refusal("the token is malformed: `levee token create` makes one")),
        };
        session.map(Actor::User)
    }

    /// Refuses a role in a project that does not exist.
    fn with_project(&self, session: Session) -> Result<Session, Problem> {
        let exists = |name| self.app.replicated.read(|s| s.check_project(name).is_ok());
        match session.project.as_deref() {
            Some(name) if !exists(name) => Err(refusal(format!("the token's project '{name}' does not exist"))),
            _ => Ok(session),
        }
    }

    async fn look_up(&self, hash: &String) -> Result<Session, Problem> {
        let replicated = &self.app.replicated;
        let known = || replicated.read(|state| state.token(hash).cloned());
        let mut token = known();
        if token.is_none() {
            // It may have been made a moment ago.
            let has_caught_up = matches!(timeout(TOKEN_WAIT, self.app.barrier.pass()).await, Ok(Ok(_)));
            if !has_caught_up || !replicated.read(|state| state.is_secured()) {
                return Err(unavailable("the token cannot be checked, because the meta servers have no leader"));
            }
            token = known();
        }
        match token {
            Some(token) if token.expires_ms > now_ms() => {
                Ok(Session { name: format!("token/{}", token.name), role: token.role, project: token.project })
            }
            Some(_) => Err(refusal("the token has expired: ask an admin for a new one")),
            None => Err(refusal("the token is unknown, or was revoked: ask an admin for a new one")),
        }
    }
}

fn refusal(detail: impl Into<String>) -> Problem {
    Problem::new(ProblemKind::Unauthenticated, detail)
}
