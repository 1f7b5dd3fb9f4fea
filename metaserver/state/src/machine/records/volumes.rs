//! Volumes and their chunks.

use super::chunk_map::ChunkMap;
use super::doubts::{RecordedBaseline, ScrubPosition};
use super::iscsi::IscsiAccess;
use crate::machine::records::encryption::VolumeKey;
use crate::machine::records::history::{History, NO_HISTORY, Parent, Snapshot};
use crate::machine::records::packs::Cold;
use crate::machine::records::qos::QosChoice;
use crate::machine::refusals::fenced;
use levee_proto::api::{
    ChunkInfo, ColdInfo, DEFAULT_PROJECT, DiskClass, IMAGE_SNAPSHOT, ImageInfo, LastBackup, PackInfo, Problem,
    ReplicaPlace, SnapshotState, TemporaryUse, Tenure, WriteQuorum, Writer,
};
use levee_proto::{BLOCK_SIZE, ChunkId, ConfigNo, DiskId, Epoch, Geometry, NodeId, Version, View, VolumeId};
use serde::{Deserialize, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// A virtual disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub name: String,
    pub size: u64,
    pub copies: u8,
    pub min_copies: u8,
    pub geometry: Geometry,
    /// The newest epoch that was opened; 0 before the first.
    pub epoch: Epoch,
    pub version: Version,
    /// The attachment that may have a gateway.
    pub attachment: Option<VolumeAttachment>,
    /// The user's attachment, while one for repair stands in for its dead node: see [`crate::volumes::unused`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspended: Option<Box<VolumeAttachment>>,
    /// See [`crate::volumes::migration`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<Box<Migration>>,
    /// The id of the newest migration, pending or not. Users whose tenure it has ended stop waiting for the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_migration: Option<u64>,
    /// The id of the newest migration that has ended on its target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_by: Option<u64>,
    /// The tenure to which [`Tenure::second_socket`] applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_socket: Option<u64>,
    /// The tenure whose socket guests must not find.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private_socket: Option<u64>,
    /// The tenure that no session's release ends: see [`crate::volumes::kept`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<u64>,
    /// By position in the volume.
    pub chunks: ChunkMap<Chunk, MapSummary>,
    /// What it was cloned from: blocks that it has not written are there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<Parent>,
    /// None as long as there is nothing to say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<Box<History>>,
    /// It serves its parent, a snapshot, for reading, and is there only while it is attached: see
    /// [`crate::volumes::readers`].
    #[serde(default, skip_serializing_if = "is_false")]
    pub read_only: bool,
    /// On which disks it is; none: on all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<DiskClass>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Its owner; none: the default project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// Present if it is encrypted. Readers and mirrors have none: they use the key of their snapshot's volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Box<VolumeKey>>,
    /// What would destroy its data is refused.
    #[serde(default, skip_serializing_if = "is_false")]
    pub protected: bool,
    /// Present while it is in the trash: see [`crate::volumes::trash`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trashed: Option<Box<Trashed>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub qos: Option<Box<QosChoice>>,
    /// Which nodes may take it over; none: no node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<String>,
    /// How often it was taken from a user whose node was down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seizures: Option<u32>,
    /// The front end that wrote last: see [`crate::volumes::writers`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<Writer>,
    /// See [`crate::placement::salvage`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub salvage: Option<Box<SalvageState>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<Box<LastBackup>>,
    /// A tenure, and the command that owns its attachments: see [`crate::volumes::temporary`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub temporary: Option<Box<(u64, TemporaryUse)>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_pass: Option<LocalPass>,
    /// Present once it has had a cold policy of its own, or a pack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cold: Option<Box<Cold>>,
    /// Present while chunks may lack its `class` or `copies`: see [`crate::placement::storage_changes`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_change: Option<Box<StorageChange>>,
    /// The id of its replication group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<Uuid>,
    /// Present while it is shared, or has an initiator: see [`crate::volumes::initiators`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iscsi: Option<Box<IscsiAccess>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scrub: Option<Box<ScrubPosition>>,
    /// Its default identifiers are not those of releases up to 0.3.0.
    #[serde(default, skip_serializing_if = "is_false")]
    pub has_unique_identity: bool,
    /// Replaces the default identifiers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Box<levee_proto::api::DiskIdentity>>,
    /// See [`crate::volumes::findings`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Box<RecordedBaseline>>,
}

/// An unfinished change of a volume's class or copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageChange {
    pub started_ms: u64,
    /// With the reason.
    pub paused: Option<String>,
}

