//! The parts of a support bundle that come from each daemon: its metrics, and a storage daemon's status.

use super::archive::Archive;
use super::part::{MAX_PART, Part};
use crate::cluster::Target;
use levee_api_client::Access;
use levee_proto::api::NodeState;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// Requests in flight, each of which may hold a whole part.
const AT_ONCE: usize = 8;
/// Longer timeouts are cut to this, so that the deadline cannot overflow.
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

pub async fn collect(
    target: &Target,
    access: Option<&Access>,
    timeout: Duration,
    archive: &mut Archive,
) -> anyhow::Result<()> {
    let (meta, timeout) = (target.client(access), timeout.min(MAX_TIMEOUT));
    let (survey, deadline) = (meta.survey().await, Instant::now() + timeout);
    let (http, mut tasks) = (client(access, timeout)?, JoinSet::new());
    for (at, member) in survey.members.iter().enumerate() {
        let name =
            format!("metrics/meta-{}.txt", member.id.map_or_else(|| format!("unknown-{at}"), |id| id.to_string()));
        match &member.answer {
            Ok(_) => drop(tasks.spawn(fetch(name, http.get(format!("{}/metrics", member.url)), deadline))),
            Err(why) => archive.add(Part::missing(name, format!("{}: {why}", member.url)))?,
        }
    }
    let relay = survey.members.iter().find(|member| member.answer.is_ok() && member.id == survey.leader());
    let listed = match relay {
        Some(_) => timeout_at(deadline, meta.nodes()).await.map_err(|_| "timed out".into()),
        None => Err("no meta leader lists the nodes".to_string()),
    };
    let listed = listed.and_then(|nodes| nodes.map_err(|error| error.to_string()));
    if let Err(why) = &listed {
        archive.add(Part::missing("metrics/nodes", why))?;
    }
    for (node, relay) in listed.iter().flatten().filter_map(|node| Some((node, relay?))) {
        // The token is sent only to meta servers, which relay the request.
        let root = access.map_or(node.admin_url.clone(), |_| format!("{}/v1/nodes/{}/daemon", relay.url, node.id));
        for (path, ending) in [("metrics", ".txt"), ("v1/status", "-status.json")] {
            let name = format!("metrics/node-{}{ending}", node.id);
            if node.state == NodeState::Down {
                archive.add(Part::missing(name, format!("{} is down", node.name)))?;
                continue;
            }
            tasks.spawn(fetch(name, http.get(format!("{root}/{path}")), deadline));
            drain(&mut tasks, AT_ONCE - 1, archive).await?;
        }
    }
    drain(&mut tasks, 0, archive).await
}

async fn drain(tasks: &mut JoinSet<Part>, left: usize, archive: &mut Archive) -> anyhow::Result<()> {
    while tasks.len() > left
        && let Some(part) = tasks.join_next().await
    {
        archive.add(part?)?;
    }
    Ok(())
}

/// With a token it may be given only the URLs of a survey, which use TLS.
fn client(access: Option<&Access>, timeout: Duration) -> anyhow::Result<reqwest::Client> {
    let Some(Access { token, authorities }) = access else {
        return Ok(levee_client::http_client(timeout, HeaderMap::new()));
    };
    let mut bearer = HeaderValue::try_from(format!("Bearer {}", token.0))?;
    bearer.set_sensitive(true);
    let headers = HeaderMap::from_iter([(AUTHORIZATION, bearer)]);
    Ok(levee_client::https_client(timeout, headers, levee_trust::tls::to_meta_servers(authorities.clone())))
}

async fn fetch(name: String, request: reqwest::RequestBuilder, deadline: Instant) -> Part {
    let read = async {
        let (mut response, mut body) = (levee_client::begin(request).await.map_err(|why| why.to_string())?, Vec::new());
        while body.len() <= MAX_PART
            && let Some(chunk) = response.chunk().await.map_err(|error| levee_client::reason_of(&error))?
        {
            body.extend_from_slice(&chunk);
        }
        Ok::<_, String>(body)
    };
    match timeout_at(deadline, read).await {
        Ok(Ok(body)) => Part::head(name, &body),
        Ok(Err(why)) => Part::missing(name, why),
        Err(_) => Part::missing(name, "timed out"),
    }
}
