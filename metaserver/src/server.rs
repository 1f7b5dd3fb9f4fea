//! Starts a member, and stops it.

use crate::api;
use crate::app::{App, Consensus, RaftWatch};
use crate::args::Args;
use crate::clock;
use crate::dashboard_port;
use crate::identity;
use crate::leader::{data_keys, failover, metering, repair, sampling};
use crate::limits::{LEADER_RETRY, STOP_WAIT, TRUST_LOOK};
use crate::members;
use crate::oidc::Provider;
use crate::origin::Origin;
use crate::raft::{self, Contact, Database, Directory, Identity, LogStore, Machine, Network, Raft, Snapshots};
use crate::systemd;
use crate::witnesses;
use anyhow::{Context, bail};
use axum::{Extension, Router};
use levee_listener::Tls;
use levee_meta_state::{Found, MIN_LEVEL, Secure, SetLevel, State};
use levee_proto::api::{INTERNAL_PORT_OFFSET, SecurityStage};
use levee_trust::tls::ClientCertificate;
use levee_trust::{Founding, Keyring};
use openraft::rt::WatchReceiver;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::sleep;
use uuid::Uuid;

/// Runs until SIGTERM or SIGINT, or until the member cannot go on.
///
/// Not asynchronous itself: whoever awaits the server has the compiler make all of it once more.
pub fn run(args: Args) -> anyhow::Result<()> {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).max_blocking_threads(4).enable_all().build()?;
    runtime.block_on(run_member(args))
}

async fn run_member(args: Args) -> anyhow::Result<()> {
    let listener =
        TcpListener::bind(&args.listen).await.with_context(|| format!("cannot listen on {}", args.listen))?;
    let scheme = if args.credentials.is_some() { "https" } else { "http" };
    let own_url = args.told_url().map_or(format!("{scheme}://{}", listener.local_addr()?), String::from);
    let peers = args.members(&own_url)?;
    let database = Database::open(&args.dir, args.id, args.level)?;
    database.check_term()?;
    let own = Identity { id: args.id, folder: database.folder(), level: args.level };
    let snapshots = Snapshots::open(&args.dir)?;
    let machine = Machine::load(database.clone(), snapshots.clone(), args.level)?;
    let (replicated, cluster) = (machine.replicated(), machine.cluster());
    let door = api::Door { hosts: args.hosts(&own_url), provider: Provider::start(&args).await? };
    let identity = start_identity(&args, door.hosts.clone(), &machine, &peers).await?;
    let internal = bind_internal(listener.local_addr()?, &identity.http.keyring).await?;
    let listeners = Listeners { api: listener, internal, dashboard: dashboard_port::bind(&args).await? };
    let pins = raft::Pins::load(&machine)?;
    let directory = Directory::new(own, pins, replicated.clone(), peers.clone());
    let network = Network { http: identity.http.clone(), directory };
    let log = LogStore::new(database);
    let config = Arc::new(raft::config(args.snapshot_every)?);
    let raft = Raft::new(args.id, config, network.clone(), log.clone(), machine).await;
    let raft = raft.context("cannot start consensus")?;
    network.directory.pins.watch(raft.metrics());

    let (stop, stopping) = watch::channel(false);
    let (contact, fatal) = (Contact::default(), watch::Sender::new(None));
    let consensus = Consensus { raft: raft.clone(), replicated };
    let app = Arc::new(App::new(own_url.clone(), network, contact.clone(), &args, consensus, stopping));
    tokio::spawn(raft::elect(raft.clone(), app.network.clone(), log.clone(), contact.clone()));
    tokio::spawn(members::watch_removal(app.clone(), cluster, contact.clone(), fatal.clone()));
    start_group(&app, &args, peers);
    tokio::spawn(identity.keep_current(app.clone()));
    tracing::info!("member {} serves {own_url}, data in {}", args.id, args.dir.display());
    let failed = fatal.subscribe();
    let gate = raft::Gate::new(raft.clone(), log.clone(), app.directory().clone(), contact.clone());
    let local = raft::Local {
        raft: raft.clone(),
        directory: app.directory().clone(),
        replicated: app.replicated.clone(),
        contact,
        barrier: app.barrier.clone(),
        log,
        receiver: raft::Receiver::new(gate.clone(), snapshots, args.level),
        gate,
        refusals: raft::Refusals::new(app.network.clone(), fatal),
    };
    let for_members = raft::router(local, members::keys::routes(app.clone()));
    let served = serve(listeners, app.clone(), api::router(app, door, for_members), stop, failed).await;
    // The log is durable whatever happens here.
    let _ = raft.shutdown().await;
    served
}

