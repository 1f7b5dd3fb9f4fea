//! Sending a request to all clusters at once.

use super::file::Cluster;
use crate::limits::FLEET_TIMEOUT;
use anyhow::{Context, Result, anyhow};
use futures_lite::future::zip;
use levee_api_client::{ClientError, MetaClient};
use levee_proto::api::ProblemKind;

/// The response of each cluster, in their order.
pub async fn each<T>(
    clusters: &[Cluster],
    request: &impl AsyncFn(&MetaClient) -> Result<T, ClientError>,
) -> Vec<Result<T>> {
    if let [only] = clusters {
        let response = tokio::time::timeout(FLEET_TIMEOUT, request(&only.meta)).await;
        let response = response.map_err(|_| anyhow!("timed out")).and_then(|response| Ok(response?));
        return vec![response.with_context(|| format!("cluster '{}'", only.name))];
    }
    if clusters.is_empty() {
        return Vec::new();
    }
    let (left, right) = clusters.split_at(clusters.len() / 2);
    let (left, right) = Box::pin(zip(each(left, request), each(right, request))).await;
    left.into_iter().chain(right).collect()
}

/// The same, but a cluster that does not respond is an error: it may have what is being looked for.
pub async fn all<T>(
    clusters: &[Cluster],
    request: impl AsyncFn(&MetaClient) -> Result<T, ClientError>,
) -> Result<Vec<(&Cluster, T)>> {
    let responses = each(clusters, &request).await.into_iter().collect::<Result<Vec<_>>>();
    Ok(clusters.iter().zip(responses.context("every cluster of the fleet must respond")?).collect())
}

pub fn found<T>(response: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match response {
        Err(error) if error.is(ProblemKind::NotFound) => Ok(None),
        response => response.map(Some),
    }
}
