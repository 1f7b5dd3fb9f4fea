//! Whether a host has its addresses and ports, and reaches the meta servers; whether another node has its name.

use super::{Finding, Options};
use levee_api_client::{Access, MetaClient};
use levee_client::{Failure, internal_url};
use levee_proto::api::{NodeInfo, NodeState, ProblemKind};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

pub async fn look(
    meta: Option<&Options>,
    node: Option<&Options>,
    access: Option<&Access>,
    patience: Duration,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let own: Vec<String> = meta.and_then(|meta| meta.one("listen")).into_iter().collect();
    let admin: Vec<String> = node.and_then(|node| node.one("admin")).into_iter().collect();
    let data = node.map(|node| node.all("data")).unwrap_or_default();
    let is_secured = meta.into_iter().chain(node).any(|options| options.one("credentials").is_some());
    let internal = |address: &str| is_secured.then(|| address_of(&internal_url(&format!("https://{address}"))));

    for address in &own {
        let runs = is_metrics_of(address, "levee_meta_", patience).await;
        findings.push(port("meta server", address, runs));
        findings.extend(internal(address).map(|address| port("meta server", &address, runs)));
    }
    let runs = match admin.first() {
        Some(admin) => is_metrics_of(admin, "levee_shared_cache_", patience).await,
        None => false,
    };
    findings.extend(admin.iter().chain(&data).map(|address| port("storage daemon", address, runs)));

    let mut answering = Vec::new();
    for url in told(meta, node) {
        let address = address_of(&url);
        if own.contains(&address) {
            continue;
        }
        let (finding, answers) = reach(&address, patience).await;
        findings.push(finding);
        if answers {
            if let Some(address) = internal(&address) {
                findings.push(reach_internal(&address, patience).await);
            }
            answering.push(url);
        }
    }
    if let (Some(node), false) = (node, answering.is_empty()) {
        findings.extend(name(node, admin.first(), &MetaClient::new(&answering, "", access), patience).await);
    }
    findings
}

/// `HOST:PORT` of a URL.
fn address_of(url: &str) -> String {
    url.split_once("://").map_or(url, |(_, address)| address).trim_end_matches('/').into()
}

/// Those that either daemon is told of.
pub fn told(meta: Option<&Options>, node: Option<&Options>) -> Vec<String> {
    let peers = meta.map(|meta| meta.all("peers")).unwrap_or_default();
    let peers = peers.iter().filter_map(|peer| peer.split_once('=')).map(|(_, url)| url.to_string());
    let mut urls: Vec<_> = peers.chain(node.map(|node| node.all("meta")).unwrap_or_default()).collect();
    urls.sort();
    urls.dedup();
    urls
}

/// Whether one of our daemons answers there: then it may have the ports. A secured one is known by its refusal.
async fn is_metrics_of(address: &str, name: &str, patience: Duration) -> bool {
    let http = levee_client::http_client(patience, Default::default());
    match levee_client::ask(http.get(format!("http://{address}/metrics")).timeout(patience)).await {
        Ok(text) => String::from_utf8_lossy(&text).contains(name),
        Err(Failure::Refused(problem, _)) => {
            matches!(problem.kind, ProblemKind::Unauthenticated | ProblemKind::Forbidden)
        }
        Err(_) => false,
    }
}

fn port(daemon: &str, address: &str, runs: bool) -> Finding {
    let what = format!("address {address}");
    match TcpListener::bind(address).map_err(|e| (e.kind(), e)) {
        Ok(_) => Finding::ok(what, format!("free for the {daemon}")),
        Err((ErrorKind::AddrInUse, _)) if runs => Finding::ok(what, format!("the {daemon} runs")),
        Err((ErrorKind::AddrInUse, _)) => {
            Finding::missing(what, "another program has the port", "find it with `ss -ltnp`, or choose another port")
        }
        Err((ErrorKind::AddrNotAvailable, _)) => Finding::missing(
            what,
            "this host does not have the address",
            "are these the files of this host? See `ip address`",
        ),
        Err((_, e)) => Finding::missing(what, e.to_string(), "correct the address in the configuration"),
    }
}

async fn reach(address: &str, patience: Duration) -> (Finding, bool) {
    let what = format!("meta server {address}");
    match timeout(patience, TcpStream::connect(address)).await {
        Ok(Ok(_)) if is_metrics_of(address, "levee_meta_", patience).await => (Finding::ok(what, "answers"), true),
        Ok(Ok(_)) => {
            let detail = "the port is open, but no meta server responds there";
            (Finding::missing(what, detail, "check the address and the port in the configuration"), false)
        }
        Ok(Err(e)) if e.kind() == ErrorKind::ConnectionRefused => {
            (Finding::note(what, "the host can be reached, no meta server runs there yet", ""), false)
        }
        Ok(Err(e)) => (Finding::missing(what, e.to_string(), "check the network and firewalls"), false),
        Err(_) => {
            let detail = format!("did not answer within {} s", patience.as_secs_f32());
            (Finding::missing(what, detail, "is the host up? Check the network and firewalls"), false)
        }
    }
}

/// A firewall may let operators through, but not daemons.
async fn reach_internal(address: &str, patience: Duration) -> Finding {
    let what = format!("port for daemons {address}");
    match timeout(patience, TcpStream::connect(address)).await.unwrap_or_else(|late| Err(late.into())) {
        Ok(_) => Finding::ok(what, "can be reached"),
        Err(e) => Finding::missing(what, e.to_string(), "check the firewalls, and that the cluster is secured"),
    }
}

async fn name(node: &Options, admin: Option<&String>, meta: &MetaClient, patience: Duration) -> Option<Finding> {
    let name = node.one("name")?;
    let own = admin?;
    let nodes = timeout(patience, meta.nodes()).await;
    let Ok(Ok(nodes)) = nodes else {
        let detail = "the meta servers cannot say yet whether another node has the name";
        return Some(Finding::note(format!("name {name}"), detail, "a secured cluster tells after `levee login`"));
    };
    Some(judge_name(&name, own, &nodes))
}

/// For a wildcard, the daemon registers an address of this host.
fn is_own(registered: &str, configured: &str) -> bool {
    let [registered_at, configured_at] = [registered, configured].map(|text| text.parse::<std::net::SocketAddr>().ok());
    let replaces_wildcard = registered_at.zip(configured_at).is_some_and(|(at, any)| {
        any.ip().is_unspecified() && at.port() == any.port() && std::net::UdpSocket::bind((at.ip(), 0)).is_ok()
    });
    registered == configured || replaces_wildcard
}

fn judge_name(name: &str, own: &str, nodes: &[NodeInfo]) -> Finding {
    let what = format!("name {name}");
    match nodes.iter().find(|node| node.name == name) {
        None => Finding::ok(what, "no other node has it"),
        Some(node) if is_own(&address_of(&node.admin_url), own) => {
            Finding::ok(what, "known to the cluster as this node")
        }
        Some(node) if node.state == NodeState::Up => Finding::missing(
            what,
            format!("a node of this name is up at {}", node.admin_url),
            "a name is a node's identity: choose another one",
        ),
        Some(node) => Finding::note(
            what,
            format!("a node of this name was at {}", node.admin_url),
            "this is correct only if that node has moved here with its disks",
        ),
    }
}