/// Settles the time along with the credentials: certificates need the time, and reading other clocks needs them.
async fn start_identity(
    args: &Args,
    hosts: Vec<String>,
    machine: &Machine,
    peers: &BTreeMap<u64, String>,
) -> anyhow::Result<identity::Identity> {
    let replay = machine.replay().ok().flatten();
    clock::start(replay.as_ref().map(|replay| &replay.state));
    let identity = identity::Identity::start(args, hosts, machine).await?;
    if let Some(replay) = replay.filter(|_| clock::status().is_unconfirmed) {
        let recorded = replay.membership.nodes().map(|(id, node)| (*id, node.addr.clone()));
        let others = recorded.chain(peers.clone()).filter(|(id, _)| *id != args.id).collect();
        witnesses::poll(&identity.http, witnesses::choose(&replay.state, others)).await;
    }
    Ok(identity)
}

/// What makes this member one of a group, and the group work.
fn start_group(app: &Arc<App>, args: &Args, peers: BTreeMap<u64, String>) {
    tokio::spawn(members::run(app.clone()));
    tokio::spawn(members::watch_quorum(app.clone()));
    tokio::spawn(witnesses::run(app.clone()));
    tokio::spawn(found_cluster(app.clone()));
    tokio::spawn(repair::run(app.clone()));
    tokio::spawn(failover::run(app.clone()));
    tokio::spawn(data_keys::run(app.clone()));
    tokio::spawn(members::keys::collect_reports(app.clone()));
    tokio::spawn(sampling::run(app.clone()));
    tokio::spawn(metering::run(app.clone()));
    tokio::spawn(systemd::notify(app.raft.clone()));
    if args.join.is_empty() {
        tokio::spawn(members::found(app.clone(), peers));
    }
    if !args.join.is_empty() || args.told_url().is_some() {
        tokio::spawn(members::announce(app.clone(), args.join.clone(), args.told_url().is_some()));
    }
}

/// While this member leads, gives the cluster an id, the minimum level, and the authority that its daemons were given.
async fn found_cluster(app: Arc<App>) {
    let mut metrics = app.raft.metrics();
    while metrics.wait_until(|m| m.current_leader == Some(app.id)).await.is_ok() && found(&app).await.is_err() {
        sleep(LEADER_RETRY).await;
    }
}

async fn found(app: &App) -> anyhow::Result<()> {
    app.barrier.pass().await?;
    if app.replicated.read(State::cluster).is_none() {
        let cluster = Uuid::new_v4();
        app.proposer.propose(&Origin::default(), Found { cluster }).await?;
        tracing::info!("a new cluster begins: {cluster}");
    }
    let level = app.replicated.read(State::level);
    if level < MIN_LEVEL {
        // This need not wait for members that are down: one below the minimum is refused anyway.
        app.proposer.propose(&Origin::default(), SetLevel { level: MIN_LEVEL }).await?;
        tracing::info!("the stored state was at level {level}: level {MIN_LEVEL} is in use from now on");
    }
    let founding = app.http.keyring.keys().and_then(|keys| keys.credentials.founding.clone());
    if let Some(Founding { authority, key, admin_hash }) = founding.filter(|_| !app.replicated.read(State::is_secured))
    {
        let secure = Secure { authority, key, admin_hash, stage: SecurityStage::Enforced };
        app.proposer.propose(&Origin::default(), secure).await?;
    }
    Ok(())
}

