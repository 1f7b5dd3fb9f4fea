//! Which disks there are when the daemon starts: what is found at the paths that it looks at, known by the uuid in its
//! superblock.
//!
//! A path says where to look, and nothing more: names of devices shift when one is away. So a disk may be found at
//! another's path; a path at which nothing usable is stands for a disk that was here before and was not found anywhere.
//! Only if there is none, the configuration is wrong. A disk that hangs counts as missing, too.

use super::lock::LOCK_PATIENCE;
use super::owned::{OwnedDisk, Unusable, until_responsive};
use super::timeout;
use super::{Disk, DiskState, KnownDisk, KnownDisks, class_of, partition};
use crate::args::DiskArg;
use anyhow::{Context, Result, anyhow, bail};
use levee_proto::api::DiskClass;
use std::collections::BTreeSet;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::Duration;
use tracing::{error, warn};
use uuid::Uuid;

/// For all disks together. It is longer than the wait for a lock, and than a hard disk takes to spin up.
const OPEN_TIMEOUT: Duration = Duration::from_secs(25);
/// How long the next path waits for this one to respond.
const LOCATE_TIMEOUT: Duration = Duration::from_secs(1);

/// Somewhere to look, and what was there.
struct Look {
    arg: DiskArg,
    /// The configuration names it; otherwise a disk was there that was added while the daemon ran.
    named: bool,
    found: Result<Found>,
}

struct Found {
    owned: OwnedDisk,
    /// As the kernel reports it.
    class: DiskClass,
}

impl Found {
    /// Does everything that may wait for the disk.
    fn at(path: &Path) -> Result<Found, Unusable> {
        let owned = OwnedDisk::open(path, LOCK_PATIENCE)?;
        owned.warn_of_unused_space(path);
        Ok(Found { owned, class: class_of(path) })
    }

    fn uuid(&self) -> Uuid {
        self.owned.uuid()
    }
}

/// Opens all disks of the command line, and those that were added while the daemon ran.
pub fn open_all(named: &[DiskArg], dir: &Path) -> Result<(Vec<Disk>, KnownDisks)> {
    let known = KnownDisks::load(dir).context("cannot tell which disks were here before")?;
    let mut looks = look(named, &known)?;
    give_up_copies(&mut looks);
    let found: BTreeSet<Uuid> = looks.iter().filter_map(|l| Some(l.found.as_ref().ok()?.uuid())).collect();
    let mut missing: Vec<&KnownDisk> = known.all().filter(|k| !found.contains(&k.uuid)).collect();
    // First those that were at the very path, whatever the order.
    let there: Vec<Option<&KnownDisk>> = looks.iter().map(|l| l.take_missing(&mut missing, true)).collect();
    let mut disks = vec![];
    for (look, there) in looks.into_iter().zip(there) {
        let stands_for = there.or_else(|| look.take_missing(&mut missing, false));
        disks.extend(look.settle(stands_for, &known)?);
    }
    for gone in missing {
        warn!(
            "disk {} ({}), last seen at {}, was not found at any known path",
            gone.disk,
            gone.uuid,
            gone.path.display()
        );
    }
    Ok((disks, known))
}

fn look(named: &[DiskArg], known: &KnownDisks) -> Result<Vec<Look>> {
    let is_new = |k: &&KnownDisk| !named.iter().any(|n| n.path == k.path);
    let added = known.added().filter(is_new).map(|k| DiskArg { path: k.path.clone(), class: Some(k.class) });
    let places = named.iter().cloned().map(|arg| (arg, true)).chain(added.map(|arg| (arg, false)));
    let (mut remaining, mut opening) = (OPEN_TIMEOUT, vec![]);
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    for (arg, named) in places {
        let (path, seen, (sender, steps)) = (arg.path.clone(), seen.clone(), mpsc::channel());
        let open = move || {
            until_responsive(&path);
            let is_new = |target| seen.lock().unwrap_or_else(PoisonError::into_inner).insert(target);
            let is_new = target_of(&path).is_none_or(is_new);
            if sender.send(Step::Located { is_new }).is_ok() && is_new {
                drop(sender.send(Step::Opened(Found::at(&path).map(Box::new))));
            }
        };
        std::thread::Builder::new().name("disk".into()).spawn(open).context("cannot start a thread")?;
        // Of two paths to one disk, the first counts.
        let located = steps.recv_timeout(LOCATE_TIMEOUT);
        if located.is_err() {
            remaining = remaining.saturating_sub(LOCATE_TIMEOUT);
        }
        match located {
            Ok(Step::Located { is_new: false }) => warn_of_second_path(&arg.path),
            _ => opening.push((arg, named, steps)),
        }
    }
    let finish = |(arg, named, steps): (DiskArg, bool, mpsc::Receiver<Step>)| {
        let found = wait_for(&arg.path, &steps, &mut remaining, known).transpose()?;
        Some(found.map(|found| Look { arg, named, found }))
    };
    opening.into_iter().filter_map(finish).collect()
}

/// What the thread of one path reports.
enum Step {
    Located { is_new: bool },
    Opened(Result<Box<Found>, Unusable>),
}

fn warn_of_second_path(path: &Path) {
    warn!("{} leads to a disk that another path has led to: it is used once", path.display());
}

