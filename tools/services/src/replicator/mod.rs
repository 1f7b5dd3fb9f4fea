//! `levee replicator`: runs [`levee_replication`] with a real cluster and TLS connections.
//!
//! It has one task for each group that this site sends, and one for each connection from another site.

mod connector;
mod disk;
mod expiry;
mod link;
mod site;

use crate::limits::*;
use anyhow::{Context, Result};
use connector::{Dialer, GroupConnector};
use levee_api_client::MetaClient;
use levee_api_client::limits::{BUSY_PAUSE, POLL_PAUSE};
use levee_backoff::Backoff;
use levee_export::nbd::{Reloading, acceptor, make_room, tune};
use levee_host::errors::Usage;
use levee_host::log::ProblemLog;
use levee_host::nodes::{self, Place, local_node};
use levee_host::service::notify_ready;
use levee_host::signals::Signals;
use levee_proto::api::{MAX_PEERS, SentGroup};
use levee_replication::{ErrorKind, Site, receive, send};
use link::TlsLink;
use site::ClusterSite;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Instant;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet, LocalSet};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tracing::info;
use uuid::Uuid;

pub struct Options {
    pub listen: SocketAddr,
    pub advertise: Vec<String>,
    pub tls_certificates: PathBuf,
    pub place: Place,
}

/// `ready` gets the address and the node's name.
pub async fn serve(meta: MetaClient, args: &Options, ready: impl FnOnce(&str, &str) -> Result<()>) -> Result<()> {
    let mut signals = Signals::install()?;
    if args.advertise.len() > MAX_PEERS || args.advertise.is_empty() && args.listen.ip().is_unspecified() {
        return Err(Usage(format!("give --advertise 1 to {MAX_PEERS} times: where other sites reach this one")).into());
    }
    let (tls, connector) = (acceptor(&args.tls_certificates)?, levee_export::nbd::connector(&args.tls_certificates)?);
    // A wrong token or node is reported now, and not to the other site.
    meta.replicator_work(None, REPLICATION_POLL).await?;
    let node = nodes::find(&meta, &local_node(&meta, args.place.node.as_deref()).await?).await?.name;
    let listener = TcpListener::bind(args.listen).await.with_context(|| format!("cannot listen on {}", args.listen))?;
    let address = listener.local_addr()?.to_string();
    let addresses = if args.advertise.is_empty() { vec![address.clone()] } else { args.advertise.clone() };
    ready(&address, &node)?;
    notify_ready()?;
    let (stop, stopping) = watch::channel(false);
    let site = Rc::new(ClusterSite::new(meta, node.clone(), args.place.timeout, stopping));
    let dialer = Rc::new(Dialer { tls: connector, addresses });
    let (mut senders, mut receivers) = (JoinSet::new(), JoinSet::new());
    let work = async {
        tokio::select! {
            () = follow_groups(&site, &dialer, &mut senders) => {}
            () = accept(&site, listener, tls, &mut receivers) => {}
            () = expiry::keep_reporting(&site.meta, &node, &args.tls_certificates) => {}
            () = signals.next() => {}
        }
        stop.send_replace(true);
        let ended = async { while senders.join_next().await.is_some() || receivers.join_next().await.is_some() {} };
        _ = timeout(REPLICATION_STOP, ended).await;
    };
    LocalSet::new().run_until(work).await;
    Ok(())
}

struct Sending {
    revision: u64,
    connector: Rc<GroupConnector>,
    task: AbortHandle,
}

/// Keeps a task running for each group that this site sends.
async fn follow_groups(site: &Rc<ClusterSite>, dialer: &Rc<Dialer>, tasks: &mut JoinSet<()>) {
    let (mut sending, mut known, mut log) = (BTreeMap::<Uuid, Sending>::new(), None, ProblemLog::default());
    loop {
        while tasks.try_join_next().is_some() {}
        let work = match site.meta.replicator_work(known, REPLICATION_POLL).await {
            Ok(work) => work,
            Err(error) => {
                log.warn(format!("the groups are unknown: {error}"));
                sleep(BUSY_PAUSE).await;
                continue;
            }
        };
        (known, log) = (Some(work.revision), ProblemLog::default());
        let is_over =
            |id: &Uuid, one: &mut Sending| one.task.is_finished() || work.groups.iter().all(|group| group.id != *id);
        sending.extract_if(.., is_over).for_each(|(_, ended)| ended.task.abort());
        for group in work.groups {
            let revision = group.revision;
            let one = sending.entry(group.id).or_insert_with(|| {
                let connector = Rc::new(GroupConnector::new(dialer.clone()));
                Sending {
                    revision,
                    task: tasks.spawn_local(keep_sending(site.clone(), connector.clone(), group)),
                    connector,
                }
            });
            if std::mem::replace(&mut one.revision, revision) != revision {
                one.connector.wake.notify_one();
            }
        }
    }
}

async fn keep_sending(site: Rc<ClusterSite>, connector: Rc<GroupConnector>, group: SentGroup) {
    let ((first, longest), mut log) = (REPLICATION_RETRY, ProblemLog::default());
    let (mut backoff, mut delay) = (Backoff::new(first, longest), first);
    let mut while_full = Backoff::new(REPLICATION_FULL_RETRY.0, REPLICATION_FULL_RETRY.1);
    loop {
        let (begun, outcome) = (Instant::now(), send(&*site, &*connector, group.id).await);
        let is_full = outcome.as_ref().is_err_and(|error| error.kind == ErrorKind::Full);
        match outcome {
            Err(error) if error.kind == ErrorKind::Stopped => return,
            Err(error) => log.warn(format!("group {}: {error}", group.name)),
            Ok(()) => info!("group {}: the other site was promoted", group.name),
        }
        if begun.elapsed() > delay.max(BUSY_PAUSE) {
            backoff.reset();
        }
        if !is_full {
            while_full.reset();
        }
        delay = if is_full { while_full.next_delay() } else { backoff.next_delay() };
        tokio::select! {
            () = sleep(delay) => {}
            () = connector.wake.notified() => {}
            () = site.stopping() => return,
        }
    }
}

async fn accept(site: &Rc<ClusterSite>, listener: TcpListener, tls: Reloading<TlsAcceptor>, tasks: &mut JoinSet<()>) {
    let (mut handshakes, mut unauthenticated, log) =
        (JoinSet::new(), Vec::new(), Rc::new(RefCell::new(ProblemLog::default())));
    loop {
        tokio::select! {
            biased;
            Some(_) = tasks.join_next() => {}
            Some(done) = handshakes.join_next() => {
                let (Ok(Ok(Ok(stream))), true) = (done, tasks.len() < MAX_REPLICATION_LINKS) else { continue };
                let (site, log) = (site.clone(), log.clone());
                tasks.spawn_local(async move {
                    let link = TlsLink::new(stream);
                    if let Err(error) = receive(&*site, &link).await {
                        log.borrow_mut().warn(format!("receiving: {error}"));
                    }
                    link.close().await;
                });
            }
            accepted = listener.accept() => match accepted.and_then(|accepted| tune(&accepted.0).map(|()| accepted)) {
                Ok((stream, from)) => {
                    make_room(&mut unauthenticated);
                    let handshake = timeout(REPLICATION_CONNECT, tls.current().accept(stream));
                    unauthenticated.push((Some(from.ip()), handshakes.spawn_local(handshake)));
                    // A flood of connections must leave time for transfers.
                    tokio::task::yield_now().await;
                }
                Err(_) => sleep(POLL_PAUSE).await,
            },
        }
    }
}
