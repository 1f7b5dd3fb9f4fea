//! `levee target`: serves volumes to iSCSI initiators.

mod directory;
mod placement;
mod tenure;

use crate::server::Slots;
use anyhow::{Context, Result, ensure};
use directory::Watcher;
use levee_api_client::MetaClient;
use levee_host::errors::Usage;
use levee_host::limits::FOLLOW_PATIENCE;
use levee_host::nodes::{host_of, local_node};
use levee_host::service::notify_ready;
use levee_host::signals::Signals;
use levee_proto::api::{MAX_TARGET_ADDRESSES, NodeInfo, Portal};
use placement::{Placer, responds};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use tokio::net::TcpListener;
use tokio::time::timeout;

pub struct Options {
    /// Not empty.
    pub listen: Vec<SocketAddr>,
    pub advertise: Vec<SocketAddr>,
    pub node: Option<String>,
    pub max_sessions: usize,
}

/// `ready` gets the portals and the node's name.
pub async fn serve(meta: MetaClient, args: &Options, ready: impl FnOnce(&[String], &str) -> Result<()>) -> Result<()> {
    let mut signals = Signals::install()?;
    if meta.project().is_some() {
        return Err(Usage("a target serves all projects: leave out --project".into()).into());
    }
    let (name, nodes) = (local_node(&meta, args.node.as_deref()).await?, meta.nodes().await?);
    let node = nodes.iter().find(|node| node.name == name);
    let node = node.with_context(|| format!("there is no node '{name}': `levee node list` shows their names"))?;
    meta.pin_project().await?;
    let mut listeners = Vec::new();
    for address in &args.listen {
        listeners.push(TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?);
    }
    let (addresses, slots) = (addresses_of(args, &listeners, node)?, Slots::new(args.max_sessions));
    let watcher = Rc::new(Watcher::start(meta, name, addresses, slots.clone()).await?);
    let Watcher { meta, node, addresses, .. } = &*watcher;
    let is_other = |other: &&Portal| other.addresses().all(|address| !addresses.contains(address));
    if let Some(other) = watcher.latest().portal_of(node).filter(is_other) {
        ensure!(!responds(other).await, "node '{node}' has a target at {} already", other.address);
    }
    meta.set_portal(node, addresses).await?;
    watcher.is_listed.set(true);
    ready(addresses, node)?;
    notify_ready()?;
    // Other targets must not send logins here any more when the sessions end.
    let stop = async {
        signals.next().await;
        watcher.is_listed.set(false);
        drop(timeout(FOLLOW_PATIENCE, meta.set_portal(node, &[])).await);
    };
    let placer = Rc::new(Placer::new(watcher.clone()));
    tokio::select! {
        () = crate::server::serve(&listeners, placer, slots, stop) => Ok(()),
        never = watcher.run() => match never {},
    }
}

fn addresses_of(args: &Options, listeners: &[TcpListener], node: &NodeInfo) -> Result<Vec<String>> {
    let mut all = args.advertise.clone();
    for listener in listeners.iter().filter(|_| args.advertise.is_empty()) {
        let bound = listener.local_addr()?;
        let of_node =
            host_of(node).and_then(|host| host.parse::<IpAddr>().ok()).filter(|_| bound.ip().is_unspecified());
        all.push(SocketAddr::new(of_node.unwrap_or(bound.ip()), bound.port()));
    }
    let is_usable = all.iter().all(|it| !it.ip().is_unspecified() && it.port() != 0);
    ensure!(is_usable, Usage("give --advertise with an address at which initiators reach this host".into()));
    let is_distinct = all.iter().enumerate().all(|(at, address)| !all[..at].contains(address));
    let too_many = Usage(format!("a target has at most {MAX_TARGET_ADDRESSES} portals, which must differ"));
    ensure!(is_distinct && all.len() <= MAX_TARGET_ADDRESSES, too_many);
    Ok(all.iter().map(SocketAddr::to_string).collect())
}
