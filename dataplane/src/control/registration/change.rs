//! Disks that come and go while the daemon runs.
//!
//! A disk is added in this order: it is locked and read, every core recovers its shards of it, the cluster gives it an
//! id, the cores answer for it, and it is remembered. Whatever fails on the way is undone. It is removed in the
//! opposite order, and only when nothing is lost with it: it holds no replicas, and gets none any more, or it is
//! broken. One change is made at a time.

use super::Registration;
use crate::args::{DiskArg, FormatArgs};
use crate::control::node::Joined;
use crate::core::Command;
use crate::disks::{self, Disk, DiskState as Standing};
use crate::error::Error;
use levee_proto::DiskId;
use levee_proto::api::*;
use std::path::{Path, PathBuf};
use tracing::{info, warn};
use uuid::Uuid;

/// Most disks of one daemon that the cluster takes.
const MAX_DISKS: usize = 64;
/// Bytes of a path that the cluster takes.
const MAX_PATH: usize = 1024;

type Outcome<T> = Result<T, Problem>;

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(ProblemKind::Invalid, detail)
}

fn conflict(detail: impl Into<String>) -> Problem {
    Problem::new(ProblemKind::Conflict, detail)
}

impl Registration {
    /// Takes one more disk.
    pub async fn add_disk(&self, ask: AddDisk) -> Outcome<AddedDisk> {
        let _one = self.changing.lock().await;
        let joined = self.joined_or_unavailable()?;
        self.check_request(&ask)?;
        let same = self.position_of_file(&ask.path).await;
        let old = same.or_else(|| self.disks.borrow().position_at(Path::new(&ask.path)));
        match self.check_removed(old, &ask.path, &joined).await? {
            Some(old) if same.is_some() => self.reformat(old, &ask, &joined).await,
            _ if self.disks.borrow().len() >= MAX_DISKS => {
                let detail = format!("the daemon has reached its limit of {MAX_DISKS} disks");
                Err(Problem::new(ProblemKind::NoSpace, detail))
            }
            old => self.adopt(self.take_disk(&ask).await?, old, &joined).await,
        }
    }

    /// The position of the open disk that `path` leads to, under any name.
    async fn position_of_file(&self, path: &str) -> Option<usize> {
        let path = PathBuf::from(path);
        let file = levee_reactor::isolated(|| std::fs::metadata(path));
        let file = tokio::task::spawn_blocking(move || file.recv()).await.ok()?.ok()?.ok()?;
        self.disks.borrow().position_of_lock(&disks::lock::name_of(&file))
    }

    /// Erases a removed disk, and adds it as a new one. It may have the last copy of a block, so it is served again if
    /// formatting is refused.
    async fn reformat(&self, position: usize, ask: &AddDisk, joined: &Joined) -> Outcome<AddedDisk> {
        let id = joined.disks[&position].id;
        if !(ask.format && ask.force) {
            return Err(conflict(format!(
                "disk {} was removed, and its copies are not replaced yet: `levee disk undrain {id}` uses them again, \
                 and --format --force erases them",
                ask.path
            )));
        }
        let old = self.let_go(position).await.map(|disk| (disk.uuid(), disk.path, disk.class, disk.added));
        let (uuid, path, class, added) = old.expect("disks change only under the caller's lock");
        let refusal = match self.take_disk(ask).await {
            Ok(disk) => return self.adopt(disk, None, joined).await,
            Err(problem) => problem,
        };
        // The cluster has seen no change, so this needs no meta server.
        let is_open = match self.take_disk(&AddDisk { format: false, ..ask.clone() }).await {
            Ok(disk) if disk.uuid() == uuid => self.open(position, Disk { path, class, added, ..disk }).await.is_ok(),
            _ => false,
        };
        if is_open {
            self.node.set_joined(joined.clone());
            self.node.cores.ask_all(|done| Command::ServeDisk { position, disk: id, done }).await;
        } else {
            self.let_go(position).await;
            self.report_absence(&ask.path).await;
        }
        Err(refusal)
    }

