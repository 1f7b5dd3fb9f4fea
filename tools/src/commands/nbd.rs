//! `levee nbd`: exports volumes and snapshots. Clients can reach no more than the token of this command can.

use super::hold::{Held, hold, notify_ready, release};
use super::{diff, gateway};
use crate::cli::Nbd;
use crate::client::MetaClient;
use crate::output::Output;
use crate::signals::Signals;
use crate::values;
use anyhow::{Context, Result, bail, ensure};
use indicatif::ProgressBar;
use levee_export::nbd::{self, Answer, Catalog, Description, Listener, Opened};
use levee_proto::api::{DiffVolume, SnapshotName};
use std::ops::Range;
use std::rc::Rc;

pub async fn serve(meta: MetaClient, args: &Nbd, out: &Output) -> Result<()> {
    let mut signals = Signals::install()?;
    // A wrong token or name is told now, and not to the first client.
    meta.nodes().await?;
    let mut args = args.clone();
    for name in &mut args.names {
        *name = meta.volume(name).await?.name;
    }
    let (address, listener) = match (&args.socket, args.listen.zip(args.tls_certificates.as_ref())) {
        (Some(path), _) => (path.display().to_string(), Listener::unix(path).await),
        (None, Some((address, certificates))) => (address.to_string(), Listener::tcp(address, certificates).await),
        (None, None) => bail!("give --socket, or --listen with --tls-certificates"),
    };
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    out.result(&serde_json::json!({ "address": address }), || format!("Serving NBD on {address}."))?;
    notify_ready()?;
    let max_clients = args.max_connections.into();
    let volumes = Volumes { meta, args, comparing: tokio::sync::Mutex::new(()) };
    nbd::serve(listener, Rc::new(volumes), max_clients, signals.next()).await;
    Ok(())
}

struct Volumes {
    meta: MetaClient,
    args: Nbd,
    /// A comparison of snapshots may attach and detach their volume, which would disturb another one.
    comparing: tokio::sync::Mutex<()>,
}

impl Volumes {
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
            let volumes = self.meta.volumes().await?.into_iter().filter(|volume| !volume.image && !volume.read_only);
            let snapshots = self.meta.snapshots(None).await?;
            let snapshots = snapshots.iter().map(|snapshot| format!("{}@{}", snapshot.volume, snapshot.name));
            Ok(volumes.map(|volume| volume.name).chain(snapshots).filter(|name| self.exports(name)).collect())
        })
    }

    fn describe<'a>(&'a self, name: &'a str) -> Answer<'a, Description> {
        Box::pin(async move {
            // The name becomes a part of URLs.
            let is_exported = values::attachable(name).is_ok() && self.exports(name);
            ensure!(is_exported, "there is no such export: `nbdinfo --list` shows their names");
            let volume = self.meta.volume(name).await?;
            Ok(Description { name: volume.name, size: volume.size, read_only: volume.read_only || self.args.read_only })
        })
    }

    fn open<'a>(&'a self, name: &'a str) -> Answer<'a, Opened<'a>> {
        Box::pin(async move {
            let Held { disk, attachment } = hold(&self.meta, name, self.args.read_only, &self.args.place).await?;
            let closed = disk.clone();
            let release = Box::pin(async move {
                closed.close().await;
                release(&self.meta, name, attachment).await
            });
            Ok(Opened { disk, release })
        })
    }

    fn snapshots<'a>(&'a self, name: &'a str) -> Answer<'a, Vec<String>> {
        Box::pin(async move {
            let volume = volume_of(name);
            let names = self.meta.snapshots(Some(volume)).await?.into_iter().map(|snapshot| snapshot.name);
            Ok(names.filter(|snapshot| self.exports(&format!("{volume}@{snapshot}"))).collect())
        })
    }

    fn differences<'a>(&'a self, name: &'a str, snapshot: Option<&'a str>) -> Answer<'a, Vec<Range<u64>>> {
        Box::pin(async move {
            let (meta, volume) = (&self.meta, volume_of(name));
            let ranges = match snapshot {
                None => diff::ranges(&gateway::find(meta, name).await?, name, &diff::EVERYTHING).await?,
                Some(snapshot) => {
                    let from =
                        meta.snapshot(&SnapshotName { volume: volume.into(), snapshot: snapshot.into() }).await?;
                    let to = diff::version(meta, &values::moment(name).map_err(anyhow::Error::msg)?).await?;
                    let (what, bar) = (DiffVolume { from: from.version, to }, ProgressBar::hidden());
                    let compare = async |gateway| diff::ranges(&gateway, volume, &what).await;
                    let _turn = self.comparing.lock().await;
                    gateway::at_gateway(meta, volume, self.args.place.timeout, &bar, compare).await?.0
                }
            };
            Ok(ranges.into_iter().map(|range| range.offset..range.offset.saturating_add(range.length)).collect())
        })
    }
}
