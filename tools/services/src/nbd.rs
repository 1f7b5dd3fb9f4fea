//! `levee nbd`: exports volumes and snapshots. Clients can reach no more than the token of this command can.

use anyhow::{Context, Result, bail, ensure};
use levee_api_client::MetaClient;
use levee_export::nbd::{self, Answer, Catalog, Description, Listener, Marks, Opened, Peers};
use levee_host::follow::{PIN, connect_pinned};
use levee_host::hold::{Held, hold};
use levee_host::limits::FOLLOW_PATIENCE;
use levee_host::nodes::Place;
use levee_host::progress::Progress;
use levee_host::service::{notify_ready, wait_for_cluster};
use levee_host::session::VolumeSession;
use levee_host::signals::Signals;
use levee_host::snapshot_mount::is_visible;
use levee_host::tenure::Loss;
use levee_host::{data_map, diff, names};
use levee_proto::api::{DiffVolume, ProblemKind, ResizeVolume, SnapshotName, without_commands};
use std::future::pending;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;

/// How the cluster refuses a size.
const TOO_LARGE: [ProblemKind; 3] = [ProblemKind::Invalid, ProblemKind::NoSpace, ProblemKind::OverQuota];

pub struct Options {
    /// Empty: all that the token may use.
    pub names: Vec<String>,
    pub socket: Option<PathBuf>,
    /// With the directory of the certificates.
    pub tls: Option<(SocketAddr, PathBuf)>,
    pub read_only: bool,
    pub allow_resize: bool,
    pub max_clients: usize,
    pub place: Place,
    pub peers: Option<Peers>,
}

/// `ready` gets the address.
pub async fn serve(meta: MetaClient, mut args: Options, ready: impl FnOnce(&str) -> Result<()>) -> Result<()> {
    wait_for_cluster(&meta, args.place.node.as_deref()).await;
    let mut signals = Signals::install()?;
    // A wrong token or name is told now, and not to the first client.
    meta.nodes().await?;
    meta.pin_project().await?;
    for name in &mut args.names {
        *name = meta.volume(name).await?.name;
    }
    let (address, listener) = match (&args.socket, &args.tls) {
        (Some(path), _) => (path.display().to_string(), Listener::unix(path).await),
        (None, Some((address, certificates))) => (address.to_string(), Listener::tcp(*address, certificates).await),
        (None, None) => bail!("give --socket, or --listen with --tls-certificates"),
    };
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    ready(&address)?;
    notify_ready()?;
    let max_clients = args.max_clients;
    let volumes = Volumes { meta, args, comparing: tokio::sync::Mutex::new(()) };
    nbd::serve(listener, Rc::new(volumes), max_clients, signals.next()).await;
    Ok(())
}

struct Volumes {
    meta: MetaClient,
    args: Options,
    /// A comparison of snapshots may attach and detach their volume, which would disturb another one.
    comparing: tokio::sync::Mutex<()>,
}

impl Volumes {
    /// Block status is kept until the next write, and those of a migration's other host would go unnoticed.
    async fn check_sole_writer(&self, name: &str) -> Result<()> {
        ensure!(self.meta.volume(name).await?.migration.is_none(), "it is being migrated");
        Ok(())
    }

    /// Whether the disk has lost its volume, and nobody waits for it. A pinned export ends with its connection instead.
    async fn is_over(&self, session: Option<Rc<VolumeSession>>, has_clients: bool) -> Result<bool> {
        let Some(session) = session else { return Ok(false) };
        let loss = tokio::time::timeout(FOLLOW_PATIENCE, session.loss(&self.meta)).await??;
        Ok(loss.is_some_and(|loss| !has_clients || matches!(loss, Loss::Migrated | Loss::Seized)))
    }

    fn exports(&self, name: &str) -> bool {
        let names = &self.args.names;
        names.is_empty() || names.iter().any(|allowed| allowed == name || allowed == volume_of(name))
    }
}

fn volume_of(name: &str) -> &str {
    name.split_once('@').map_or(name, |(volume, _)| volume)
}