/// The outer error keeps the daemon from starting. `None`: the path is to be ignored.
fn wait_for(
    path: &Path,
    steps: &mpsc::Receiver<Step>,
    remaining: &mut Duration,
    known: &KnownDisks,
) -> Result<Option<Result<Found>>> {
    let (show, was_here) = (path.display(), known.all().any(|disk| disk.path == path));
    let found = loop {
        match timeout::receive(steps, remaining) {
            Some(Step::Located { is_new: true }) => {}
            Some(Step::Located { is_new: false }) => {
                warn_of_second_path(path);
                return Ok(None);
            }
            Some(Step::Opened(Ok(found))) => break Ok(*found),
            Some(Step::Opened(Err(Unusable { may_hang: true, .. }))) if was_here => {
                break Err(anyhow!("{show} is still locked, probably by writes of the previous daemon that hang"));
            }
            Some(Step::Opened(Err(Unusable { is_intact: true, why, .. }))) => bail!(why),
            Some(Step::Opened(Err(unusable))) => break Err(unusable.why),
            None => break Err(anyhow!("{show} has not responded for {} seconds", OPEN_TIMEOUT.as_secs())),
        }
    };
    Ok(Some(found))
}

/// What a path leads to.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Device { number: u64, start: u64 },
    File { device: u64, inode: u64 },
}

fn target_of(path: &Path) -> Option<Target> {
    let file = std::fs::metadata(path).ok()?;
    if !file.file_type().is_block_device() {
        return Some(Target::File { device: file.dev(), inode: file.ino() });
    }
    let (number, start) = partition::location(path, file.rdev()).unwrap_or((file.rdev(), 0));
    Some(Target::Device { number, start })
}

/// Of two disks with one uuid at least one is a copy, and nobody can tell which is older: neither is used.
fn give_up_copies(looks: &mut [Look]) {
    let mut seen = BTreeSet::new();
    let uuids = looks.iter().filter_map(|look| Some(look.found.as_ref().ok()?.uuid()));
    let twice: BTreeSet<Uuid> = uuids.filter(|uuid| !seen.insert(*uuid)).collect();
    let mut told = BTreeSet::new();
    for look in looks {
        if let Ok(owned) = &look.found
            && twice.contains(&owned.uuid())
        {
            let (path, uuid) = (look.arg.path.display(), owned.uuid());
            error!("disk {path} ({uuid}) was found twice: one of them is a copy, and neither is used");
            // One path stands for the disk that is missing now.
            look.named &= told.insert(uuid);
            look.found = Err(anyhow!("it was found twice, one of them is a copy: take the wrong one away"));
        }
    }
}

impl Look {
    /// The missing disk that a path without a usable disk stands for.
    fn take_missing<'k>(&self, missing: &mut Vec<&'k KnownDisk>, at_this_path: bool) -> Option<&'k KnownDisk> {
        let fits = |k: &&KnownDisk| k.path == self.arg.path || (!at_this_path && self.named);
        let position = missing.iter().position(fits).filter(|_| self.found.is_err())?;
        Some(missing.remove(position))
    }

    /// The disk that is to be served, or told of.
    fn settle(self, stands_for: Option<&KnownDisk>, known: &KnownDisks) -> Result<Option<Disk>> {
        let Look { arg, named, found } = self;
        match (found, stands_for) {
            (Ok(owned), _) if named || known.of(owned.uuid()).is_some() => Ok(Some(Disk::found(&arg, owned, known))),
            // Nobody has named it: it is only where a disk was that was added.
            (Ok(_), _) => Ok(None),
            (Err(why), Some(gone)) => Ok(Some(Disk::missing(gone, &why))),
            // The configuration still names a disk that was removed, as one does that has failed.
            (Err(why), None) if known.was_removed_from(&arg.path) => {
                let path = arg.path.display();
                warn!(
                    "the disk at {path} was removed from the cluster: take {path} out of the configuration ({why:#})"
                );
                Ok(None)
            }
            (Err(why), None) if named => Err(why),
            (Err(_), None) => Ok(None),
        }
    }
}

impl Disk {
    /// Opens a disk that the daemon has not had before.
    pub fn take(arg: &DiskArg) -> Result<Disk> {
        until_responsive(&arg.path);
        let found = Found::at(&arg.path).map_err(|unusable| unusable.why)?;
        Ok(Disk { added: true, ..Disk::found(arg, found, &KnownDisks::default()) })
    }

    fn found(arg: &DiskArg, Found { owned, class }: Found, known: &KnownDisks) -> Disk {
        let (path, known) = (arg.path.clone(), known.of(owned.uuid()));
        let class = match known {
            // What is said of a path was said of the disk that was there.
            Some(known) if known.path != path => known.class,
            _ => arg.class.unwrap_or(class),
        };
        Disk { path, class, added: known.is_some_and(|k| k.added), state: DiskState::Owned(owned) }
    }

    fn missing(known: &KnownDisk, why: &anyhow::Error) -> Disk {
        let path = known.path.clone();
        let why = format!("disk {} ({}), last seen at {}, is missing: {why:#}", known.disk, known.uuid, path.display());
        error!("{why}; continuing without it");
        let state = DiskState::Missing { known: known.clone(), why };
        // Of a device that is away nothing can be found out.
        Disk { path, class: known.class, added: known.added, state }
    }
}
