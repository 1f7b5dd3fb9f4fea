//! Every bound of this crate, in one place.

use std::time::Duration;

/// Commands that a session may have outstanding.
pub const WINDOW: u32 = 64;
/// Longest read or write, bytes. With [`WINDOW`], it bounds the memory of a session.
pub const MAX_TRANSFER: usize = 1 << 20;
/// Longest read of an initiator that ignores that limit, bytes. A session executes one such read at a time.
pub const MAX_LONG_READ: usize = 32 << 20;
/// Most data in one PDU of an initiator that has logged in, and in one of the login, bytes.
pub const MAX_SEGMENT: usize = 256 << 10;
pub const LOGIN_SEGMENT: usize = 8192;
/// Most text of one login request with its continuations, bytes.
pub const MAX_LOGIN_TEXT: usize = 16 << 10;
/// Requests of one login, or of one discovery session.
pub const MAX_LOGIN_STEPS: usize = 16;
pub const MAX_DISCOVERY_STEPS: usize = 4096;
/// Responses that may wait for an initiator before its further requests do, bytes.
pub const MAX_UNSENT: usize = 1 << 20;
/// Requests of a session outside its window that may be pending: task management, and immediate commands.
pub const MAX_IMMEDIATE: usize = 16;
/// Sessions of one initiator with one volume: one for each listed portal. Older ones are closed.
pub const MAX_PATHS: usize = levee_proto::api::MAX_LISTED_PORTALS;
/// Authenticated logins beyond the limit of sessions, which replace a session or are about to be refused.
pub const MAX_SURPLUS_LOGINS: usize = 128;
/// Aborted reads of a volume that may still be at its gateway. Further aborts wait for their reads.
pub const MAX_ABANDONED_READS: usize = 1024;
/// While writes of so many bytes are set aside, further writes wait before they start.
pub const MAX_SET_ASIDE: u64 = 16 << 20;
/// Most blocks of one UNMAP, and its descriptors.
pub const MAX_UNMAP_BLOCKS: u32 = 1 << 20;
pub const MAX_UNMAP_RANGES: usize = 256;
/// Most blocks of one WRITE SAME.
pub const MAX_WRITE_SAME_BLOCKS: u64 = 1 << 15;
/// Most blocks of one COMPARE AND WRITE. A write of more could be torn.
pub const MAX_COMPARE_BLOCKS: u8 = 1;
/// Extents in one response to GET LBA STATUS.
pub const MAX_LBA_EXTENTS: usize = 1024;

/// How long an initiator may take to authenticate, and how long a discovery session may last.
pub const LOGIN_TIME: Duration = Duration::from_secs(15);
/// How long a login waits for its volume, and for the commands of the session that it replaces. Initiators give up
/// after 15 s.
pub const OPEN_TIME: Duration = Duration::from_secs(12);
/// How long a volume stays attached without a session. Initiators often log in again at once.
pub const LINGER: Duration = Duration::from_secs(2);
/// How often an open volume is compared with the directory.
pub const REVIEW: Duration = Duration::from_millis(100);
/// How long a change of reservations waits for the cluster before it is refused as busy.
pub const CHANGE_TIME: Duration = Duration::from_secs(5);
/// How long an initiator may leave data unacknowledged before it counts as dead.
pub const DEAD_PEER: Duration = Duration::from_secs(60);
/// How long an abort, a reset or a change of reservations waits for a write before that is set aside.
pub const SET_ASIDE_AFTER: Duration = Duration::from_secs(2);
/// While the meta servers do not respond: how long commands may make no progress before the volume is probed, and
/// before its sessions are closed.
pub const PROBE_AFTER: Duration = Duration::from_secs(1);
pub const GIVE_WAY_AFTER: Duration = Duration::from_secs(8);

/// How often a target asks the meta servers for its directory: at least, and at most while initiators log in.
pub const DIRECTORY_PERIOD: Duration = Duration::from_millis(500);
pub const DIRECTORY_PAUSE: Duration = Duration::from_millis(20);
/// How long a target tries to claim a volume for a login, and then waits for its gateway.
pub const CLAIM_TIME: Duration = Duration::from_secs(10);
pub const GATEWAY_TIME: Duration = Duration::from_secs(60);
/// How long another target may take to accept a connection before logins are no longer sent there.
pub const PORTAL_PROBE: Duration = Duration::from_millis(500);
/// How long a target keeps an attachment that it does not use, such as one of its predecessor.
pub const LEFTOVER_TIME: Duration = Duration::from_secs(10);
