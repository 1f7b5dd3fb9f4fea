//! `levee libvirt-hook`: makes volumes follow their guest from host to host.
//!
//! It keeps no state: the guest's XML names the volumes by their sockets, and the cluster knows where they are. libvirt
//! also calls it after a start that has failed, so it never ends an attachment of another node.

use crate::libvirt_xml;
use crate::limits::MAX_DOMAIN_XML;
use anyhow::{Context, Result, bail, ensure};
use levee_api_client::MetaClient;
use levee_api_client::limits::DETACH_RETRY;
use levee_host::limits::DETACH_PATIENCE;
use levee_host::nodes::{self, Place};
use levee_host::ownership::Ownership;
use levee_host::progress::Progress;
use levee_host::served::{Unserved, wait_served};
use levee_host::service::ClusterConfig;
use levee_host::{attachment, migration, names};
use levee_proto::api::{AttachVolume, MigrationSide, VolumeInfo};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

pub struct Options {
    pub guest: String,
    pub operation: String,
    /// The storage daemon's directory for sockets.
    pub sockets: PathBuf,
    pub place: Place,
}

/// Reads the guest's XML from standard input, and returns the XML that libvirt is to use instead, if any.
pub async fn run(args: &Options, config: &dyn ClusterConfig) -> Result<Option<String>> {
    let mut xml = String::new();
    std::io::stdin().take(MAX_DOMAIN_XML as u64).read_to_string(&mut xml).context("cannot read the guest's XML")?;
    ensure!(xml.len() < MAX_DOMAIN_XML, "the XML of '{}' is too long: shorten it with `virsh edit`", args.guest);
    let is_ours = |socket: &&str| Path::new(socket).parent() == Some(args.sockets.as_path());
    let sockets: Vec<_> = libvirt_xml::sockets(&xml).filter(is_ours).collect();
    let mut changed = None;
    match args.operation.as_str() {
        // Other guests must not depend on the cluster.
        _ if sockets.is_empty() => {}
        "migrate" | "restore" => changed = Some(Host::find(args, config).await?.receive(&xml, &sockets, args).await?),
        "prepare" => Host::find(args, config).await?.prepare(&sockets).await?,
        "start" => sockets.iter().try_for_each(|socket| check_access(&xml, socket))?,
        "release" => Host::find(args, config).await?.release_all(&sockets).await?,
        _ => {}
    }
    Ok(changed)
}

/// QEMU would wait for ever for a socket that it may not open.
fn check_access(xml: &str, socket: &str) -> Result<()> {
    let Some((user, group)) = libvirt_xml::identity(xml) else { return Ok(()) };
    let probe = ["--reuid", user, "--regid", group, "--init-groups", "test", "-w", socket];
    // A failure of setpriv itself comes with a message, and says nothing about the socket.
    let is_denied =
        Command::new("setpriv").args(probe).output().is_ok_and(|done| !done.status.success() && done.stderr.is_empty());
    ensure!(!is_denied, "QEMU's user {user} may not open {socket}: add it to the socket's group, or set socket-owner");
    Ok(())
}

struct Host {
    meta: MetaClient,
    node: String,
    timeout: Duration,
}

impl Host {
    async fn find(args: &Options, config: &dyn ClusterConfig) -> Result<Host> {
        let meta = config.connect()?;
        // These also run at boot, for guests that start or resume by themselves.
        if matches!(args.operation.as_str(), "prepare" | "restore") {
            args.place.wait_until_up(&meta, None).await?;
        }
        let node =
            nodes::local_node(&meta, nodes::name_of(&meta, args.place.node.as_deref()).await?.as_deref()).await?;
        Ok(Host { meta, node, timeout: args.place.timeout })
    }