    /// Serves and registers a locked disk. Only then is the one at the position `replaced` released.
    async fn adopt(&self, disk: Disk, replaced: Option<usize>, joined: &Joined) -> Outcome<AddedDisk> {
        let path = disk.path.display().to_string();
        if disk.cluster().is_some_and(|cluster| cluster != joined.cluster) {
            return Err(conflict(format!("disk {path} belongs to another cluster: format it again to use it here")));
        }
        let uuid = disk.uuid();
        let missing = self.make_way(uuid, &path).await?;
        let position = self.disks.borrow_mut().next_position();
        match self.bring_in(position, disk).await {
            Ok((disk, capacity)) => {
                info!("disk {path} ({disk}) was added");
                if let Some(old) = replaced {
                    self.let_go(old).await;
                    self.report_absence(&path).await;
                }
                Ok(AddedDisk { disk, uuid, capacity })
            }
            Err(problem) => {
                warn!("disk {path} was not added: {problem}");
                self.let_go(position).await;
                if let Some(missing) = missing {
                    self.disks.borrow_mut().insert(position, missing);
                }
                // The cluster may have heard of the disk.
                self.report_absence(&path).await;
                Err(problem)
            }
        }
    }

    async fn report_absence(&self, path: &str) {
        if let Err(e) = self.register_change().await {
            warn!("the cluster does not know yet that disk {path} is gone: {e}");
        }
    }

    /// A disk that was missing may come back, wherever it is now. One that is here already is not added again: it was
    /// copied.
    async fn make_way(&self, uuid: Uuid, path: &str) -> Outcome<Option<Disk>> {
        let Some(position) = self.disks.borrow().position_of(uuid) else { return Ok(None) };
        let here = self.disks.borrow().get(position).filter(|disk| !is_missing(disk)).map(|disk| disk.path.clone());
        match here {
            Some(other) => {
                let other = other.display();
                Err(conflict(format!("disk {path} is a copy of {other}, which is in use: format it again to use it")))
            }
            None => Ok(self.let_go(position).await),
        }
    }

    fn joined_or_unavailable(&self) -> Outcome<Joined> {
        let waiting =
            || Problem::new(ProblemKind::Unavailable, "the daemon has not joined its cluster yet: try again soon");
        self.node.joined().ok_or_else(waiting)
    }

    fn check_request(&self, ask: &AddDisk) -> Outcome<()> {
        let path = Path::new(&ask.path);
        if !path.is_absolute() {
            return Err(invalid(format!("'{}' is not an absolute path", shown_name(&ask.path))));
        }
        // Else it is formatted, and the cluster refuses the daemon that has it.
        if ask.path.len() > MAX_PATH || ask.path.chars().any(char::is_control) {
            return Err(invalid(format!("a disk's path must be at most {MAX_PATH} bytes of plain text")));
        }
        if ask.size.is_some() && !ask.format {
            return Err(invalid("a size applies only when the disk is formatted: add --format, or leave the size out"));
        }
        if ask.format && !self.node.args.may_format(path) {
            let detail = format!(
                "{} is not in the node's allow-format: run `levee-stored format` there, and add it without --format",
                ask.path
            );
            return Err(Problem::new(ProblemKind::Forbidden, detail));
        }
        Ok(())
    }

    /// Fails unless the `old` disk was removed by force. Returns its position if its copies are not replaced yet, and
    /// otherwise releases it.
    async fn check_removed(&self, old: Option<usize>, path: &str, joined: &Joined) -> Outcome<Option<usize>> {
        let Some(position) = old else { return Ok(None) };
        let record = match joined.disks.get(&position) {
            Some(disk) => self.node.meta.disk(disk.id).await?,
            None => None,
        };
        match record.filter(|disk| self.disks.borrow().position_of(disk.uuid) == Some(position)) {
            Some(disk) if disk.removed && disk.state == DiskState::Dead => return Ok(Some(position)),
            Some(_) => {}
            // A restored state can lack a disk, too. Registering releases it only if it was removed.
            None => self.register_change().await?,
        }
        match self.disks.borrow().get(position) {
            Some(_) => Err(conflict(format!(
                "disk {path} is one of this daemon's already: remove it first to put another in its place"
            ))),
            None => Ok(None),
        }
    }

