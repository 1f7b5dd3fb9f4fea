//! The invariants of the state, checked whole. Slow: for tests, and for snapshots that come from outside.

use crate::error::{Error, ErrorKind};
use crate::limits::{
    MAX_ANCESTORS, MAX_COPIES, MAX_EVENTS, MAX_KEYS, MAX_KEYS_WEIGHT, MAX_MOVES_PER_DISK, MAX_SNAPSHOTS, MAX_TOLD,
};
use crate::machine::index::Index;
use crate::machine::records::history::{Grouped, History, Parent, Snapshot};
use crate::machine::records::keys::weight;
use crate::machine::records::nodes::Decider;
use crate::machine::records::recovery::Recovery;
use crate::machine::records::volumes::{Chunk, Volume, hidden_name, mirror_name, trash_name};
use crate::machine::state::State;
use levee_proto::api::{DiskState, PackInfo, RebalanceState, SiteRole, SnapshotState, is_valid_full_name, project_of};
use levee_proto::{ChunkId, DiskId, Epoch, NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

macro_rules! ensure {
    ($ok:expr, $($message:tt)*) => {
        if !$ok {
            return Err(ErrorKind::Broken.because(format!($($message)*)));
        }
    };
}

/// What was seen so far, to find the same id twice and to count.
#[derive(Default)]
struct Seen {
    chunks: BTreeSet<u64>,
    replicas: BTreeSet<u64>,
    attachments: BTreeSet<u64>,
    placed: BTreeMap<DiskId, u64>,
    chunk_disks: BTreeSet<(DiskId, ChunkId)>,
    children: BTreeMap<Parent, u64>,
    readers: BTreeMap<Parent, VolumeId>,
}

impl State {
    /// Says which invariant is broken, if one is.
    pub fn check(&self) -> Result<(), Error> {
        ensure!(self.index == Index::of(&self.tables), "the index differs from the tables");
        self.check_unique_names()?;
        self.check_nodes()?;
        self.check_keys()?;
        self.check_recovery()?;
        let mut seen = Seen::default();
        for (id, volume) in self.tables.volumes.iter() {
            self.check_volume(*id, volume, &mut seen)?;
            ensure!(self.has_sound_key(volume), "volume {id} lacks a key that it needs");
        }
        for (id, volume) in self.tables.volumes.iter() {
            self.check_snapshots(*id, volume, &seen)?;
        }
        self.check_groups_of_snapshots()?;
        self.check_rebalance()?;
        self.check_moves()?;
        self.check_qos()?;
        self.check_replication()?;
        let is_there = |id: &VolumeId| self.tables.volumes.get(id).is_some_and(|volume| !volume.is_hidden());
        ensure!(self.tables.jobs.keys().all(is_there), "a command works on a volume that is not there");
        ensure!(self.tables.conditions.0.len() <= MAX_TOLD, "too many conditions are remembered");
        let mut schedules = self.tables.schedules.iter();
        ensure!(schedules.all(|(name, s)| *name == s.schedule.name), "a schedule is listed under another name");
        self.check_events()?;
        self.check_disks(&mut seen)
    }

    fn check_qos(&self) -> Result<(), Error> {
        let qos = &self.tables.qos;
        let defaults = qos.projects.values().filter_map(|project| project.default_type.as_deref());
        for name in self
            .tables
            .volumes
            .values()
            .filter_map(Volume::volume_type)
            .chain(defaults)
            .chain(qos.storage.keys().map(String::as_str))
        {
            ensure!(qos.types.contains_key(name), "volume type '{name}' is used, but does not exist");
        }
        ensure!(qos.projects.keys().all(|name| self.check_project(name).is_ok()), "a deleted project has I/O limits");
        Ok(())
    }

    fn check_replication(&self) -> Result<(), Error> {
        let groups = &self.tables.replication.groups;
        for (id, group) in groups {
            let is_member = |volume| self.volume(volume).is_some_and(|v| v.replication == Some(*id) && !v.is_hidden());
            ensure!(group.volumes().into_iter().all(is_member), "group {id} has a volume that does not know it");
            let mut keys = group.points.iter().flat_map(|point| point.versions.keys());
            ensure!(keys.all(|key| group.members.contains_key(key)), "a point of group {id} has a foreign volume");
            ensure!(group.transfer.is_none() || group.is_dirty, "group {id} is receiving, and not dirty");
            ensure!(!group.is_dirty || group.role == SiteRole::Standby, "group {id} is dirty, and no standby");
        }
        let members: usize = groups.values().map(|group| group.members.len()).sum();
        let marked = self.tables.volumes.values().filter(|volume| volume.replication.is_some()).count();
        ensure!(members == marked, "{marked} volumes are replicated, but groups have {members}");
        Ok(())
    }

    fn check_keys(&self) -> Result<(), Error> {
        let keys = &self.tables.keys;
        ensure!(self.index.keys.len() == keys.by_age.len(), "an idempotency key is remembered twice");
        let sum: u64 = keys.by_age.values().map(weight).sum();
        ensure!(keys.weight == sum, "what keys weigh is {sum}, not {}", keys.weight);
        ensure!(keys.by_age.len() as u64 <= MAX_KEYS && sum <= MAX_KEYS_WEIGHT, "too much is remembered by keys");
        let newest = keys.by_age.iter().next_back().map_or(0, |(number, _)| *number);
        ensure!(newest <= keys.last, "key {newest} was never remembered");
        Ok(())
    }

    fn check_recovery(&self) -> Result<(), Error> {
        let Recovery { gaps, lost, blocked, .. } = &self.tables.recovery;
        let within = |(first, last): &(u64, u64)| *first >= 1 && *last <= self.tables.last.chunk;
        ensure!(gaps.iter().all(within), "chunks can have been lost that are yet to be given out");
        let mut held = lost.keys().chain(blocked.keys());
        ensure!(held.all(|id| self.tables.volumes.get(id).is_some()), "a volume is held that is not there");
        Ok(())
    }

    fn check_groups_of_snapshots(&self) -> Result<(), Error> {
        let group_of = |id: &VolumeId| self.tables.volumes.get(id).and_then(|v| v.history().group);
        for (number, group) in &self.tables.groups {
            ensure!((1..=self.tables.last.group).contains(number), "group {number} was never given out");
            ensure!(!group.members.is_empty(), "group {number} has no volumes");
            for (id, member) in &group.members {
                let here = Grouped { group: *number, version: member.version };
                ensure!(group_of(id) == Some(here), "volume {id} is in group {number} and does not know it");
            }
        }
        for (id, volume) in self.tables.volumes.iter() {
            let Some(Grouped { group, version }) = volume.history().group else { continue };
            let member = self.tables.groups.get(&group).and_then(|g| g.members.get(id));
            ensure!(
                member.is_some_and(|m| m.version == version),
                "volume {id} is in group {group}, which does not know it"
            );
            let snapshot = volume.history().snapshots.get(&version);
            let is_pending = snapshot.is_some_and(|s| s.state == SnapshotState::Pending);
            ensure!(is_pending, "volume {id} has no pending snapshot for group {group}");
        }
        Ok(())
    }

    fn check_rebalance(&self) -> Result<(), Error> {
        let Some(rebalance) = &self.tables.rebalance else { return Ok(()) };
        let runs = rebalance.state == RebalanceState::Running;
        let left = rebalance.waiting.len() + rebalance.under_way.len();
        ensure!(runs == (left > 0), "a rebalance is {:?} with {left} moves left", rebalance.state);
        let sum = rebalance.done.moves + rebalance.skipped + left as u64;
        let cancelled = rebalance.state == RebalanceState::Cancelled;
        ensure!(cancelled || sum == rebalance.all.moves, "moves are lost: {rebalance:?}");
        Ok(())
    }

    fn check_moves(&self) -> Result<(), Error> {
        let (mut busy, mut chunks) = (BTreeMap::<DiskId, usize>::new(), BTreeSet::new());
        for (replica, one) in self.tables.rebalance.iter().flat_map(|r| &r.under_way).chain(&self.tables.local_moves) {
            ensure!(chunks.insert((one.volume, one.index)), "the chunk of replica {replica} has two moves");
            ensure!(one.replica == *replica, "the move of replica {replica} is that of {}", one.replica);
            for disk in [one.from, one.to] {
                *busy.entry(disk).or_default() += 1;
                ensure!(busy[&disk] <= MAX_MOVES_PER_DISK, "too many moves from and to disk {disk}");
            }
            let chunk = self.tables.volumes.get(&one.volume).and_then(|v| v.chunks.get(&one.index));
            let is_there = chunk.is_some_and(|c| c.places().any(|(_, r)| r.replica == *replica && r.disk == one.from));
            ensure!(is_there, "replica {replica} is to be moved and is not there");
            let to = self.tables.disks.get(&one.to).map(|d| d.state());
            ensure!(to == Some(DiskState::InService), "replica {replica} is to be moved to a disk that is {to:?}");
        }
        Ok(())
    }

    fn check_events(&self) -> Result<(), Error> {
        let events = &self.tables.events;
        ensure!(events.kept.len() <= MAX_EVENTS, "too many events");
        let numbers = events.kept.iter().map(|e| e.seq);
        ensure!(numbers.eq(events.oldest()..=events.last), "events are numbered with gaps");
        Ok(())
    }

    fn check_unique_names(&self) -> Result<(), Error> {
        ensure!(self.index.node_by_name.len() == self.tables.nodes.len(), "two nodes have one name");
        ensure!(self.index.disk_by_uuid.len() == self.tables.disks.len(), "two disks have one uuid");
        ensure!(self.index.volume_by_name.len() == self.tables.volumes.len(), "two volumes have one name");
        Ok(())
    }

    fn check_nodes(&self) -> Result<(), Error> {
        for (id, node) in &self.tables.nodes {
            ensure!((1..=self.tables.last.node).contains(&id.0), "node {id} was never given out");
            ensure!(!node.retired.contains(&node.incarnation), "node {id} is served by a retired process");
            let has = |feature| node.software.as_ref().is_some_and(|software| software.features.contains(feature));
            ensure!(self.tables.features.iter().all(has), "node {id} lacks an enabled feature");
            for disk in &node.disks {
                let owner = self.tables.disks.get(disk).map(|d| d.node);
                ensure!(owner == Some(*id), "node {id} claims disk {disk} of {owner:?}");
            }
        }
        Ok(())
    }

    fn check_volume(&self, id: VolumeId, volume: &Volume, seen: &mut Seen) -> Result<(), Error> {
        ensure!((1..=self.tables.last.volume).contains(&id.0), "volume {id} was never given out");
        ensure!(volume.epoch <= Epoch::MAX, "volume {id} has epoch {}", volume.epoch);
        ensure!(volume.geometry.is_valid(), "volume {id} has a wrong geometry");
        ensure!(volume.suspended.is_none() || self.index.repairs.contains(&id), "volume {id} is suspended in vain");
        for attachment in volume.attachment.iter().chain(volume.suspended.as_deref()) {
            let last = self.tables.last.attachment;
            ensure!((1..=last).contains(&attachment.id), "attachment {} was never given out", attachment.id);
            ensure!(seen.attachments.insert(attachment.id), "attachment {} is in use twice", attachment.id);
            ensure!(self.tables.nodes.contains_key(&attachment.node), "volume {id} is attached to no node");
            ensure!(attachment.opened_by.is_none() || volume.epoch > Epoch(0), "volume {id} is open without an epoch");
            ensure!(attachment.continues < Some(attachment.id), "volume {id} continues a later attachment");
            ensure!(attachment.home.is_none() || attachment.continues.is_some(), "volume {id} returns to nobody");
        }
        if let Some(migration) = &volume.migration {
            let holder = volume.user().map(|user| (user.node, user.tenure()));
            let parties = [migration.source, migration.target].map(|party| Some((party.node, party.tenure)));
            ensure!(migration.source.node != migration.target.node, "volume {id} migrates to its own node");
            ensure!(parties.contains(&holder), "volume {id} is attached to neither node of its migration");
        }
        self.check_parent(id, volume, seen)?;
        check_deletion(id, volume)?;
        self.check_owner(id, volume)?;
        let count = volume.chunk_count();
        for (index, chunk) in &volume.chunks {
            ensure!(*index < count, "volume {id} has a chunk {index} beyond its end");
            self.check_chunk(volume, chunk, seen)?;
        }
        self.check_packs(id, volume, seen)
    }

    fn check_packs(&self, id: VolumeId, volume: &Volume, seen: &mut Seen) -> Result<(), Error> {
        for (chunk, pack) in volume.chunks.values().filter_map(|chunk| Some((chunk, chunk.pack.as_deref()?))) {
            ensure!(volume.cold.is_some(), "volume {id} has packs and does not know it");
            let is_successor = chunk.id == pack.successor() && chunk.config.is_of_successor();
            ensure!(is_successor, "chunk {} is not the successor of pack {}", chunk.id, pack.id);
            ensure!(seen.chunks.insert(pack.id.0), "pack {} is in use twice", pack.id);
            self.check_fragments(pack, seen)?;
        }
        let reserved = volume.cold.iter().flat_map(|cold| &cold.reserved);
        reserved.into_iter().try_for_each(|one| self.check_fragments(&one.pack, seen))
    }

    fn check_fragments(&self, pack: &PackInfo, seen: &mut Seen) -> Result<(), Error> {
        let id = pack.id;
        ensure!(pack.is_valid() && pack.successor().0 <= self.tables.last.chunk, "pack {id} is malformed");
        for fragment in &pack.fragments {
            let owner = self.tables.disks.get(&fragment.disk).map(|d| d.node);
            ensure!(owner == Some(fragment.node), "a fragment of pack {id} is on a disk of another node");
            ensure!(seen.chunk_disks.insert((fragment.disk, id)), "pack {id} has two fragments on one disk");
            self.count_replica(fragment.replica.0, fragment.disk, seen)?;
        }
        Ok(())
    }

    fn check_owner(&self, id: VolumeId, volume: &Volume) -> Result<(), Error> {
        ensure!(self.check_project(volume.owner()).is_ok(), "volume {id} belongs to no project");
        let is_named_so = volume.is_hidden() || project_of(&volume.name) == volume.project.as_deref();
        ensure!(is_named_so, "volume {id} has a name of another project");
        let source = volume.parent.or(volume.history().mirror).and_then(|of| self.tables.volumes.get(&of.volume));
        ensure!(source.is_none_or(|of| of.project == volume.project), "volume {id} reads another project's data");
        Ok(())
    }

    fn check_parent(&self, id: VolumeId, volume: &Volume, seen: &mut Seen) -> Result<(), Error> {
        let history = volume.history();
        let is_backup = history.restore.is_some();
        ensure!(!is_backup || history.deleted && volume.parent.is_none(), "volume {id} is a backup that users see");
        let Some(parent) = volume.parent else {
            ensure!(!history.flatten || is_backup, "volume {id} is flattened without a parent");
            ensure!(!volume.read_only, "volume {id} is read-only without a parent");
            return Ok(());
        };
        ensure!(!history.flatten || history.snapshots.is_empty(), "volume {id} is flattened with snapshots");
        ensure!(parent.volume < id, "volume {id} is older than its parent");
        let of = self.tables.volumes.get(&parent.volume);
        let Some((of, snapshot)) = of.and_then(|of| Some((of, of.history().snapshots.get(&parent.version)?))) else {
            return Err(ErrorKind::Broken.because(format!("volume {id} has a parent that is not there: {parent:?}")));
        };
        ensure!(snapshot.state != SnapshotState::Pending, "volume {id} has a parent that is not complete");
        ensure!(volume.size >= snapshot.size, "volume {id} is smaller than its parent");
        ensure!(volume.geometry == of.geometry, "volume {id} has another geometry than its parent");
        let most = MAX_ANCESTORS + usize::from(volume.read_only);
        ensure!(self.ancestors(volume) <= most, "volume {id} has too many ancestors");
        if volume.read_only {
            ensure!(seen.readers.insert(parent, id).is_none(), "a snapshot has two readers, one of them {id}");
            return check_reader(id, volume, of, snapshot);
        }
        if history.mirror.is_some() {
            return Ok(());
        }
        *seen.children.entry(parent).or_default() += 1;
        Ok(())
    }

    fn check_snapshots(&self, id: VolumeId, volume: &Volume, seen: &Seen) -> Result<(), Error> {
        let history = volume.history();
        ensure!(volume.view().is_valid(), "volume {id} has a wrong view: {:?}", volume.view());
        ensure!(history.sealed < volume.version, "volume {id} is sealed at {}", history.sealed);
        ensure!(history.prune.is_none_or(|due| due <= history.number), "volume {id} is to be pruned later");
        ensure!(history.snapshots.len() <= MAX_SNAPSHOTS, "volume {id} has too many snapshots");
        let names: BTreeSet<&str> = history.snapshots.values().map(|s| s.name.as_str()).collect();
        ensure!(names.len() == history.snapshots.len(), "two snapshots of volume {id} have one name");
        for (version, snapshot) in &history.snapshots {
            let this = Parent { volume: id, version: *version };
            let (children, reader) = (seen.children.get(&this).copied().unwrap_or(0), seen.readers.get(&this).copied());
            ensure!(snapshot.children == children, "snapshot {id}@{version} counts {} clones", snapshot.children);
            let is_frozen = *version < volume.version;
            let is_restoring = history.is_restoring();
            ensure!(is_frozen || (is_restoring && history.flatten), "snapshot {id}@{version} is not frozen");
            ensure!(snapshot.view(*version).is_valid(), "snapshot {id}@{version} has a wrong view");
            let (pending, sealed) = (snapshot.state == SnapshotState::Pending, *version <= history.sealed);
            let waits = history.group.is_some_and(|g| g.version == *version);
            let is_clear = pending != sealed || (pending && waits) || is_restoring;
            ensure!(is_clear, "snapshot {id}@{version} is {:?}", snapshot.state);
            ensure!(snapshot.reader == reader, "snapshot {id}@{version} has the reader {reader:?}");
            for mirror in &snapshot.mirrors {
                let of = self.tables.volumes.get(mirror).and_then(|m| m.history().mirror);
                ensure!(of == Some(this), "volume {mirror} is no mirror of {id}@{version}");
            }
            let deleting = snapshot.state == SnapshotState::Deleting;
            ensure!(!deleting || children > 0, "snapshot {id}@{version} is kept for nothing");
            ensure!(!history.deleted || deleting, "volume {id} is deleted with a snapshot that is not");
        }
        if let Some(of) = history.mirror {
            let original = self.tables.volumes.get(&of.volume).and_then(|v| v.history().snapshots.get(&of.version));
            ensure!(original.is_some_and(|s| s.mirrors.contains(&id)), "volume {id} mirrors nothing: {of:?}");
            ensure!(volume.user().is_none(), "volume {id} is a mirror and in use");
            ensure!(volume.parent.is_none_or(|p| p == of), "volume {id} mirrors {of:?} and is a clone of another");
            ensure!(volume.name == mirror_name(id), "volume {id} is a mirror by another name");
        } else if history.deleted {
            ensure!(!history.snapshots.is_empty(), "volume {id} is deleted, and kept for nothing");
            ensure!(volume.user().is_none(), "volume {id} is deleted and in use");
            ensure!(volume.name == hidden_name(id), "volume {id} is deleted and still has its name");
        } else if !volume.read_only && volume.trashed.is_none() {
            ensure!(is_valid_full_name(&volume.name), "volume {id} has a wrong name");
        }
        Ok(())
    }

    fn check_chunk(&self, volume: &Volume, chunk: &Chunk, seen: &mut Seen) -> Result<(), Error> {
        let id = chunk.id;
        ensure!((1..=self.tables.last.chunk).contains(&id.0), "chunk {id} was never given out");
        ensure!(seen.chunks.insert(id.0), "chunk {id} is in use twice");
        let (members, copies) = (chunk.replicas.len(), usize::from(volume.copies));
        // Chunks keep the former number of copies until the gateway has removed the surplus.
        let copies = if volume.storage_change.is_some() { usize::from(MAX_COPIES) } else { copies };
        let quorum = volume.quorum_of(chunk);
        let fewest = usize::from(quorum.size()).max(1);
        if let levee_proto::api::WriteQuorum::Only(disk) = quorum {
            ensure!(chunk.replicas.iter().any(|r| r.disk == disk), "chunk {id} is written to a disk without a member");
        }
        ensure!((fewest..=copies + 1).contains(&members), "chunk {id} has {members} replicas, of {copies}");
        let disks: BTreeSet<DiskId> = chunk.replicas.iter().map(|r| r.disk).collect();
        ensure!(disks.len() == members, "chunk {id} has two replicas on one disk");
        if chunk.config.is_first() {
            let nodes: BTreeSet<NodeId> = chunk.replicas.iter().map(|r| r.node).collect();
            ensure!(members <= copies && nodes.len() == members, "chunk {id} was allocated wrongly");
        }
        for place in &chunk.replicas {
            let owner = self.tables.disks.get(&place.disk).map(|d| d.node);
            ensure!(owner == Some(place.node), "a replica of chunk {id} is on a disk of another node");
            seen.chunk_disks.insert((place.disk, id));
            self.count_replica(place.replica.0, place.disk, seen)?;
        }
        Ok(())
    }

    fn check_disks(&self, seen: &mut Seen) -> Result<(), Error> {
        for (id, disk) in self.tables.disks.iter() {
            ensure!((1..=self.tables.last.disk).contains(&id.0), "disk {id} was never given out");
            ensure!(self.tables.nodes.contains_key(&disk.node), "disk {id} is of no node");
            for gone in &disk.deletes {
                ensure!(gone.disk == *id, "disk {id} lists a replica of disk {}", gone.disk);
                let alone = seen.chunk_disks.insert((*id, gone.chunk));
                ensure!(alone, "disk {id} has two replicas of chunk {}", gone.chunk);
                self.count_replica(gone.replica.0, *id, seen)?;
            }
            for (chunk, retired) in &disk.retired {
                let is_listed = disk.deletes_chunk(*id, *chunk) && !disk.removed;
                ensure!(is_listed && self.is_in_use(*chunk, retired), "disk {id} keeps chunk {chunk} for nothing");
            }
            ensure!(!disk.removed || disk.live() > 0, "disk {id} was removed and is empty");
            let by = disk.drain.as_ref().map(|d| d.by);
            ensure!(by.is_none_or(|by| by == Decider::Operator), "disk {id} is drained by {by:?}");
            let counted = seen.placed.get(id).copied().unwrap_or(0);
            ensure!(disk.placed == counted, "disk {id} counts {} replicas, has {counted}", disk.placed);
        }
        Ok(())
    }

    fn count_replica(&self, replica: u64, disk: DiskId, seen: &mut Seen) -> Result<(), Error> {
        ensure!((1..=self.tables.last.replica).contains(&replica), "replica {replica} was never given out");
        ensure!(seen.replicas.insert(replica), "replica {replica} is in use twice");
        *seen.placed.entry(disk).or_default() += 1;
        Ok(())
    }
}

/// Nothing that is protected is deleted, and nothing in the trash is in use.
fn check_deletion(id: VolumeId, volume: &Volume) -> Result<(), Error> {
    let history = volume.history();
    let is_deleted = |snapshot: &Snapshot| snapshot.state == SnapshotState::Deleting;
    ensure!(!(volume.protected && volume.is_hidden()), "volume {id} is protected and deleted");
    let is_both = history.snapshots.values().any(|snapshot| snapshot.protected && is_deleted(snapshot));
    ensure!(!is_both, "a snapshot of volume {id} is protected and deleted");
    let Some(trashed) = &volume.trashed else { return Ok(()) };
    ensure!(volume.name == trash_name(id), "volume {id} is in the trash and still has its name");
    ensure!(project_of(&trashed.name) == volume.project.as_deref(), "volume {id} is in another project's trash");
    ensure!(volume.user().is_none() && !history.deleted, "volume {id} is in the trash, and in use or purged");
    ensure!(history.snapshots.values().all(is_deleted), "volume {id} is in the trash with a snapshot");
    Ok(())
}

/// A volume that serves a snapshot for reading.
fn check_reader(id: VolumeId, volume: &Volume, of: &Volume, snapshot: &Snapshot) -> Result<(), Error> {
    ensure!(volume.user().is_some(), "the reader {id} is not attached");
    ensure!(snapshot.state == SnapshotState::Done, "the reader {id} keeps a snapshot that was deleted");
    ensure!(volume.name == format!("{}@{}", of.name, snapshot.name), "the reader {id} is named '{}'", volume.name);
    ensure!(volume.chunks.is_empty() && volume.size == snapshot.size, "the reader {id} is not its snapshot");
    // The number moves when its I/O limits change.
    let empty = History { number: volume.history().number, ..History::default() };
    ensure!(*volume.history() == empty, "the reader {id} has a history");
    Ok(())
}
