//! The bounds and delays of the leader's decisions.

use std::time::Duration;

/// Volumes that one node serves: its intent names each, and so do its reports.
pub const MAX_SERVED: usize = 10_000;

/// Time between two moments of volumes' loads that are remembered, how many of them, and of how many volumes each.
pub const HISTORY_STEP: Duration = Duration::from_secs(10);
pub const HISTORY_LENGTH: usize = 60;
pub const MAX_HISTORY_VOLUMES: usize = 200;

/// Pause between two looks at what has to be repaired.
pub const REPAIR_TICK: Duration = Duration::from_secs(1);
/// Unused volumes that are repaired at a time, in the whole cluster.
pub const MAX_REPAIRS: usize = 4;
/// Unused volumes that are opened at a time to complete snapshots, drop what no snapshot needs, or flatten them.
pub const MAX_CHORES: usize = 8;
/// Unused volumes that are packed at a time, in the whole cluster. They take no slot of repairs or chores.
pub const MAX_PACK_PASSES: usize = 2;
/// The shortest delay before a failed pass over an unused volume is repeated.
pub const PACK_PASS_RETRY: Duration = Duration::from_secs(600);
/// Chunks that one look at unused volumes goes through, about: commits wait meanwhile.
pub const REPAIR_SCAN: usize = 20_000;
/// The same after a disk has come or gone, until all were counted again.
pub const URGENT_SCAN: usize = 100_000;
/// The counts of a volume with more chunks than this are kept until something changes.
pub const LARGE_MAP: usize = 256;
/// Unused volumes that are opened at a time to compare their copies.
pub const MAX_CHECKS: usize = 16;
/// How long a gateway may take to open or close a complete volume before its copies count as unconfirmed.
pub const CONFIRM_WAIT: Duration = Duration::from_secs(3);
/// How long a stall lowers the priority of a volume.
pub const STALL_MEMORY: Duration = Duration::from_secs(1800);
/// Unused volumes that are scrubbed at a time, in the whole cluster.
pub const MAX_SCRUBS: usize = 2;
/// How long an unused volume must be whole before its repair ends.
pub const REPAIR_SETTLED: Duration = Duration::from_secs(2);
/// How long a repair may get nowhere before others have their turn.
pub const REPAIR_STALL: Duration = Duration::from_secs(120);
/// How long nothing may be heard of a command before others may work on its volume, and before what it has left is
/// cleaned up.
pub const JOB_HOLD: Duration = Duration::from_millis(3 * levee_proto::api::JOB_RENEWAL_MS);
pub const JOB_PATIENCE: Duration = Duration::from_secs(60);
/// How long what comes and goes must last to be told.
pub const SETTLE: Duration = Duration::from_secs(3);
/// How long a volume is left alone after its first stall.
pub const REPAIR_REST: Duration = Duration::from_secs(30);
/// Pause between two changes of the nodes' background rate.
pub const RATE_REST: Duration = Duration::from_secs(5);
/// Bytes per second that a node may always spend on background work: copying must end some day.
pub const MIN_NODE_RATE: u64 = 1 << 20;

/// A node that came back so often within [`FLAP_WINDOW`] flaps, until it has stayed for [`FLAP_REST`].
pub const FLAPS: usize = 3;
pub const FLAP_WINDOW: Duration = Duration::from_secs(600);
pub const FLAP_REST: Duration = Duration::from_secs(120);
/// Returns of a node that are remembered.
pub const MAX_FLAPS: usize = 32;
/// For how long it is told that a second daemon with a node's name was refused.
pub const STRANGER_WORD: Duration = Duration::from_secs(60);
/// For how long a node's word about its links counts.
pub const LINK_WORD: Duration = Duration::from_secs(5);
/// For how long one node must not reach another one before that is worth a word: both may just have started.
pub const LINK_PATIENCE: Duration = Duration::from_secs(3);
/// A node is slow when half of the others wait so long for it,
pub const SLOW_LINK: Duration = Duration::from_millis(200);
/// or when one of its disks has not answered for so long.
pub const SLOW_DISK: Duration = Duration::from_secs(3);
/// For how long no silence counts when most nodes have been down: they come back one after the other.
pub const HOLD_REST: Duration = Duration::from_secs(30);
/// A node whose disks were declared dead is given more time each time it happens again within this; up to so many
/// doublings.
pub const GIVEN_UP_WINDOW: Duration = Duration::from_secs(3600);
pub const MAX_DOUBLINGS: u32 = 4;
/// A move that is under way for so long gets nowhere.
pub const MOVE_STALL: Duration = Duration::from_secs(1800);

/// Bulk writers that add data stop so many points below the usage at which guests get no new chunks.
pub const BULK_MARGIN_PERCENT: u8 = 5;
/// No bulk writer fills a disk further, whatever the cluster's limits are.
pub const HIGHEST_BULK_PERCENT: u8 = 98;
/// The bounds of one grant to a bulk writer, in bytes. The smallest is one of its requests.
pub const MIN_GRANT: u64 = 1 << 20;
pub const MAX_GRANT: u64 = 4 << 30;
/// How long a grant counts as used: for its use, and for a heartbeat that shows the data.
pub const GRANT_LIFE: Duration = Duration::from_millis(3 * levee_proto::api::SPACE_GRANT_MS);
/// Grants within this time are remembered as one.
pub const GRANT_SLOT: Duration = Duration::from_millis(100);

/// Time between the warning and the first early purge from the trash, while writes or repairs wait for space.
pub const TRASH_URGENT_NOTICE: Duration = Duration::from_secs(5);
/// The same while the cluster only counts as full.
pub const TRASH_NOTICE: Duration = Duration::from_secs(60);
/// Time without a lack of space after which another warning has to be given.
pub const TRASH_WARNING_LIFE: Duration = Duration::from_secs(600);
/// How long a lack of space must last, also after copies were deleted, before more is purged.
pub const TRASH_PAUSE: Duration = Duration::from_secs(3);
/// The longest wait for the deletion of copies before more is purged.
pub const TRASH_PATIENCE: Duration = Duration::from_secs(30);
/// How long a refused request for places counts. Gateways repeat it every two seconds at least, and it has to be
/// forgotten within [`TRASH_PAUSE`].
pub const DEMAND_LIFE: Duration = Duration::from_millis(2800);

/// A run of a schedule is overdue this long after its time, milliseconds.
pub const RUN_OVERDUE_MS: u64 = 5 * 60_000;

/// A node's demand for I/O is forgotten when it has sent no heartbeat for so long.
pub const DEMAND_AGE: Duration = Duration::from_secs(3);
/// After a change of leader or of a limit, it takes so long until all nodes have reported what they use now.
pub const DEMAND_DELAY: Duration = Duration::from_secs(1);
/// The pause between two divisions of I/O limits, for each volume that takes part. It bounds their processor time.
pub const DIVISION_PAUSE: Duration = Duration::from_micros(40);
/// Wrong clocks that a condition names.
pub const MAX_NAMED_CLOCKS: usize = 3;
/// The age at which the last metadata backup is overdue. A daily backup that is a little late stays below it.
pub const META_BACKUP_OVERDUE_S: u64 = 26 * 3600;
/// How long before its expiry a token or certificate is reported.
pub const EXPIRY_NOTICE_MS: u64 = 14 * 86_400_000;
/// Expiring tokens that are reported at a time, and as many certificates.
pub const MAX_EXPIRING: usize = 10;
/// The time that the nodes of clones have to hear where an ancestor's chunk has gone, before its old places go.
pub const RELOCATION_NOTICE: Duration = Duration::from_secs(2);
