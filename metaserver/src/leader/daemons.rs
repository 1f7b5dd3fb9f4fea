//! Asks the storage daemons of all nodes.

use crate::app::App;
use levee_client::DaemonHttp;
use levee_proto::api::{Page, ReplicaSize};
use levee_proto::{NodeId, ReplicaId};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The answers of the nodes that give one in time. `ask` gets the name and the URL of each.
pub async fn ask_nodes<T, F>(
    app: &App,
    wait: Duration,
    ask: impl Fn(DaemonHttp, String, String) -> F,
) -> Vec<(NodeId, T)>
where
    T: Send + 'static,
    F: Future<Output = anyhow::Result<T>> + Send + 'static,
{
    let mut asked = JoinSet::new();
    for id in app.observed_state(|state, observed, now| observed.alive(state, now)) {
        let node = app.replicated.read(|state| state.node(id).map(|node| (node.name.clone(), node.admin_url.clone())));
        let Some((name, url)) = node else { continue };
        let answer = timeout(wait, ask(app.http.clone(), name, url));
        asked.spawn(async move {
            let answer = answer.await.unwrap_or_else(|late| Err(late.into()));
            Some((id, answer.inspect_err(|why| tracing::debug!("node {id} cannot be metered: {why:#}")).ok()?))
        });
    }
    asked.join_all().await.into_iter().flatten().collect()
}

/// What one daemon says, page by page.
pub async fn sizes_at(http: &DaemonHttp, name: &str, url: &str) -> anyhow::Result<Vec<(ReplicaId, u64)>> {
    let (mut all, mut after) = (Vec::new(), String::new());
    loop {
        let request = http.node(reqwest::Method::GET, name, url, &format!("/v1/replicas{after}"));
        let answer = levee_client::ask(request).await?;
        let page: Page<ReplicaSize> = serde_json::from_slice(&answer)?;
        all.extend(page.items.iter().map(|one| (one.replica, one.bytes)));
        match page.next {
            Some(next) if !page.items.is_empty() => after = format!("?after={next}"),
            _ => return Ok(all),
        }
    }
}
