//! Path, query and body of a request, with problem details for what is wrong with them.

use crate::error::Error;
use crate::limits::{DEFAULT_PAGE, MAX_BODY};
use axum::body::Bytes;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use levee_meta_state::OnVolume;
use levee_proto::api::{MAX_PAGE, Page, ProblemKind};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::str::FromStr;
use utoipa::IntoParams;

fn invalid(detail: impl Into<String>) -> Error {
    Error::new(ProblemKind::Invalid, detail)
}

/// A JSON body; an empty one counts as `{}`.
pub struct Body<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = Error;

    async fn from_request(request: Request, _: &S) -> Result<Self, Error> {
        let bytes = read(request.into_body()).await?;
        let bytes = if bytes.is_empty() { &b"{}"[..] } else { &bytes[..] };
        serde_json::from_slice(bytes).map(Body).map_err(|plain| {
            // Parsed again to name the field, so that valid requests do not pay for tracking it.
            let named = serde_path_to_error::deserialize::<_, T>(&mut serde_json::Deserializer::from_slice(bytes));
            let why = named.err().map_or_else(|| plain.to_string(), |named| named.to_string());
            invalid(format!("invalid request body: {why}"))
        })
    }
}

/// The body, which was read into memory when the request was admitted.
pub async fn read(body: axum::body::Body) -> Result<Bytes, Error> {
    axum::body::to_bytes(body, MAX_BODY).await.map_err(|e| invalid(format!("the request's body is incomplete: {e}")))
}

/// The path parameters of a request within a project, with full names. They replace those that the caller wrote.
#[derive(Clone)]
pub struct FullPath(pub Vec<String>);

/// Path parameters.
pub struct Path<T>(pub T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Error> {
        if let Some(FullPath(all)) = parts.extensions.get() {
            let json = if let [only] = &all[..] { only.as_str().into() } else { all.clone().into() };
            return serde_json::from_value(json).map(Path).map_err(|e| invalid(format!("invalid request path: {e}")));
        }
        match axum::extract::Path::from_request_parts(parts, state).await {
            Ok(axum::extract::Path(value)) => Ok(Path(value)),
            Err(rejection) => Err(invalid(format!("invalid request path: {}", rejection.body_text()))),
        }
    }
}

/// Query parameters.
pub struct Query<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Error> {
        match axum::extract::Query::from_request_parts(parts, state).await {
            Ok(axum::extract::Query(value)) => Ok(Query(value)),
            Err(rejection) => Err(invalid(format!("invalid query: {}", rejection.body_text()))),
        }
    }
}

/// The request in the body, for the volume that the path names.
pub struct ForVolume<R>(pub OnVolume<R>);

impl<R: DeserializeOwned, S: Send + Sync> FromRequest<S> for ForVolume<R> {
    type Rejection = Error;

    async fn from_request(request: Request, state: &S) -> Result<Self, Error> {
        let (mut parts, body) = request.into_parts();
        let Path(name) = Path::from_request_parts(&mut parts, state).await?;
        let Body(request) = Body::from_request(Request::from_parts(parts, body), state).await?;
        Ok(ForVolume(OnVolume { name, request }))
    }
}

/// Which page of a list.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Paging {
    /// `next` of the previous page; absent for the first one.
    pub after: Option<String>,
    /// Maximum number of items, 1 to 1000.
    limit: Option<usize>,
}

impl Paging {
    pub fn limit(&self) -> Result<usize, Error> {
        match self.limit.unwrap_or(DEFAULT_PAGE) {
            0 => Err(invalid("limit must be at least 1")),
            limit => Ok(limit.min(MAX_PAGE)),
        }
    }

    /// `after` as the number of the last item that was answered.
    pub fn after_number<N: Default + FromStr>(&self) -> Result<N, Error> {
        let Some(text) = &self.after else { return Ok(N::default()) };
        text.parse().map_err(|_| invalid("after must be the 'next' of an earlier page"))
    }
}

/// The `after` of a list that is ordered by two numbers.
pub fn two_numbers<A: Default + FromStr, B: Default + FromStr>(after: Option<&str>) -> Result<(A, B), Error> {
    let Some(text) = after.filter(|text| !text.is_empty()) else { return Ok(Default::default()) };
    let numbers = text.split_once('.').and_then(|(a, b)| Some((a.parse().ok()?, b.parse().ok()?)));
    numbers.ok_or_else(|| invalid("after must be the 'next' of an earlier page"))
}

/// Cuts a list that was read with one item too many into a page.
pub fn page<T>(mut items: Vec<T>, limit: usize, key: impl Fn(&T) -> String) -> Page<T> {
    let more = items.len() > limit;
    items.truncate(limit);
    let next = items.last().filter(|_| more).map(key);
    Page { items, next }
}

/// What was created, and the path at which it is found.
pub struct Created<T>(pub String, pub T);

impl<T: Serialize> IntoResponse for Created<T> {
    fn into_response(self) -> Response {
        let Created(path, thing) = self;
        let mut response = (StatusCode::CREATED, Answer(thing)).into_response();
        if let Ok(path) = HeaderValue::try_from(path) {
            response.headers_mut().insert(header::LOCATION, path);
        }
        response
    }
}

/// A JSON answer. Built by hand so that a failure to encode is a problem, too.
pub struct Answer<T>(pub T);

impl<T: Serialize> IntoResponse for Answer<T> {
    fn into_response(self) -> Response {
        match serde_json::to_vec(&self.0) {
            Ok(bytes) => {
                let kind = HeaderValue::from_static("application/json");
                ([(header::CONTENT_TYPE, kind)], bytes).into_response()
            }
            Err(error) => {
                Error::new(ProblemKind::Internal, format!("the answer cannot be encoded: {error}")).into_response()
            }
        }
    }
}
