//! Notices a meta server that goes silent during a request, long before the request's timeout.
//!
//! A slow request proves nothing, so the server is probed. It is given up only if another one responds.

use super::group::begin;
use crate::limits::SILENCE_PROBE_INTERVAL;
use levee_client::Failure;

/// Completes when the first of `urls` does not respond to a probe, and one of the others does.
pub(super) async fn until_silent(http: &reqwest::Client, urls: &[&String]) -> Failure {
    let (current, others) = urls.split_at(1);
    loop {
        tokio::time::sleep(SILENCE_PROBE_INTERVAL).await;
        if !others.is_empty() && !any_responds(http, current).await && any_responds(http, others).await {
            return Failure::Lost("it has stopped responding".into());
        }
    }
}

async fn any_responds(http: &reqwest::Client, urls: &[&String]) -> bool {
    let mut probes = begin(http, urls.iter().copied().cloned().enumerate());
    while let Some(Ok((_, _, response))) = probes.join_next().await {
        if !matches!(response, Err(Failure::NotTaken(_) | Failure::Lost(_))) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use crate::client::MetaClient;
    use crate::limits::{REQUEST_TIMEOUT, SILENCE_PROBE_INTERVAL, SURVEY_TIMEOUT};
    use axum::routing::any;
    use reqwest::Method;
    use std::time::Duration;
    use tokio::time::{sleep, timeout};

    /// How long a server takes for a request and for a probe.
    type Delays = (Duration, Duration);

    const LONG: Duration = SILENCE_PROBE_INTERVAL.saturating_add(SURVEY_TIMEOUT).saturating_mul(2);
    const HEALTHY: Delays = (Duration::ZERO, Duration::ZERO);
    const SILENT: Delays = (Duration::MAX, Duration::MAX);
    const STALLED: Delays = (LONG, LONG);

    /// Each server responds with its index, and the client begins with the first.
    async fn client_of(servers: &[Delays]) -> MetaClient {
        let mut urls = Vec::new();
        for (index, &(request, probe)) in servers.iter().enumerate() {
            let respond = move || async move {
                sleep(request).await;
                index.to_string()
            };
            let routes = axum::Router::new().route("/v1/cluster", any(move || sleep(probe))).fallback(respond);
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            urls.push(format!("http://{}", listener.local_addr().unwrap()));
            tokio::spawn(axum::serve(listener, routes).into_future());
        }
        let client = MetaClient::new(&urls, "", None);
        client.preferred.set(Some(0));
        client
    }

    async fn responder(servers: &[Delays], method: Method) -> usize {
        let client = client_of(servers).await;
        before_timeout(client.call(method, "/", None::<&()>)).await
    }

    async fn before_timeout(request: impl Future<Output = crate::client::Result<usize>>) -> usize {
        timeout(REQUEST_TIMEOUT - SURVEY_TIMEOUT, request).await.expect("it waits for the request's timeout").unwrap()
    }

    #[tokio::test]
    async fn reads_and_conditional_changes_leave_a_silent_server() {
        assert_eq!(responder(&[SILENT, SILENT, HEALTHY], Method::GET).await, 2);
        let client = client_of(&[SILENT, HEALTHY]).await;
        assert_eq!(before_timeout(client.call_conditional(Method::POST, "/", &())).await, 1);
    }

    #[tokio::test]
    async fn other_changes_are_not_sent_twice() {
        assert_eq!(responder(&[STALLED, HEALTHY], Method::POST).await, 0);
    }

    #[tokio::test]
    async fn a_slow_request_stays_at_a_server_that_responds() {
        assert_eq!(responder(&[(LONG, Duration::ZERO), HEALTHY], Method::GET).await, 0);
    }

    #[tokio::test]
    async fn a_request_waits_if_no_other_server_responds() {
        assert_eq!(responder(&[STALLED, SILENT], Method::GET).await, 0);
    }
}
