//! What a request's handler knows about its connection.

use crate::budget::{Budget, Share};
use crate::limits::{BODY_WAIT, MAX_DISCARD};
use crate::strangers::Place;
use axum::body::{Body, Bytes, HttpBody};
use futures_lite::StreamExt;
use levee_proto::api::{Problem, ProblemKind, SecurityStage};
use levee_trust::{Keyring, Peer};
use std::net::IpAddr;
use std::sync::Arc;

/// An extension of every request. A cheap handle.
#[derive(Clone)]
pub struct Connection {
    pub(crate) place: Arc<Place>,
    pub(crate) keyring: Keyring,
    pub(crate) bodies: Budget,
    pub(crate) peer: Option<Arc<Peer>>,
    pub(crate) is_tls: bool,
    /// Its TLS has the site's certificate, which an open cluster may use too.
    pub(crate) is_site: bool,
}

/// A body, which counts against its sender's budget as long as it is in memory.
struct Counted {
    bytes: Vec<u8>,
    _share: Share,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Connection {
    pub fn address(&self) -> IpAddr {
        self.place.address
    }

    pub fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// Whether the caller needs no credential, because the cluster is open.
    pub fn is_open(&self) -> bool {
        (!self.is_tls || self.is_site) && self.keyring.stage() < SecurityStage::Enforced
    }

    /// The daemon at the other end, if it has shown a certificate; an error if that is no longer valid.
    pub fn peer(&self) -> Result<Option<&Peer>, Problem> {
        let (Some(peer), Some(keys)) = (&self.peer, self.keyring.keys()) else { return Ok(None) };
        let refusal = |why| Problem::new(ProblemKind::Unauthenticated, format!("{why}: join again with a new token"));
        peer.check(keys.trust()).map(|()| Some(&**peer)).map_err(refusal)
    }

    /// The caller is authenticated: the limits for strangers no longer apply to the connection.
    pub fn vouch(&self) {
        self.place.vouch();
    }

    /// Reads a body of at most `max` bytes. Fails with status 408 if it is too slow, 413 if it is too long, and 429 if
    /// too many others are in memory.
    pub async fn read_body(&self, body: Body, max: usize) -> Result<Bytes, Problem> {
        if body.is_end_stream() {
            return Ok(Bytes::new());
        }
        let room = body.size_hint().upper().map_or(max, |len| len.min(max as u64) as usize);
        let busy = || Problem::new(ProblemKind::TooMany, "too many large requests are under way: try again soon");
        let _share = self.bodies.take(self.address(), room).ok_or_else(busy)?;
        let late = |_| invalid(408, format!("the request's body did not arrive within {} s", BODY_WAIT.as_secs()));
        let bytes = tokio::time::timeout(BODY_WAIT, read(body, max)).await.map_err(late)??;
        Ok(Bytes::from_owner(Counted { bytes, _share }))
    }
}

async fn read(body: Body, max: usize) -> Result<Vec<u8>, Problem> {
    let mut stream = body.into_data_stream();
    let (mut kept, mut length) = (Vec::new(), 0);
    while let Some(piece) = stream.next().await {
        let piece = piece.map_err(|e| invalid(400, format!("the request's body is incomplete: {e}")))?;
        length += piece.len();
        if length <= max {
            kept.extend_from_slice(&piece);
        } else if length > MAX_DISCARD {
            break;
        }
    }
    if length > max {
        return Err(invalid(413, format!("the request's body is longer than {max} bytes")));
    }
    Ok(kept)
}

pub(crate) fn invalid(status: u16, detail: impl Into<String>) -> Problem {
    Problem { status, ..Problem::new(ProblemKind::Invalid, detail) }
}