/// They are bound before the member reports that it is ready, so that no caller is refused after that.
struct Listeners {
    api: TcpListener,
    internal: Option<TcpListener>,
    dashboard: Option<(TcpListener, Tls)>,
}

/// None while this member has no certificate.
async fn bind_internal(api: SocketAddr, keyring: &Keyring) -> anyhow::Result<Option<TcpListener>> {
    if keyring.keys().is_none() {
        return Ok(None);
    }
    let port = api.port().checked_add(INTERNAL_PORT_OFFSET).context("the port of --listen is too large")?;
    let address = SocketAddr::new(api.ip(), port);
    TcpListener::bind(address).await.map(Some).with_context(|| format!("cannot listen on {address} for other daemons"))
}

/// Serves operators, and on a second port, as soon as this member has a certificate, other daemons.
async fn listen(listeners: Listeners, app: Arc<App>, router: Router) -> anyhow::Result<()> {
    let Listeners { api, mut internal, dashboard } = listeners;
    let (keyring, address) = (&app.http.keyring, api.local_addr()?);
    let serve = async |listener, port, tls: Tls| {
        let router = router.clone().layer(Extension::<api::Port>(port));
        levee_listener::serve(listener, router, keyring.clone(), tls, app.stopping.clone()).await;
        anyhow::Ok(())
    };
    let internal = async {
        let mut stopping = app.stopping.clone();
        let listener = loop {
            if let Some(listener) = internal.take() {
                break listener;
            }
            if tokio::time::timeout(TRUST_LOOK, stopping.changed()).await.is_ok() {
                return Ok(());
            }
            internal = bind_internal(address, keyring).await?;
        };
        serve(listener, api::Port::Internal, ClientCertificate::Optional.into()).await
    };
    let dashboard = async {
        let Some((listener, tls)) = dashboard else { return Ok(()) };
        serve(listener, api::Port::Operators, tls).await
    };
    tokio::try_join!(internal, dashboard, serve(api, api::Port::Operators, ClientCertificate::NotAsked.into()))
        .map(drop)
}

async fn serve(
    listeners: Listeners,
    app: Arc<App>,
    router: Router,
    stop: watch::Sender<bool>,
    mut failed: watch::Receiver<Option<String>>,
) -> anyhow::Result<()> {
    let raft = app.raft.clone();
    let mut server = tokio::spawn(listen(listeners, app, router));
    let ended = tokio::select! {
        signal = wait_for_signal() => signal,
        failed = watch_raft(raft.metrics()) => failed,
        why = failed.wait_for(Option::is_some) => {
            Err(anyhow::Error::msg(why.ok().and_then(|w| w.clone()).unwrap_or_default()))
        }
        served = &mut server => return served?,
    };
    stop.send_replace(true);
    if tokio::time::timeout(STOP_WAIT, &mut server).await.is_err() {
        server.abort();
    }
    ended
}

async fn wait_for_signal() -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    tracing::info!("stopping");
    Ok(())
}

/// Says who leads; returns when consensus cannot go on, such as after a failed write to the disk.
async fn watch_raft(mut metrics: RaftWatch) -> anyhow::Result<()> {
    let mut leader = None;
    loop {
        let (running, now) = {
            let m = metrics.borrow_and_update();
            (m.running_state.clone(), m.current_leader)
        };
        if let Err(fatal) = running {
            bail!("consensus has failed, this member must be restarted: {fatal}");
        }
        if now != leader {
            match now {
                Some(id) => tracing::info!("member {id} leads"),
                None => tracing::warn!("no member leads"),
            }
            leader = now;
        }
        metrics.changed().await.context("consensus has ended")?;
    }
}