impl Catalog for Volumes {
    fn list(&self) -> Answer<'_, Vec<String>> {
        Box::pin(async {
            let volumes = self.meta.volumes().await?.into_iter().filter(is_visible);
            let snapshots = self.meta.snapshots(None).await?;
            let snapshots = snapshots.iter().map(|snapshot| format!("{}@{}", snapshot.volume, snapshot.name));
            Ok(volumes.map(|volume| volume.name).chain(snapshots).filter(|name| self.exports(name)).collect())
        })
    }

    fn describe<'a>(&'a self, name: &'a str) -> Answer<'a, Description> {
        Box::pin(async move {
            if let Some((volume, attachment)) = name.split_once(PIN) {
                let (found, attachment) = (self.describe(volume).await?, attachment.parse::<u64>()?);
                return Ok(Description { name: format!("{}{PIN}{attachment}", found.name), resizable: false, ..found });
            }
            // The name becomes a part of URLs.
            let is_exported = names::attachable(name).is_ok() && self.exports(name);
            ensure!(is_exported, "there is no such export: `nbdinfo --list` shows their names");
            // A client may come because a host has died, and with it the meta server that answered last.
            self.meta.forget_server();
            let volume = self.meta.volume(name).await?;
            let read_only = volume.read_only || self.args.read_only;
            let resizable = self.args.allow_resize && !read_only;
            Ok(Description { name: volume.name, size: volume.size, read_only, resizable })
        })
    }

    fn open<'a>(&'a self, name: &'a str) -> Answer<'a, Opened<'a>> {
        Box::pin(async move {
            let (meta, read_only) = (&self.meta, self.args.read_only);
            // The error goes to the client, which cannot run `levee` here.
            let for_client = |error: anyhow::Error| anyhow::Error::msg(without_commands(&format!("{error:#}")));
            let (disk, follow, session): (_, Answer<'_, _>, _) = match name.split_once(PIN) {
                Some((name, pin)) => (connect_pinned(meta, name, pin, read_only).await?, Box::pin(pending()), None),
                None => {
                    let Held { disk, follower, .. } =
                        hold(meta, name, read_only, &self.args.place).await.map_err(for_client)?;
                    let (session, peers) = (Rc::new(follower.session.clone()), self.args.peers.as_ref());
                    (disk, Box::pin(async move { Err(follower.run(meta, peers).await) }), Some(session))
                }
            };
            let (closed, watched) = (disk.clone(), session.clone());
            let is_over = Box::new(move |has_clients| -> Answer<'a, bool> {
                Box::pin(self.is_over(watched.clone(), has_clients))
            });
            let release = Box::pin(async move {
                closed.close().await;
                if let Some(session) = session { session.release(meta).await } else { Ok(()) }
            });
            Ok(Opened { disk, follow, is_over, release })
        })
    }

    fn snapshots<'a>(&'a self, name: &'a str) -> Answer<'a, Vec<String>> {
        Box::pin(async move {
            ensure!(!name.contains(PIN), "an export for another host has no block status");
            let volume = volume_of(name);
            let names = self.meta.snapshots(Some(volume)).await?.into_iter().map(|snapshot| snapshot.name);
            Ok(names.filter(|snapshot| self.exports(&format!("{volume}@{snapshot}"))).collect())
        })
    }

    fn data<'a>(&'a self, name: &'a str, offset: u64) -> Answer<'a, Marks> {
        Box::pin(async move {
            self.check_sole_writer(name).await?;
            data_map::page_at(&self.meta, name, offset).await
        })
    }

    fn differences<'a>(&'a self, name: &'a str, snapshot: &'a str) -> Answer<'a, Marks> {
        Box::pin(async move {
            self.check_sole_writer(name).await?;
            let (meta, volume) = (&self.meta, volume_of(name));
            let from = meta.snapshot(&SnapshotName { volume: volume.into(), snapshot: snapshot.into() }).await?;
            let to = diff::version(meta, &names::moment(name).map_err(anyhow::Error::msg)?).await?;
            let (what, progress) = (DiffVolume { from: from.version, to }, Progress::default());
            let _turn = self.comparing.lock().await;
            let (ranges, _) = diff::compare(meta, volume, &what, self.args.place.timeout, &progress).await?;
            Ok(data_map::marks(0..u64::MAX, &ranges))
        })
    }

    fn enlarge<'a>(&'a self, name: &'a str, size: u64) -> Answer<'a, bool> {
        Box::pin(async move {
            match self.meta.resize(name, &ResizeVolume { size, allow_shrink: false }).await {
                Ok(_) => Ok(true),
                Err(error) if TOO_LARGE.into_iter().any(|kind| error.is(kind)) => Ok(false),
                Err(error) => Err(error.into()),
            }
        })
    }
}
