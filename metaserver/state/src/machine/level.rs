//! Levels: which commands the whole group understands, so that its members can be upgraded one by one.
//!
//! Every command needs a level. A program knows all up to its [`LEVEL`]; the state has the level that all members were
//! known to know when it was raised, by `SetLevel`. What needs more is refused, so that no member meets a command in
//! the log that it cannot apply. A level is never lowered.
//!
//! Invariant: a program that knows the state's level applies every log up to here as every other one does.

use serde::{Deserialize, Serialize};

/// The newest level that this program knows: that of release 0.5.0.
pub const LEVEL: u32 = 15;

/// The oldest level that a member may have: that of release 0.4.0.
///
/// A leader raises an older state to it before any other change, so only this crate knows lower levels.
pub const MIN_LEVEL: u32 = 14;

/// From this one on gateways are known by what is never given again, and daemons tell what they have seen.
pub const CALLERS: u32 = 3;

/// From this one on commands mark the volumes that they work on, and conditions are told across leaders.
pub const CONDITIONS: u32 = 4;

/// From this one on nothing is frozen or rolled back while the state may be older than the cluster.
pub const RECOVERED_FIRST: u32 = 5;

/// From this one on snapshots are taken by schedules.
pub const SCHEDULES: u32 = 6;

/// From this one on volumes can be used while they are restored from a backup.
pub const RESTORES: u32 = 7;

/// From this one on images are deleted by one command.
pub const IMAGES: u32 = 8;

/// From this one on volumes have labels.
pub const LABELS: u32 = 9;

/// From this one on schedules make backups, and a restored backup also serves volumes with fewer copies.
pub const BACKUPS: u32 = 9;

/// From this one on a cluster can be secured.
pub const SECURITY: u32 = 10;

/// From this one on there are projects, limits on I/O, encryption and a trash.
pub const TENANTS: u32 = 11;

/// From this one on volumes fail over and migrate.
pub const MOBILITY: u32 = 12;

/// From this one on the versions and features of storage daemons are stored.
pub const NODE_FEATURES: u32 = 13;

/// From this one on the last writer of each volume is stored.
pub const WRITERS: u32 = 13;

/// From this one on the leader can set the clock back, and mark it as unconfirmed.
pub const CLOCK_CORRECTION: u32 = 13;

/// From this one on disks accept more copies than would fit as whole chunks.
pub const OVERCOMMIT: u32 = 13;

/// From this one on cold chunks can be packed.
pub const PACKS: u32 = 13;

/// From this one on volumes can be salvaged from too few copies.
pub const SALVAGE: u32 = 13;

/// From this one on a recovery uses the histories on disks, snapshots have UUIDs, and views drop pruned ranges.
pub const HISTORIES: u32 = 13;

/// From this one on the state has the last backup of each volume, and what reveals gaps in scheduled backups.
pub const BACKUP_STATUS: u32 = 13;

/// From this one on temporary attachments have owners.
pub const OWNERS: u32 = 13;

/// From this one on snapshots store the identity of their content, and imports the stream that they apply.
pub const STREAMS: u32 = 13;

/// From this one on snapshots of the deepest clones can be attached.
pub const DEEP_READERS: u32 = 13;

/// From this one on a lazy restore reads from the newest source, and damaged backups are not shared.
pub const RESTORE_SOURCES: u32 = 13;

/// From this one on metadata backups are recorded, and a recovery can wait for nodes that it does not know.
pub const META_BACKUPS: u32 = 13;

/// From this one on copies follow a volume that has migrated or failed over.
pub const LOCAL_COPIES: u32 = 13;

/// From this one on a schedule can name more than [`crate::limits::MAX_SHORT_SCHEDULE`] volumes.
pub const LONG_SCHEDULES: u32 = 13;

/// From this one on a volume's class and copies can change, and volume types can set them.
pub const STORAGE_CHANGES: u32 = 13;

/// From this one on the leader can rebalance without a command.
pub const AUTO_REBALANCE: u32 = 13;

/// From this one on an idempotency key does not keep a refusal that asks for a retry.
pub const RETRIED_KEYS: u32 = 13;

/// From this one on volumes can be replicated to a second cluster.
pub const REPLICATION: u32 = 13;

/// From this one on volumes can be served over iSCSI.
pub const ISCSI: u32 = 13;

/// From this one on commands and iSCSI targets have private sockets.
pub const PRIVATE_SOCKETS: u32 = 14;

/// From this one on gateways' findings are recorded, and replicas on dead disks are retired instead of deleted.
pub const FINDINGS: u32 = 14;

/// From this one on crowded copies and fragments are spread again.
pub const SPREAD: u32 = 14;

/// From this one on copies are placed by shard.
pub const SHARDS: u32 = 14;

/// From this one on a reinstalled host can take the name of a removed node whose copies are not replaced yet.
pub const REINSTALLS: u32 = 14;

/// From this one on replicas that have returned to a volume do not count as unknown.
pub const RETURNED_REPLICAS: u32 = 14;

/// From this one on a recovery drops or restarts the chunks that have no filled replica.
pub const VANISHED_CHUNKS: u32 = 14;

/// From this one on volumes that are newer than a recovered state can be adopted or freed.
pub const UNKNOWN_VOLUMES: u32 = 14;

/// From this one on the expiry of CAs and site certificates is recorded, and expired tokens are kept for a while.
pub const EXPIRIES: u32 = 14;

/// From this one on a primary gives up or replaces recovery points, and its gateways count their space.
pub const GIVEN_UP_POINTS: u32 = 14;

/// From this one on the nodes of clones are told where the chunks of ancestors have gone.
pub const RELOCATIONS: u32 = 14;

/// From this one on volumes that are replicated or have initiators cannot become images.
pub const ADMISSION: u32 = 14;

/// From this one on a detach can name a tenure, and an attach request keeps the attachment of a session.
pub const KEPT_ATTACHMENTS: u32 = 14;

/// From this one on new volumes have identifiers that are unique across clusters, and these can be set.
pub const IDENTITIES: u32 = 14;

/// From this one on sites use version 2 of their protocol.
pub const SITE_PROTOCOL_2: u32 = 14;

/// From this one on an iSCSI target can have several portals.
pub const SEVERAL_PORTALS: u32 = 14;

/// From this one on an operator's pass frees all dead data, and packed volumes have no mirrors.
pub const AGED_PACKS: u32 = 14;

/// From this one on hosts take the snapshots of a schedule that freezes guests.
pub const FROZEN_SCHEDULES: u32 = 14;

/// From this one on events name the new I/O limits, and count clones correctly.
pub const EXACT_EVENTS: u32 = 14;

/// From this one on a recovery offers the newest pack of an index whose newest chunk cannot be served.
pub const NEWEST_PACKS: u32 = 14;

/// The level of every rule that release 0.5.0 adds.
pub const RELEASE_0_5: u32 = 15;

/// That of logs and snapshots which name none.
pub const FIRST_LEVEL: u32 = 1;

/// A state's level; that of a new cluster is the newest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Level(pub u32);

impl Default for Level {
    fn default() -> Level {
        Level(LEVEL)
    }
}

impl Level {
    /// What a snapshot without a level has.
    pub fn first() -> Level {
        Level(FIRST_LEVEL)
    }
}
