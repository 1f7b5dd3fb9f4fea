//! Notices a meta server that goes silent during a request, long before the request's timeout.
//!
//! A slow request proves nothing, so the server is probed. It is given up only if another one can serve the request.

use super::MetaClient;
use super::group::ask;
use crate::limits::SILENCE_PROBE_INTERVAL;
use levee_client::Failure;

impl MetaClient {
    pub(super) async fn until_silent(&self, server: usize) {
        loop {
            tokio::time::sleep(SILENCE_PROBE_INTERVAL).await;
            if self.urls.len() > 1 && self.should_leave(server).await {
                return;
            }
        }
    }

    async fn should_leave(&self, server: usize) -> bool {
        let probed = ask(&self.http.current(), vec![self.urls[server].clone()]).await;
        probed.iter().any(|probe| matches!(probe.answer, Err(Failure::NotTaken(_) | Failure::Lost(_))))
            && self.find_working_server().await.is_some_and(|other| other != server)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClientError;
    use crate::limits::{REQUEST_TIMEOUT, SURVEY_TIMEOUT};
    use axum::response::IntoResponse;
    use axum::{Json, Router, routing::get};
    use levee_proto::api::{Problem, ProblemKind};
    use reqwest::{Method, StatusCode};
    use serde_json::json;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::{Duration, Instant};
    use tokio::time::{sleep, timeout};

    #[derive(Clone, Copy)]
    struct Server {
        delay: Duration,
        leader: Option<u64>,
        refusals: usize,
    }

    const HEALTHY: Server = Server { delay: Duration::ZERO, leader: Some(1), refusals: 0 };
    const SILENT: Server = Server { delay: Duration::MAX, ..HEALTHY };
    const STALLED: Server =
        Server { delay: SILENCE_PROBE_INTERVAL.saturating_add(SURVEY_TIMEOUT).saturating_mul(2), ..HEALTHY };

    /// The server responds to requests with its index.
    fn routes(index: usize, Server { delay, leader, refusals }: Server) -> Router {
        let probe = move || async move {
            sleep(delay).await;
            Json(
                json!({ "cluster": uuid::Uuid::nil(), "member": index, "leader": leader, "members": [], "applied": 1 }),
            )
        };
        let requests = Arc::new(AtomicUsize::new(0));
        Router::new().route("/v1/cluster", get(probe)).fallback(move || async move {
            sleep(delay).await;
            let refusal = (StatusCode::SERVICE_UNAVAILABLE, Json(Problem::new(ProblemKind::Unavailable, "no leader")));
            let refuses = requests.fetch_add(1, Ordering::Relaxed) < refusals;
            if refuses { refusal.into_response() } else { Json(index).into_response() }
        })
    }

    async fn client_of(servers: &[Server]) -> MetaClient {
        let mut urls = Vec::new();
        for (index, server) in servers.iter().enumerate() {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            urls.push(format!("http://{}", listener.local_addr().unwrap()));
            tokio::spawn(axum::serve(listener, routes(index, *server)).into_future());
        }
        let client = MetaClient::new(&urls, "", None);
        client.preferred.set(Some(0));
        client
    }

    async fn responder(servers: &[Server], method: Method) -> usize {
        before_timeout(client_of(servers).await.call(method, "/", None::<&()>)).await
    }

    async fn before_timeout(request: impl Future<Output = crate::Result<usize>>) -> usize {
        timeout(REQUEST_TIMEOUT - SURVEY_TIMEOUT, request).await.expect("it waits for the request's timeout").unwrap()
    }

    #[tokio::test]
    async fn reads_and_conditional_changes_leave_a_silent_server() {
        assert_eq!(responder(&[SILENT, SILENT, HEALTHY], Method::GET).await, 2);
        let client = client_of(&[SILENT, HEALTHY]).await;
        assert_eq!(before_timeout(client.call_conditional(Method::POST, "/", &())).await, 1);
    }

    #[tokio::test]
    async fn the_last_server_of_a_round_is_left_too() {
        assert_eq!(responder(&[Server { refusals: 1, ..HEALTHY }, SILENT], Method::GET).await, 0);
    }

    #[tokio::test]
    async fn a_read_that_gets_no_response_is_not_said_to_have_an_effect() {
        let client = client_of(&[Server { refusals: usize::MAX, ..HEALTHY }, SILENT]).await;
        let error = client.call::<(), usize>(Method::GET, "/", None).await.unwrap_err();
        assert!(!matches!(error, ClientError::NoAnswer { .. }), "{error}");
    }

    #[tokio::test]
    async fn other_changes_are_not_sent_twice() {
        assert_eq!(responder(&[STALLED, HEALTHY], Method::POST).await, 0);
    }

    #[tokio::test]
    async fn a_server_is_left_only_after_its_probe_has_timed_out() {
        let (client, begun) = (client_of(&[Server { leader: None, ..HEALTHY }, HEALTHY]).await, Instant::now());
        assert!(!client.should_leave(0).await || begun.elapsed() >= SURVEY_TIMEOUT);
    }

    #[tokio::test]
    async fn a_request_waits_if_no_other_server_can_serve_it() {
        assert_eq!(responder(&[STALLED, Server { leader: None, ..HEALTHY }, SILENT], Method::GET).await, 0);
    }
}
