//! Reads the clocks of other daemons from the `Date` header of their responses, which every release sends.

use crate::app::App;
use crate::clock::{self, guard::Sample};
use crate::limits::{MAX_NODE_WITNESSES, WITNESS_INTERVAL, WITNESS_RETRY, WITNESS_TIMEOUT};
use crate::origin::Origin;
use levee_client::DaemonHttp;
use levee_meta_state::{Note, State};
use levee_proto::api::Principal;
use reqwest::Url;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Runs until the process ends.
pub async fn run(app: Arc<App>) {
    let mut logged = (false, false);
    loop {
        let members = app.directory().others();
        poll(&app.http, app.replicated.read(|state| choose(state, members))).await;
        // The proposer puts the correction before any other command, but an idle cluster has none.
        if app.leader() == Some(app.id)
            && app.barrier.pass().await.is_ok()
            && app.replicated.read(clock::correction).is_some()
            && let Err(problem) = app.proposer.propose(&Origin::default(), Vec::<Note>::new()).await
        {
            tracing::debug!("the clock is not corrected yet: {problem}");
        }
        let status = clock::status();
        let found = (status.own_error_ms != 0, status.is_unconfirmed);
        if std::mem::replace(&mut logged, found) != found {
            match found {
                (true, _) => {
                    tracing::warn!("ignoring this host's clock: it is off by {} s", status.own_error_ms / 1000)
                }
                (false, true) => tracing::warn!("no other host confirms the time: nothing expires for now"),
                (false, false) => tracing::info!("this host's clock is trusted again"),
            }
        }
        sleep(if status.allows_expiry() { WITNESS_INTERVAL } else { WITNESS_RETRY }).await;
    }
}

/// The other members and some nodes, with their URLs. Nodes on hosts without a witness come first.
pub fn choose(state: &State, members: BTreeMap<u64, String>) -> Vec<(Principal, String)> {
    let host = |url: &str| Url::parse(url).ok().and_then(|url| url.host_str().map(String::from));
    let mut hosts: BTreeSet<_> = members.values().map(|url| host(url)).collect();
    let nodes = state.node_ids().filter_map(|id| state.node(id)).filter(|node| !node.removed);
    let (new, repeated): (Vec<_>, Vec<_>) = nodes.partition(|node| hosts.insert(host(&node.admin_url)));
    let nodes = new.into_iter().chain(repeated).take(MAX_NODE_WITNESSES);
    let nodes = nodes.map(|node| (Principal::Node(node.name.clone()), node.admin_url.clone()));
    members.into_iter().map(|(id, url)| (Principal::Meta(id), url)).chain(nodes).collect()
}

/// Samples the witnesses, and lets the guard decide.
pub async fn poll(http: &DaemonHttp, witnesses: Vec<(Principal, String)>) {
    let before = clock::read();
    let requests: JoinSet<_> = witnesses.into_iter().map(|(daemon, url)| sample(http.clone(), daemon, url)).collect();
    let samples = requests.join_all().await.into_iter().flatten().collect();
    clock::with_guard(|guard, now| {
        // After a step or a pause, the samples would make daemons that share this clock look independent.
        if !now.is_stepped_since(before) && u128::from(now.boot_ms - before.boot_ms) < 5 * WITNESS_TIMEOUT.as_millis() {
            guard.review(now, samples);
        }
    });
}

async fn sample(http: DaemonHttp, daemon: Principal, url: String) -> Option<Sample> {
    let response = http.clock(&daemon, &url).timeout(WITNESS_TIMEOUT).send().await.ok()?;
    let date = httpdate::parse_http_date(response.headers().get(reqwest::header::DATE)?.to_str().ok()?).ok()?;
    let address = response.remote_addr()?;
    let daemon = match daemon {
        Principal::Meta(id) => format!("meta server {id}"),
        Principal::Node(name) => format!("node {name}"),
    };
    Some(Sample { daemon, host: (!is_local(address)).then(|| address.ip()), date_ms: clock::epoch_ms(date) })
}

/// The route to an address of this host has that address as its source. Connecting a UDP socket sends nothing.
fn is_local(address: SocketAddr) -> bool {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let source =
        UdpSocket::bind((any, 0)).and_then(|socket| socket.connect(address).and_then(|()| socket.local_addr()));
    address.ip().is_loopback() || source.ok().is_none_or(|source| source.ip() == address.ip())
}
