//! Bounds on what the cluster holds and on what one command may carry.

/// Storage daemons in a cluster.
pub const MAX_NODES: usize = 10_000;
/// Volumes in a cluster.
pub const MAX_VOLUMES: usize = 1_000_000;
/// Disks that one daemon may register.
pub const MAX_DISKS_PER_NODE: usize = 64;
/// Locks that one daemon may name: of its disks, and of its directory.
pub const MAX_LOCKS: usize = MAX_DISKS_PER_NODE + 1;
/// Data links (cores) that one daemon may register.
pub const MAX_CORES_PER_NODE: usize = 256;
/// Shards of one disk.
pub const MAX_SHARDS: u16 = 1024;
/// Bytes of a `host:port`, a URL or a path.
pub const MAX_ADDRESS: usize = 1024;
/// Bytes of one disk: 1 EiB, so that sums over a cluster stay far from overflow.
pub const MAX_DISK_CAPACITY: u64 = 1 << 60;
/// Copies of a block.
pub const MAX_COPIES: u8 = levee_proto::api::MAX_COPIES;
/// Chunks that one command may allocate.
pub const MAX_ALLOCATE: usize = 256;
/// Chunks whose replica sets one command may change.
pub const MAX_CHANGES: usize = 256;
/// Bytes of the reason for which a disk is out of service.
pub const MAX_REASON: usize = 1000;
/// Replicas to delete in one intent, and confirmed in one command.
pub const MAX_DELETES: usize = 1000;
/// Earlier incarnations of a daemon that are remembered, so that a late message of one is refused.
pub const MAX_RETIRED_INCARNATIONS: usize = 8;
/// So many clones, and the copies of a snapshot that can be read double; then again, and again.
pub const MIRROR_CLONES: [u64; 3] = [64, 512, 4096];
/// Most mirrors of a snapshot: with three copies each, and the snapshot's own, there are 24 to read from.
pub const MAX_SNAPSHOT_MIRRORS: usize = 7;
/// Snapshots of one volume, those that clones keep after they were deleted included.
pub const MAX_SNAPSHOTS: usize = 1000;
/// Hidden ranges that a view keeps even if they are empty. A copy that lost a record of pruning is thus pruned again
/// several times before its entries could become visible.
pub const KEPT_HIDDEN: usize = 8;
/// Snapshots that one run of a schedule takes, and as many that it deletes.
pub const MAX_SCHEDULED: usize = 1000;
/// Names in a schedule that meta servers before 0.3.0 accept.
pub const MAX_SHORT_SCHEDULE: usize = 100;
/// Former names of its volumes that a schedule remembers.
pub const MAX_FORMER_NAMES: usize = 100;
/// Volumes that one command creates from a snapshot, or deletes: commits wait meanwhile.
pub const MAX_FAMILY_PER_COMMAND: u32 = 4096;
/// Parents, their parents and so on of one volume: reading a block may have to ask each.
pub const MAX_ANCESTORS: usize = 16;
/// Volumes that one command creates as a batch: commits wait meanwhile.
pub const MAX_BATCH_VOLUMES: usize = 10_000;
/// Bytes of an idempotency key.
pub const MAX_KEY: usize = 128;
/// Idempotency keys that are remembered, those of each part of a request counted.
pub const MAX_KEYS: u64 = 100_000;
/// Bytes, about, that they and what was answered may take.
pub const MAX_KEYS_WEIGHT: u64 = 64 << 20;
/// For how long they are remembered.
pub const KEY_LIFE_MS: u64 = 24 * 3600 * 1000;
/// A share of the disks that are used.
pub const MAX_PERCENT: u32 = 100;
/// Refusals that the answer to a deletion of many volumes names.
pub const MAX_REFUSALS: usize = 100;
/// Volumes that are kept in the trash.
pub const MAX_TRASH: usize = 100_000;
/// For how long they are kept unless an operator sets another time, in seconds.
pub const DEFAULT_RETENTION_S: u64 = 24 * 3600;
/// Labels of one volume or snapshot.
pub const MAX_LABELS: usize = 16;
/// Events that are remembered.
pub const MAX_EVENTS: usize = 10_000;
/// Conditions that are told at a time, and changes of them in one command.
pub const MAX_TOLD: usize = 4000;
/// Events that one command may add.
pub const MAX_NOTES: usize = 1000;
/// Nodes that a group must keep when it is divided: chunks have three copies as a rule.
pub const MIN_GROUP: usize = 3;
/// Volumes that are not in their first era: every daemon is told all of them.
pub const MAX_ERAS: usize = 10_000;
/// Uuids of disks that were taken out of the cluster, and are not let in again as they are.
pub const MAX_REMOVED_DISKS: usize = 10_000;
/// Moves that are under way at a time, in all, and to or from one disk.
pub const MAX_MOVES_UNDER_WAY: usize = 64;
pub const MAX_MOVES_PER_DISK: usize = 2;
/// Moves that wait which are looked at when others are done.
pub const MOVES_LOOKED_AT: usize = 1000;
/// How far ids leap where their time is no help: more than can have been given out meanwhile, and few enough for a
/// million times.
pub const RECOVERY_IDS: u64 = 1 << 32;
/// Where the ids of a generation begin, by its time: those of two generations differ although both may go on from the
/// same state.
pub const RECOVERY_IDS_PER_MS: u64 = 1 << 10;
/// The same of ids of nodes and disks.
pub const RECOVERY_NODES: u32 = 1 << 16;
/// The same of epochs, of which there are fewer. What daemons have seen of them is reported besides.
pub const RECOVERY_EPOCHS: u64 = 256;
/// Generations whose times differ by so much, and that begin with one state, have epochs of their own; so many of them.
pub const RECOVERY_EPOCH_MS: u64 = 1000;
pub const OPENS_IN_EPOCH_MS: u64 = 16;
/// How far versions leap in a recovery, at least: more snapshots than a volume can have had without a trace on disks.
pub const RECOVERY_VERSIONS: u32 = 1 << 16;
/// Versions leap to the time of the recovery in these units, so that two recoveries from one state use different ones.
pub const RECOVERY_VERSION_MS: u64 = 4000;
/// How often at most a volume was opened in a lost part of the state: a fence that is farther above was not a
/// gateway's.
pub const MAX_OPENS_LOST: u32 = 1 << 20;
/// How far an epoch leaps that copies have refused.
pub const REFUSED_EPOCHS: u32 = 16;
/// Replicas that the state does not know, which are remembered by their ids.
pub const MAX_NOTED_REPLICAS: usize = 100_000;
/// Chunks of the lost part that a recovery considers for one volume: twice those of the largest.
pub const MAX_FOUND_CHUNKS: usize = 1 << 21;
/// Epochs that such a chunk may be behind its volume's fence after interrupted takeovers. A recovery leaps farther.
pub const MAX_EPOCH_LAG: u32 = 32;
/// Volumes of the lost part that a recovery names in events, and lists for adoption.
pub const MAX_UNKNOWN_VOLUMES: usize = 1000;
/// Replicas and fragments that are listed for all of them together.
pub const MAX_UNKNOWN_REPLICAS: usize = 1 << 20;
/// What each volume of a command that creates or deletes many adds to its weight, as if it were so many bytes.
pub const VOLUME_WEIGHT: usize = 256;

