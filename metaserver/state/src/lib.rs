//! The replicated state machine of the meta servers: what the cluster *should* be.
//!
//! A [`Command`] goes in, an [`Outcome`] comes out, and the [`State`] has moved. `commands` lists all of them; what
//! each is and does stands in the file of its subject, as a [`Change`]. From the ground up: `machine`, `placement`,
//! `snapshots`, `volumes`, `replication`, `cluster`, `security`, `commands`; nothing uses what stands above it.
//!
//! Every member applies the same commands in the same order and must end up with the same bytes, so nothing in here
//! knows a clock, randomness, threads or the iteration order of a hash map: whatever a decision needs from the outside
//! (which nodes are alive, a fresh uuid) is part of the command.
//!
//! What is observed (heartbeats, reports of gateways) is not replicated and lives with the leader.
//!
//! Invariants, all of them asserted by [`State::check`]:
//! - ids of nodes, disks, volumes, chunks, replicas and attachments are given out once, ever;
//! - a chunk has as many replicas as its volume has copies, or one more while one is moved, unless that number is
//!   changing; each on another disk; on another node, too, as it is allocated;
//! - a disk has one replica of a chunk at most, those that wait to be deleted included;
//! - an epoch only grows, and belongs to one incarnation of one attachment;
//! - a disk's count of placed replicas includes those that wait to be deleted: space is given out
//!   again only after the daemon confirmed that it is free;
//! - a volume's version is above those of all its snapshots; a snapshot is done once its version is sealed;
//! - a clone's parent is a snapshot that exists, of an older volume with the same geometry, which counts it; only what
//!   has clones outlives its deletion;
//! - an idempotency key is remembered once for each part of its request;
//! - a volume belongs to a project that exists, and so does its parent, to the same one;
//! - nothing that is protected is deleted; a volume in the trash has no user, and only deleted snapshots;
//! - every node has every enabled feature;
//! - a volume is in at most one replication group, and only a standby differs from its points without a guest;
//! - a command works on volumes that exist;
//! - a snapshot that is attached for reading has one reader: a volume without chunks that is named as the snapshot,
//!   exists while it is attached, and keeps the snapshot from being deleted.
#![forbid(unsafe_code)]

mod apply;
mod cluster;
mod commands;
mod error;
mod gateway_calls;
mod keyed;
pub mod limits;
mod machine;
mod placement;
mod projects;
mod replication;
mod security;
mod snapshots;
mod volumes;

pub use cluster::clock::CorrectClock;
pub use cluster::conditions::ConditionChange;
pub use cluster::expected_nodes::{ConfirmNodes, ExpectNodes};
pub use cluster::features::{EnableFeature, SetNodeSoftware, validate_software};
pub use cluster::founding::{Found, SetLevel};
pub use cluster::generations::Recover;
pub use cluster::intents::SetBackgroundRate;
pub use cluster::maintenance::EndMaintenance;
pub use cluster::meta_backups::RecordMetaBackup;
pub use cluster::meta_servers::{PinMember, ReleaseMember};
pub use cluster::registration::validate_locks;
pub use cluster::unknown_volumes::{AdoptUnknown, FreeUnknown};
pub use commands::Command;
pub use error::{Error, ErrorKind};
pub use gateway_calls::Of;
pub use keyed::{Keyed, is_valid_key};
pub use machine::{
    Answer, Change, Chunk, Decider, Decision, Disk, Doubt, FIRST_LEVEL, FreeSpace, Frozen, Group, HISTORIES, History,
    IoPools, Key, LEVEL, LocalPass, MIN_LEVEL, MapSummary, Member, Node, Note, OVERCOMMIT, OnNode, OnSnapshot,
    OnVolume, Operation, Outcome, OwnedKey, Parent, Placing, Pool, PoolLimits, ProjectKey, ProviderKey, Revision,
    Scheduled, Snapshot, Stage, State, StorageChange, Thing, Volume, VolumeAttachment, VolumeCondition, VolumeKey,
};
pub use placement::balance_plan::{Bounds, Subject, Weights};
pub use placement::choose_disks::lacks_room;
pub use placement::deletions::ConfirmDeleted;
pub use placement::disk_service::{SetDisk, SetDiskWeight};
pub use placement::leaving::{RemoveDisk, RemoveNode};
pub use placement::local_copies::MoveToGateway;
pub use placement::moves::{CancelRebalance, SkipMoves, StartRebalance};
pub use placement::relocations::ExpireRelocations;
pub use placement::respread::Respread;
pub use placement::salvage::{EndSalvage, Salvage};
pub use placement::spread::Spread;
pub use placement::spread_room::{NodeSpace, spread_room};
pub use placement::storage_changes::{Obstacle, StoragePass, StorageStatus, Targets};
pub use placement::what_if::Surroundings;
pub use projects::manage::{DeleteProject, SetQuotas};
pub use projects::usage::{Reading, RecordUsage};
pub use replication::give_up::{GiveUpPoints, HeldPoints};
pub use replication::groups::{DeleteGroup, OnGroup, SyncGroup};
pub use replication::members::AdoptVolumes;
pub use replication::peer::DemotionCheck;
pub use replication::roles::{Demote, Rejoin};
pub use replication::verify::{Resync, VerifyGroup};
pub use security::audit::{Audit, Audited};
pub use security::authorities::{ChangeTrust, Secure};
pub use security::certificates::{Certify, Invite, Proof};
pub use security::expiries::RecordCaExpiry;
pub use security::tokens::{AddToken, RevokeToken};
pub use snapshots::delete::DeleteSnapshot;
pub use snapshots::rollback::Rollback;
pub use snapshots::schedules::{DeleteSchedule, ReportBackups, RunSchedule};
pub use snapshots::take::BeginSnapshots;
pub use volumes::accept_loss::AcceptLoss;
pub use volumes::attach::{Attach, Detach};
pub use volumes::clones::RestoreBackup;
pub use volumes::cold::{PackUnused, PackVolume, SetTypeCold};
pub use volumes::delete::DeleteVolume;
pub use volumes::encryption::{ChangeKey, KeyChange, Rewrapped};
pub use volumes::eras::RecoverEpochs;
pub use volumes::failover::{Failovers, Sight};
pub use volumes::findings::RecordFindings;
pub use volumes::flatten::Flatten;
pub use volumes::images::DeleteImage;
pub use volumes::initiators::{Allow, Disallow};
pub use volumes::jobs::{CleanUpJob, EndJob};
pub use volumes::kept::{AttachAndKeep, DetachTenure};
pub use volumes::migration::BeginMigration;
pub use volumes::qos::{DeleteVolumeType, SetProjectQos, UpdateVolumeType};
pub use volumes::reassign::{Reassign, Reassignment};
pub use volumes::restore::RestoreReports;
pub use volumes::storage::{SetTypeStorage, StepStorageChange};
pub use volumes::temporary::{AttachTemporarily, DetachOwned};
pub use volumes::trash::{EvictTrash, Eviction, InTrash, TrashVolume, TrashVolumes};
pub use volumes::unused::{AttachRepair, DetachRepair, SuspendForRepair};