/// How far copies have followed a volume to its new node: see [`crate::placement::local_copies`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalPass {
    pub node: NodeId,
    /// The first chunk that has not been examined.
    pub next: u32,
    pub has_moved: bool,
}

/// A volume's most recent salvage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SalvageState {
    /// The volume's repair attachment has the operator's consent, and may give up these disks.
    Running(Vec<DiskId>),
    Succeeded,
    /// With the reason.
    Failed(String),
}

/// A migration whose target has not taken over yet. One of its parties has the volume's attachment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    pub source: Party,
    pub target: Party,
    /// Where the target listens.
    pub socket: Option<String>,
}

/// A node of a migration, and the id that its attachments continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Party {
    pub node: NodeId,
    pub tenure: u64,
}

/// What is remembered of the deletion of a volume that is in the trash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trashed {
    /// The name that it had.
    pub name: String,
    /// Milliseconds since 1970.
    pub since_ms: u64,
}

fn is_false(flag: &bool) -> bool {
    !flag
}

impl Volume {
    /// An empty one that nobody uses.
    pub(crate) fn new(name: String, size: u64, copies: u8, min_copies: u8) -> Volume {
        Volume {
            project: levee_proto::api::project_of(&name).map(String::from),
            name,
            size,
            copies,
            min_copies,
            geometry: Geometry::default(),
            epoch: Epoch(0),
            version: Version::FIRST,
            attachment: None,
            suspended: None,
            migration: None,
            last_migration: None,
            moved_by: None,
            second_socket: None,
            private_socket: None,
            kept: None,
            has_unique_identity: false,
            identity: None,
            chunks: ChunkMap::default(),
            parent: None,
            history: None,
            read_only: false,
            class: None,
            qos: None,
            key: None,
            labels: BTreeMap::new(),
            protected: false,
            trashed: None,
            failover: None,
            seizures: None,
            writer: None,
            salvage: None,
            last_backup: None,
            temporary: None,
            local_pass: None,
            cold: None,
            storage_change: None,
            replication: None,
            iscsi: None,
            scrub: None,
            baseline: None,
        }
    }

    pub fn quorum_of(&self, chunk: &Chunk) -> WriteQuorum {
        chunk.quorum.unwrap_or(WriteQuorum::Any(self.min_copies))
    }

    pub fn has_initiators(&self) -> bool {
        self.iscsi.as_ref().is_some_and(|access| !access.initiators.is_empty())
    }

    /// Its attachment, if that belongs to an iSCSI target.
    pub fn target_attachment(&self) -> Option<&VolumeAttachment> {
        let tenure = self.iscsi.as_ref()?.tenure?;
        self.user().filter(|user| user.tenure() == tenure)
    }

    /// The name of its project.
    pub fn owner(&self) -> &str {
        self.project.as_deref().unwrap_or(DEFAULT_PROJECT)
    }

    pub fn history(&self) -> &History {
        self.history.as_deref().unwrap_or(&NO_HISTORY)
    }

    pub(crate) fn history_mut(&mut self) -> &mut History {
        self.history.get_or_insert_default()
    }

    pub(crate) fn volume_type(&self) -> Option<&str> {
        self.qos.as_ref()?.volume_type.as_deref()
    }

    /// What the head sees.
    pub fn view(&self) -> View {
        View { version: self.version, hidden: self.history().hidden.clone().into() }
    }

    pub(crate) fn set_view(&mut self, view: &View) {
        self.version = view.version;
        self.history_mut().hidden = view.hidden.to_vec();
    }