/// Tokens of operators and programs; also unused join tokens.
pub const MAX_TOKENS: usize = 10_000;
/// How long an expired token is kept, so that its warning lasts.
pub const EXPIRED_TOKEN_MS: u64 = 14 * 86_400_000;
/// How long a replicator's report of its certificates counts. It reports every hour.
pub const SITE_REPORT_LIFE_MS: u64 = 86_400_000;
/// Default and longest life of a token, in seconds.
pub const TOKEN_LIFE_S: (u64, u64) = (90 * 86_400, 3650 * 86_400);
/// Life of the token that a cluster is secured with, in seconds.
pub const FIRST_TOKEN_LIFE_S: u64 = 365 * 86_400;
/// Default and longest life of a join token, in seconds.
pub const JOIN_TOKEN_LIFE_S: (u64, u64) = (3600, 7 * 86_400);
/// Audit records of changes that are kept.
pub const MAX_AUDITED_CHANGES: usize = 50_000;
/// Audit records of requests that failed or were denied. They are kept apart, so that they cannot displace the others.
pub const MAX_AUDITED_REFUSALS: usize = 5_000;
/// Bytes of each text in an audit record.
pub const MAX_AUDIT_TEXT: usize = 512;
/// Projects, including deleted ones, whose names and usage are kept.
pub const MAX_PROJECTS: usize = 1_000_000;
/// The same below level 13.
pub const MAX_PROJECTS_BEFORE_13: usize = 100_000;
/// Schedules of a project other than the default one, so that it cannot use up those of the cluster.
pub const MAX_PROJECT_SCHEDULES: usize = 20;
/// Measurements of usage in one command.
pub const MAX_READINGS: usize = 1000;

