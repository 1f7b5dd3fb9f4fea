//! `levee target`: serves volumes to iSCSI initiators.

mod directory;
mod placement;
mod tenure;

use anyhow::{Context, Result, ensure};
use directory::Watcher;
use levee_api_client::MetaClient;
use levee_host::errors::Usage;
use levee_host::limits::FOLLOW_PATIENCE;
use levee_host::nodes::{host_of, local_node};
use levee_host::service::notify_ready;
use levee_host::signals::Signals;
use levee_proto::api::NodeInfo;
use placement::{Placer, responds};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use tokio::net::TcpListener;
use tokio::time::timeout;

pub struct Options {
    pub listen: SocketAddr,
    pub advertise: Option<SocketAddr>,
    pub node: Option<String>,
    pub max_sessions: usize,
}

/// `ready` gets the portal and the node's name.
pub async fn serve(meta: MetaClient, args: &Options, ready: impl FnOnce(&str, &str) -> Result<()>) -> Result<()> {
    let mut signals = Signals::install()?;
    if meta.project().is_some() {
        return Err(Usage("a target serves all projects: leave out --project".into()).into());
    }
    let (name, nodes) = (local_node(&meta, args.node.as_deref()).await?, meta.nodes().await?);
    let node = nodes.iter().find(|node| node.name == name);
    let node = node.with_context(|| format!("there is no node '{name}': `levee node list` shows their names"))?;
    meta.pin_project().await?;
    let listener = TcpListener::bind(args.listen).await.with_context(|| format!("cannot listen on {}", args.listen))?;
    let portal = portal_of(args, listener.local_addr()?, node)?.to_string();
    let watcher = Rc::new(Watcher::start(meta, name, portal).await?);
    let Watcher { meta, node, portal, .. } = &*watcher;
    if let Some(other) = watcher.latest().portal_of(node).filter(|other| other.address != *portal) {
        ensure!(!responds(&other.address).await, "node '{node}' has a target at {} already", other.address);
    }
    meta.set_portal(node, Some(portal.clone())).await?;
    watcher.is_listed.set(true);
    ready(portal, node)?;
    notify_ready()?;
    // Other targets must not send logins here any more when the sessions end.
    let stop = async {
        signals.next().await;
        watcher.is_listed.set(false);
        drop(timeout(FOLLOW_PATIENCE, meta.set_portal(node, None)).await);
    };
    let placer = Rc::new(Placer::new(watcher.clone()));
    tokio::select! {
        () = crate::server::serve(listener, placer, args.max_sessions, stop) => Ok(()),
        never = watcher.run() => match never {},
    }
}

fn portal_of(args: &Options, bound: SocketAddr, node: &NodeInfo) -> Result<SocketAddr> {
    let of_node = || Some(SocketAddr::new(host_of(node)?.parse::<IpAddr>().ok()?, bound.port()));
    let portal = args.advertise.or(Some(bound).filter(|it| !it.ip().is_unspecified())).or_else(of_node);
    let portal = portal.filter(|it| !it.ip().is_unspecified() && it.port() != 0);
    Ok(portal.ok_or_else(|| Usage("give --advertise with an address at which initiators reach this host".into()))?)
}