    /// The XML of a guest that is migrated or restored, with this node's sockets.
    async fn receive(&self, xml: &str, sockets: &[&str], args: &Options) -> Result<String> {
        let (mut xml, mut migrating) = (xml.to_string(), Vec::new());
        for socket in sockets {
            let here = async {
                let volume = self.volume_at(socket).await?;
                match args.operation.as_str() {
                    // It would count as the migrated guest, and take the volume from the one that runs.
                    "restore" if volume.migration.is_some() => {
                        bail!("volume '{0}' is being migrated: run `levee volume migrate {0} --cancel`", volume.name)
                    }
                    "restore" => self.serve(&volume).await,
                    // An offline migration moves only the definition.
                    _ if attachment::lasting_user(&volume).is_none() => Ok(socket.to_string()),
                    _ => {
                        migrating.push(volume.name.clone());
                        migration::prepare(&self.meta, &volume.name, &self.node, self.timeout).await
                    }
                }
            };
            let here = here.await;
            // libvirt calls no hook after this one has failed. The first error is the one to tell.
            for name in migrating.iter().filter(|_| here.is_err()) {
                let _ = migration::cancel_to(&self.meta, name, &self.node).await;
            }
            xml = libvirt_xml::with_socket(&xml, socket, &here?);
        }
        Ok(xml)
    }

    async fn prepare(&self, sockets: &[&str]) -> Result<()> {
        for socket in sockets {
            let served = self.serve(&self.volume_at(socket).await?).await?;
            ensure!(served == *socket, "the guest expects {socket}, but the socket is {served}: use `virsh edit`");
        }
        Ok(())
    }

    /// The volume's socket on this node.
    async fn serve(&self, volume: &VolumeInfo) -> Result<String> {
        if volume.migration.as_ref().is_some_and(|pending| pending.target == self.node) {
            return migration::wait_listening(&self.meta, &volume.name, &self.node, self.timeout).await;
        }
        let volume = self.meta.attach(&volume.name, &AttachVolume::to(Some(&self.node))).await?;
        Ok(wait_served(&self.meta, &volume, self.timeout, &Progress::default(), Unserved::IsDetached).await?.socket)
    }

    async fn release_all(&self, sockets: &[&str]) -> Result<()> {
        let mut outcome = Ok(());
        for socket in sockets {
            outcome = outcome.and(self.release(socket).await);
        }
        outcome
    }

    /// QEMU has ended on this host. If a migration is pending, the guest can only live on at its other end.
    async fn release(&self, socket: &str) -> Result<()> {
        let volume = self.until_disconnected(socket).await?;
        let is_here = attachment::lasting_user(&volume).is_some_and(|user| user.node_name == self.node);
        let end = async |keep, id| self.meta.end_migration(&volume.name, keep, Some(id)).await.map(drop);
        match &volume.migration {
            Some(pending) if pending.target == self.node => end(MigrationSide::Source, pending.id).await?,
            Some(pending) if pending.source == self.node => end(MigrationSide::Target, pending.id).await?,
            None if is_here => Ownership::of(&volume).release(&self.meta, &volume.name).await?,
            _ => {}
        }
        Ok(())
    }

    /// The volume, once no guest of this host uses it. One that stays is another guest, which must keep its disk.
    async fn until_disconnected(&self, socket: &str) -> Result<VolumeInfo> {
        let begun = Instant::now();
        loop {
            let volume = self.volume_at(socket).await?;
            let is_here = attachment::user(&volume).is_some_and(|user| user.node_name == self.node);
            if !is_here || !attachment::is_connected(&volume) {
                return Ok(volume);
            }
            ensure!(begun.elapsed() < DETACH_PATIENCE, "volume '{}' stays here: another guest uses it", volume.name);
            tokio::time::sleep(DETACH_RETRY).await;
        }
    }

    /// A socket is named after its volume, or `@NUMBER` if that is too long. A migration within one machine adds `+`.
    async fn volume_at(&self, socket: &str) -> Result<VolumeInfo> {
        let stem = Path::new(socket).file_stem().unwrap_or_default().to_string_lossy();
        let name = stem.trim_end_matches('+');
        if names::attachable(name).is_ok() {
            return Ok(self.meta.volume(name).await?);
        }
        let name = name.replace('+', "@");
        let found = self.meta.volumes().await?.into_iter().find(|volume| format!("@{}", volume.id.0) == name);
        found.with_context(|| format!("no volume has the socket {socket}: remove that disk with `virsh edit`"))
    }
}