/// Bytes of a key as a provider has wrapped it.
pub const MAX_WRAPPED_KEY: usize = 4096;
/// Data keys that one command stores.
pub const MAX_WRAPS: usize = 256;
/// Volume types of a cluster.
pub const MAX_VOLUME_TYPES: usize = 256;
/// The lowest and highest limit on requests per second. Below it, one request would be more than 1 % of ten seconds.
pub const IOPS_RANGE: (u64, u64) = (10, 1_000_000_000);
/// The same for bytes per second.
pub const BANDWIDTH_RANGE: (u64, u64) = (1 << 20, 1 << 40);
/// The peak rate of a burst as a percentage of the limit, and its length in seconds.
pub const MAX_BURST_PERCENT: u64 = 10_000;
pub const MAX_BURST_SECONDS: u64 = 86_400;
pub const MAX_IO_WEIGHT: u64 = 1000;

/// Volumes that fail over at a time. Each takeover makes disks list their replicas, which competes with guests.
pub const MAX_FAILOVERS: usize = 32;
/// Failovers of one volume in a row, without a period of service between them.
pub const MAX_FAILOVERS_IN_A_ROW: u32 = 3;
/// Longest failover policy, bytes.
pub const MAX_FAILOVER_POLICY: usize = 255;

/// Bytes of the path of a socket that a node reports.
pub const MAX_SOCKET_PATH: usize = 107;
/// Most features that a daemon reports.
pub const MAX_FEATURES: usize = 64;
/// Longest version, commit or name of a feature, bytes.
pub const MAX_SOFTWARE_WORD: usize = 64;

/// The state's clock may be this far ahead of the leader's before it is set back.
pub const CLOCK_SLACK_MS: u64 = 5 * 60_000;
/// An unconfirmed advance of the clock by more than this causes a warning event.
pub const CLOCK_WARNING_MS: u64 = 86_400_000;

/// A replication group is behind if its lag exceeds three intervals and this.
pub const MIN_LAG_WARNING_MS: u64 = 60_000;
/// The highest term that is accepted from another site.
pub const MAX_TERM: u64 = 1 << 48;

/// More than an iSCSI initiator or a registration takes in the log, bytes.
pub const MAX_INITIATOR_WEIGHT: usize = 1024;

/// Every volume is scrubbed once in this time.
pub const SCRUB_PERIOD_MS: u64 = 7 * 86_400_000;

/// Relocations that are pending. Beyond it the oldest expire, and clones that have missed them ask for the map.
pub const MAX_RELOCATIONS: u64 = 1024;
/// An undelivered recovery point is replaced at three intervals and this age, unless the standby has begun with it.
pub const MIN_STALE_POINT_MS: u64 = 60_000;