    /// The replicas of its chunks, and the fragments of its packs, reserved ones included.
    pub fn places(&self) -> impl Iterator<Item = (ChunkId, ReplicaPlace)> + '_ {
        self.chunks.values().flat_map(Chunk::places).chain(self.reserved_places())
    }

    /// The nodes of those places.
    pub(crate) fn nodes(&self) -> BTreeSet<NodeId> {
        self.chunks.summary().nodes.iter().copied().chain(self.reserved_places().map(|(_, place)| place.node)).collect()
    }

    fn reserved_places(&self) -> impl Iterator<Item = (ChunkId, ReplicaPlace)> + '_ {
        self.cold.iter().flat_map(|cold| &cold.reserved).flat_map(|one| fragment_places(&one.pack))
    }

    /// How many chunks a volume of this size has.
    pub(crate) fn chunk_count(&self) -> u32 {
        self.geometry.chunk_count(self.size)
    }

    /// The attachment that somebody asked for, even if it is suspended.
    pub fn user(&self) -> Option<&VolumeAttachment> {
        self.attachment.as_ref().filter(|a| !a.repair).or(self.suspended.as_deref())
    }

    /// Whether a gateway has opened the present attachment.
    pub fn is_open(&self) -> bool {
        self.attachment.as_ref().is_some_and(|a| a.opened_by.is_some())
    }

    /// Whether the node takes part in a pending migration.
    pub fn migrates_with(&self, node: NodeId) -> bool {
        self.migration.as_ref().is_some_and(|pending| [pending.source.node, pending.target.node].contains(&node))
    }

    /// The command that owns the present attachment, if any.
    pub(crate) fn temporary_use(&self) -> Option<TemporaryUse> {
        let (tenure, temporary) = **self.temporary.as_ref()?;
        (self.user()?.tenure() == tenure).then_some(temporary)
    }

    /// Whether a replicator has attached this standby.
    pub(crate) fn is_receiving(&self) -> bool {
        self.temporary_use().is_some_and(|used| Some(used.owner) == self.replication)
    }

    /// If so, a user cannot take the attachment over, and needs a new one.
    pub(crate) fn has_private_socket(&self) -> bool {
        self.user().is_some_and(|user| Some(user.tenure()) == self.private_socket)
    }

    /// The disks that are given up, while it is being salvaged.
    pub fn salvage_consent(&self) -> Option<&[DiskId]> {
        match self.salvage.as_deref()? {
            SalvageState::Running(disks) => Some(disks),
            SalvageState::Succeeded | SalvageState::Failed(_) => None,
        }
    }

    /// Whether the target of a pending migration has the attachment.
    pub(crate) fn is_borrowed(&self) -> bool {
        self.migration.as_ref().zip(self.user()).is_some_and(|(pending, user)| pending.target.node == user.node)
    }

    /// The number by which a daemon recognises former users, whose unfinished writes are outdated. A migration changes
    /// it as a seizure does, and its target has the new number from the start.
    pub(crate) fn seizures_for(&self, is_target: bool) -> Option<u32> {
        let moved_by = if is_target { self.last_migration } else { self.moved_by };
        moved_by.map(|id| self.seizures.unwrap_or(0).wrapping_add(id as u32)).or(self.seizures)
    }

    pub(crate) fn tenure(&self, id: u64) -> Tenure {
        Tenure { id, second_socket: self.second_socket == Some(id) }
    }

    /// Whether others continue from it, and it is not written to any more.
    pub fn is_image(&self) -> bool {
        let image = self.history().named(IMAGE_SNAPSHOT);
        image.is_some_and(|(_, snapshot)| snapshot.image.is_some() && snapshot.state != SnapshotState::Deleting)
    }

    /// Whether users do not see it.
    pub fn is_hidden(&self) -> bool {
        self.history().deleted || self.history().mirror.is_some() || self.trashed.is_some()
    }

    /// What it may come to take of the disks, bytes; see [`crate::placement::capacity`].
    pub(crate) fn promised(&self) -> u128 {
        if self.is_hidden() || self.read_only { 0 } else { promised(self.size, self.copies) }
    }

    /// The attachment whose gateway has opened this very epoch; all others are refused.
    pub(crate) fn holder(&self, epoch: Epoch) -> Result<&VolumeAttachment, Problem> {
        let opened = self.attachment.as_ref().filter(|a| a.opened_by.is_some() && self.epoch == epoch);
        let over =
            || format!("epoch {epoch} of volume '{}' is over: close the volume and follow the intent", self.name);
        opened.ok_or_else(|| fenced(over()))
    }

    /// Freezes what was written, as a snapshot; the volume goes on at the next version.
    pub(crate) fn freeze(
        &mut self,
        next: Version,
        name: &str,
        image: Option<&ImageInfo>,
        created_ms: u64,
    ) -> &mut Snapshot {
        let (version, size) = (std::mem::replace(&mut self.version, next), self.size);
        let history = self.history_mut();
        let (hidden, image) = (history.hidden.clone(), image.cloned().map(Box::new));
        let snapshot =
            Snapshot { hidden, image, ..Snapshot::new(name.into(), size, SnapshotState::Pending, created_ms) };
        history.snapshots.entry(version).insert_entry(snapshot).into_mut()
    }
}

/// What a volume of this size may come to take of the disks.
pub(crate) fn promised(size: u64, copies: u8) -> u128 {
    u128::from(size) * u128::from(copies)
}

/// No valid name, so it is in nobody's way; but it fits into a URL, which gateways need to repair the volume.
pub(crate) fn hidden_name(id: VolumeId) -> String {
    format!(".deleted-{id}")
}