    /// Formats the disk if asked to, locks it and reads what it is.
    async fn take_disk(&self, ask: &AddDisk) -> Outcome<Disk> {
        let (path, cores) = (PathBuf::from(&ask.path), self.node.args.data.len() as u16);
        let format = ask.format.then(|| FormatArgs {
            path: path.clone(),
            size: ask.size,
            cores: Some(cores),
            no_discard: self.node.args.no_discard,
            power_safe_cache: false,
            force: ask.force,
        });
        let class = ask.class;
        let take = move || -> anyhow::Result<Disk> {
            levee_reactor::isolated(move || format.as_ref().map(disks::make_disk).transpose()).recv()??;
            Disk::take(&DiskArg { path, class })
        };
        let taken = tokio::task::spawn_blocking(take).await;
        let failed = |e: String| conflict(format!("disk {} cannot be added: {e}", ask.path));
        taken.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(format!("{e:#}")))
    }

    /// Has every core recover its shards of a locked disk. Returns the capacity.
    async fn open(&self, position: usize, disk: Disk) -> Outcome<u64> {
        let (path, superblock) = (disk.path.clone(), disk.superblock().expect("a locked disk was read").clone());
        self.disks.borrow_mut().insert(position, disk);
        let capacity = self.node.cores.add_disk(position, &path, &superblock, None).await;
        Ok(capacity.map_err(|e| Error::because(e.kind, format!("disk {} cannot be used", path.display()))(e))?)
    }

    /// Has the disk served and known; its id and capacity.
    async fn bring_in(&self, position: usize, disk: Disk) -> Outcome<(DiskId, u64)> {
        let path = disk.path.clone();
        let capacity = self.open(position, disk).await?;
        self.register_change().await?;
        let id = self.node.joined().and_then(|joined| joined.ids().get(&position).copied());
        let id = id.ok_or_else(|| {
            conflict(format!("disk {} was removed from the cluster: format it again to use it", path.display()))
        })?;
        self.node.cores.ask_all(|done| Command::ServeDisk { position, disk: id, done }).await;
        Ok((id, capacity))
    }

    /// Lets go of a disk that holds nothing, or is broken.
    pub async fn remove_disk(&self, id: DiskId) -> Outcome<RemovedDisk> {
        let _one = self.changing.lock().await;
        let joined = self.joined_or_unavailable()?;
        let position = joined.disks.iter().find(|(_, d)| d.id == id).map(|(position, _)| *position);
        let position = position.ok_or_else(|| {
            Problem::new(ProblemKind::NotFound, format!("disk {id} is not one of node '{}'", self.node.args.name))
        })?;
        if !self.is_broken(position).await {
            self.check_empty(id).await?;
        }
        let Some(disk) = self.retire(position).await else {
            return Err(Problem::new(ProblemKind::Internal, format!("disk {id} has no place")));
        };
        let path = disk.path.display().to_string();
        info!("disk {path} ({id}) was removed");
        self.report_absence(&path).await;
        let note = self.named_in_vain(&disk.path).map(|path| {
            let path = path.display();
            format!(
                "The daemon was started with `disk` {path}: take that out of /etc/levee/levee-stored.toml, or off its \
                 command line"
            )
        });
        Ok(RemovedDisk { disk: id, path, note })
    }

    /// The path that the command line names for a disk that has been removed: where it was, or, if names have shifted,
    /// one at which there is none.
    fn named_in_vain(&self, was: &Path) -> Option<&Path> {
        let disks = self.disks.borrow();
        let named = self.node.args.disk.iter().map(|named| named.path.as_path());
        let empty: Vec<&Path> = named.filter(|path| disks.position_at(path).is_none()).collect();
        empty.iter().find(|path| **path == was).or(empty.first()).copied()
    }

    async fn is_broken(&self, position: usize) -> bool {
        let cores = self.node.cores.report().await;
        self.disks.borrow().get(position).is_some_and(is_missing)
            || cores.iter().filter_map(|c| c.disks.get(&position)).any(|share| share.failed.is_some())
    }

    /// Sees to it that the disk holds no replicas and that none are placed on it any more.
    async fn check_empty(&self, id: DiskId) -> Outcome<()> {
        let known = self.node.meta.disk(id).await?;
        let Some(disk) = known else { return Ok(()) };
        refuse_full(&disk)?;
        if disk.state != DiskState::InService {
            return Ok(());
        }
        let reason = Some("it is being removed".to_string());
        self.node.meta.set_disk_state(id, &SetDiskState { state: DiskState::Draining, reason }).await?;
        match self.node.meta.disk(id).await? {
            Some(disk) => refuse_full(&disk),
            None => Ok(()),
        }
    }
}

fn is_missing(disk: &Disk) -> bool {
    matches!(disk.state, Standing::Missing { .. })
}

fn refuse_full(disk: &DiskInfo) -> Outcome<()> {
    match disk.replicas {
        0 => Ok(()),
        n => Err(conflict(format!(
            "disk {} ({}) holds {n} replicas: drain it, and remove it when it is empty",
            disk.id, disk.path
        ))),
    }
}
