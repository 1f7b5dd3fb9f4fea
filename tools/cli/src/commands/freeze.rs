//! `levee snapshot create --freeze`: freezes the file systems of guests, or of volumes that are mounted on this host.

use crate::cli::{Freeze, Global};
use crate::cluster;
use anyhow::{Context, Result, bail, ensure};
use levee_api_client::MetaClient;
use levee_host::signals::Signals;
use levee_host::{attachment, nodes};
use levee_mount::{Frozen, Guest, Volume, keep_frozen, table};
use levee_proto::api::{SnapshotName, VolumeInfo};
use levee_proto::qemu::{AgentChannel, CommandLine};
use levee_services::map;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

fn named_guests(how: &Freeze) -> BTreeSet<Guest> {
    let sockets = how.agent.iter().cloned().map(Guest::Socket);
    sockets.chain(how.domain.iter().cloned().map(Guest::Domain)).collect()
}

/// The process behind one frozen guest. It needs no cluster, and no token.
pub fn keep(how: &Freeze, longest: Duration) -> Result<()> {
    // Nothing but SIGKILL ends this process before the thaw.
    let _signals = Signals::install()?;
    keep_frozen(named_guests(how).first().context("--keeper needs a guest")?, longest);
    std::process::exit(0)
}

/// Freezes all or none. Each thaws by itself after `longest`.
pub async fn all(
    meta: &MetaClient,
    names: &[SnapshotName],
    how: &Freeze,
    global: &Global,
    longest: Duration,
) -> Result<Vec<Frozen>> {
    if !how.freeze {
        return Ok(Vec::new());
    }
    let guests = named_guests(how);
    let (mut targets, mut mounted): (BTreeSet<_>, _) = (guests.iter().cloned().map(Target::Guest).collect(), vec![]);
    for name in names {
        let volume = meta.volume(&name.volume).await?;
        if guests.is_empty() {
            match guest_of(meta, &volume).await? {
                Some(guest) => _ = targets.insert(Target::Guest(guest)),
                None => mounted.push(name.clone()),
            }
        }
    }
    if !mounted.is_empty() {
        targets.extend(mount_points(meta, &mounted, global).await?.into_iter().map(Target::Mount));
    }
    each(targets, |target| match target {
        Target::Guest(guest) => Frozen::by(keeper(&guest, &names[0], longest)?, guest.to_string(), longest),
        Target::Mount(mount_point) => Frozen::new(&mount_point, longest),
    })
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Guest(Guest),
    Mount(PathBuf),
}

/// The guest of this host that uses the volume, if there is one.
async fn guest_of(meta: &MetaClient, volume: &VolumeInfo) -> Result<Option<Guest>> {
    let user = attachment::user(volume).and_then(|user| Some((user, &user.report.as_ref()?.front_end)));
    let Some((user, front_end)) = user.filter(|(_, front_end)| front_end.connected) else { return Ok(None) };
    let (name, who) = (&volume.name, front_end.user());
    let is_here = nodes::is_here(&nodes::node(meta, user.node).await?);
    ensure!(is_here, "volume '{name}' is used by {who} on {}: freeze it there", user.node_name);
    let Some(process) = front_end.process.map(|pid| PathBuf::from(format!("/proc/{pid}"))) else { return Ok(None) };
    let command = CommandLine::parse(&std::fs::read(process.join("cmdline")).unwrap_or_default());
    // The daemon may see other process ids than this command.
    match (command.agent().filter(|_| command.guest_name() == front_end.guest), &front_end.guest) {
        (Some(AgentChannel::Managed), Some(domain)) => Ok(Some(Guest::Domain(domain.clone()))),
        (Some(AgentChannel::Socket(path)), _) => {
            let path = if path.is_absolute() { path } else { process.join("cwd").join(path) };
            // Any user of a volume can name any socket, and this command may run as root.
            let owner = |path: &Path| path.metadata().map(|found| found.uid()).ok();
            let is_its_own = owner(&path).is_some() && owner(&path) == owner(&process);
            ensure!(is_its_own, "the agent of {who} is not found at {}: name it with --agent", path.display());
            Ok(Some(Guest::Socket(path)))
        }
        _ if front_end.can_migrate => {
            bail!("{who} uses volume '{name}', but has no guest agent: add one, or name it with --agent or --domain")
        }
        _ => Ok(None),
    }
}

fn each<T>(targets: impl IntoIterator<Item = T>, freeze: impl Fn(T) -> Result<Frozen>) -> Result<Vec<Frozen>> {
    let mut all = Vec::new();
    for target in targets {
        match freeze(target) {
            Ok(frozen) => all.push(frozen),
            Err(error) => return Err(Frozen::thaw_after(all, error)),
        }
    }
    Ok(all)
}

/// This command again, for one guest and with `--keeper`.
fn keeper(guest: &Guest, name: &SnapshotName, longest: Duration) -> Result<Command> {
    let (option, value) = match guest {
        Guest::Socket(path) => ("--agent=", path.as_os_str()),
        Guest::Domain(name) => ("--domain=", OsStr::new(name)),
    };
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["snapshot", "create", &name.to_string(), "--freeze", "--keeper"]);
    command.arg([OsStr::new(option), value].join(OsStr::new("")));
    command.arg(format!("--timeout={}s", longest.as_secs().max(1)));
    Ok(command)
}

/// One for each file system of the volumes, which must all be mounted.
async fn mount_points(meta: &MetaClient, names: &[SnapshotName], global: &Global) -> Result<Vec<PathBuf>> {
    ensure!(nix::unistd::geteuid().is_root(), "only root can freeze this host's file systems: use sudo");
    let (levee, mut by_device) = (cluster::program(global, None)?, BTreeMap::new());
    for SnapshotName { volume, .. } in names {
        let name = meta.full_name(volume).await?;
        let mut mounts = if map::is_served(&name, global)? { Volume::lock(&levee, &name)?.mounts()? } else { vec![] };
        // A path leads only to its topmost mount.
        mounts.retain(|mount| {
            let is_top = table::at(&mount.target).is_ok_and(|top| top.is_some_and(|top| top.device == mount.device));
            is_top && mount.target.is_dir()
        });
        ensure!(
            !mounts.is_empty(),
            "volume '{volume}' is not mounted on this host, and no guest here uses it: run this where it is, name its \
             guest with --agent or --domain, or leave out --freeze"
        );
        by_device.extend(mounts.into_iter().rev().map(|mount| (mount.device, mount.target)));
    }
    Ok(by_device.into_values().collect())
}