/// No valid name, so it is in nobody's way; but it fits into a URL, which its gateway needs.
pub(crate) fn mirror_name(id: VolumeId) -> String {
    format!(".mirror-{id}")
}

/// The same for a volume in the trash.
pub(crate) fn trash_name(id: VolumeId) -> String {
    format!(".trash-{id}")
}

/// Where a volume should be served.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeAttachment {
    pub id: u64,
    pub node: NodeId,
    /// The process that holds the volume's epoch; none until the attachment is opened.
    pub opened_by: Option<Uuid>,
    /// Nobody asked for it: the volume's copies are repaired.
    #[serde(default)]
    pub repair: bool,
    /// The first attachment of the same user, if this is a later one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continues: Option<u64>,
    /// The node that it has failed over from, and returns to unless somebody claims it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<NodeId>,
    /// Its user has followed it, perhaps from another host, and may come back at any time unless it is fenced.
    #[serde(default, skip_serializing_if = "is_false")]
    pub resumed: bool,
    /// The tenure in which it began, if a new user has taken it over in place. Its gateway may still send that one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_tenure: Option<u64>,
}

impl VolumeAttachment {
    /// Stays the same for as long as the volume has the same user.
    pub fn tenure(&self) -> u64 {
        self.continues.unwrap_or(self.id)
    }
}

/// One allocated chunk. There are tens of millions: it is written as an array, which is read like the object that it
/// once was.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Chunk {
    pub id: ChunkId,
    pub config: ConfigNo,
    pub replicas: Vec<ReplicaPlace>,
    /// See [`crate::placement::packs`].
    #[serde(default)]
    pub pack: Option<Box<PackInfo>>,
    /// None: any of the volume's `min_copies`. See [`crate::placement::quorums`].
    #[serde(default)]
    pub quorum: Option<WriteQuorum>,
}

impl Chunk {
    pub fn info(&self, index: u32) -> ChunkInfo {
        let (replicas, pack) = (self.replicas.clone(), self.pack.clone());
        ChunkInfo {
            index,
            chunk: self.id,
            config: self.config,
            replicas,
            pack,
            retired: Vec::new(),
            quorum: self.quorum,
        }
    }

    /// Its replicas, and the fragments of its pack.
    pub fn places(&self) -> impl Iterator<Item = (ChunkId, ReplicaPlace)> + '_ {
        let fragments = self.pack.iter().flat_map(|pack| fragment_places(pack));
        self.replicas.iter().map(|place| (self.id, *place)).chain(fragments)
    }
}

/// What requests need to know about all chunks of a volume.
#[derive(Clone, Debug, Default)]
pub struct MapSummary {
    pub(crate) nodes: BTreeSet<NodeId>,
    /// Only its figures are set.
    pub(crate) packs: ColdInfo,
}

impl<'a> FromIterator<&'a Chunk> for MapSummary {
    fn from_iter<I: IntoIterator<Item = &'a Chunk>>(chunks: I) -> MapSummary {
        let MapSummary { mut nodes, mut packs } = MapSummary::default();
        for chunk in chunks {
            nodes.extend(chunk.places().map(|(_, place)| place.node));
            let Some(pack) = &chunk.pack else { continue };
            packs.packs += 1;
            packs.max_fragments = packs.max_fragments.max(pack.code.width());
            packs.data_bytes += u64::from(pack.data_blocks) * BLOCK_SIZE as u64;
            packs.disk_bytes += u64::from(pack.fragment_blocks) * (pack.fragments.len() * BLOCK_SIZE) as u64;
        }
        MapSummary { nodes, packs }
    }
}

pub(crate) fn fragment_places(pack: &PackInfo) -> impl Iterator<Item = (ChunkId, ReplicaPlace)> + '_ {
    pack.fragments.iter().map(|fragment| (pack.id, fragment.place()))
}

impl Serialize for Chunk {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let replicas: Vec<_> = self.replicas.iter().map(|r| (r.replica, r.node, r.disk)).collect();
        let pack = self.pack.as_ref().map(|pack| {
            let fragments = pack.fragments.iter().map(|f| (f.number, f.replica, f.node, f.disk, f.class));
            let code = (pack.code.data, pack.code.parity);
            (pack.id, code, pack.version, pack.data_blocks, pack.fragment_blocks, fragments.collect::<Vec<_>>())
        });
        match (pack, self.quorum) {
            (None, None) => (self.id, self.config, replicas).serialize(serializer),
            (pack, None) => (self.id, self.config, replicas, pack).serialize(serializer),
            (pack, quorum) => (self.id, self.config, replicas, pack, quorum).serialize(serializer),
        }
    }
}
