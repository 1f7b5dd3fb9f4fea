//! Every bound of the meta server.

pub use levee_leader::limits::*;
use std::time::Duration;

/// Bytes of one API request's body.
pub const MAX_BODY: usize = 2 << 20;
/// Largest body of a daemon that asks for its first certificate, bytes.
pub const MAX_JOIN_BODY: usize = 8 << 10;
/// Bytes of one Raft message's body: [`MAX_ENTRIES_PER_MESSAGE`] entries with room to spare.
pub const MAX_RAFT_BODY: usize = 128 << 20;
/// Bytes of one piece of a snapshot.
pub const SNAPSHOT_CHUNK: u64 = 1 << 20;
/// Bytes of a piece that is taken, and of all of them.
pub const MAX_SNAPSHOT_PIECE: u64 = 16 << 20;
pub const MAX_SNAPSHOT: u64 = 64 << 30;
/// Log entries in one Raft message.
pub const MAX_ENTRIES_PER_MESSAGE: u64 = 16;

/// Bytes of log entries in one Raft message, unless the first entry alone has more.
pub const MAX_MESSAGE: usize = 4 << 20;

/// Commands in one Raft entry.
pub const MAX_BATCH: usize = 256;
/// Bytes, about, of one Raft entry; a single command may be larger, up to [`MAX_BODY`].
pub const MAX_BATCH_WEIGHT: usize = 1 << 20;
/// Volumes of a batch that one command creates, where each stands for itself.
pub const BATCH_PIECE: usize = 1000;
/// Requests that wait to be proposed, and reads that wait for the leadership check.
pub const MAX_QUEUE: usize = 4096;
/// Jobs that wait for the database's writer thread.
pub const MAX_WRITES: usize = 64;

/// Items in a page of a list if the request names no number.
pub const DEFAULT_PAGE: usize = 100;

/// Addresses whose requests are counted at a time.
pub const MAX_CLIENTS: usize = 10_000;
/// Seconds of a client's rate that it may ask at once.
pub const BURST_SECONDS: f64 = 2.0;
/// Requests a second that one client may send, if nothing else is said.
pub const CLIENT_RATE: u32 = 10_000;
/// Changes a second that the cluster takes from all clients, if nothing else is said.
pub const CHANGE_RATE: u32 = 10_000;

/// How long a request waits for its commit or its leadership check.
pub const COMMIT_WAIT: Duration = Duration::from_secs(10);
/// How long a request waits for a leader to be known.
pub const LEADER_WAIT: Duration = Duration::from_secs(5);
/// Pause before a request looks for the leader again.
pub const LEADER_RETRY: Duration = Duration::from_millis(50);
/// How long a request that was passed on may take, beyond what it asks to wait itself.
pub const FORWARD_WAIT: Duration = Duration::from_secs(15);
/// How long another member may take to accept a connection.
pub const CONNECT_WAIT: Duration = Duration::from_millis(1000);
/// How long requests in flight may take after the signal to stop.
pub const STOP_WAIT: Duration = Duration::from_secs(2);
/// How long a request for snapshots waits until they are complete, if it does not say.
pub const SNAPSHOT_WAIT: Duration = Duration::from_secs(5);
/// How long a request for snapshots of several volumes waits until those that nobody uses are open.
pub const OPEN_WAIT: Duration = Duration::from_secs(5);
/// Pause between two looks at whether they are.
pub const OPEN_LOOK: Duration = Duration::from_millis(10);

/// Changes that are remembered for those who follow them.
pub const MAX_CHANGES_KEPT: usize = 50_000;

/// Raft: milliseconds between heartbeats (rounded up to ticks of one and a half of them), also the time that one append
/// may take.
pub const HEARTBEAT_MS: u64 = 250;
/// Raft: milliseconds for which a member that heard a leader votes for nobody else.
pub const LEASE_MS: u64 = 1000;
/// The same with the time that a vote's way takes.
pub const LEASE: Duration = Duration::from_millis(LEASE_MS + 50);
/// Raft: milliseconds that a vote may take.
pub const VOTE_MS: u64 = 600;
pub const VOTE_WAIT: Duration = Duration::from_millis(VOTE_MS);
/// Milliseconds without a leader beyond the lease before an election; drawn each time.
pub const ELECTION_DELAY_MS: std::ops::Range<u64> = 0..400;
/// Pause between two looks at whether there is a leader.
pub const ELECTION_LOOK: Duration = Duration::from_millis(40);
/// A look that is later than this says that the member was stopped itself.
pub const ELECTION_PAUSE: Duration = Duration::from_millis(500);
/// Pause before a member that could not be reached is tried again.
pub const UNREACHABLE_PAUSE: Duration = Duration::from_millis(200);
/// How long the others may take to say whether they hear a leader.
pub const CANVASS_WAIT: Duration = Duration::from_millis(300);
/// How long ago a member may have been heard to count as alive.
pub const ALIVE_WITHIN: Duration = Duration::from_secs(4);
/// How long a leader that most members follow must not be heard of to count as none: longer than a heartbeat may be
/// late.
pub const QUORUM_PATIENCE: Duration = Duration::from_millis(1500);
/// Pause between two looks at that, and between two lines about it in the log.
pub const QUORUM_LOOK: Duration = Duration::from_millis(250);
pub const QUORUM_REMINDER: Duration = Duration::from_secs(30);
/// Timeout of a leadership transfer, after which the leader stands for election again.
pub const HANDOVER_WAIT: Duration = Duration::from_secs(4);
/// Pause between two looks at what the group's membership needs.
pub const MEMBERS_TICK: Duration = Duration::from_millis(500);
/// Entries that a learner may lack when it becomes a voter.
pub const LEARNER_LAG: u64 = 64;
/// How long a change of members waits for its commit.
pub const CHANGE_WAIT: Duration = Duration::from_secs(20);
/// How long another member may take to say who it is.
pub const HELLO_WAIT: Duration = Duration::from_secs(2);
/// Bytes of another member's answer.
pub const MAX_ANSWER: usize = 256 << 10;
/// Pause before a new group's first member looks again whether all others are there.
pub const FOUND_RETRY: Duration = Duration::from_millis(200);
/// Pause before a member announces itself again.
pub const JOIN_RETRY: Duration = Duration::from_secs(1);
/// Messages of other members that are not taken are logged so often.
pub const REFUSAL_REST: Duration = Duration::from_secs(10);
/// How long a member that hears no leader waits before it asks whether it was removed.
pub const REMOVED_LOOK: Duration = Duration::from_secs(3);
/// Raft: milliseconds that one piece of a snapshot may take.
pub const SNAPSHOT_CHUNK_MS: u64 = 10_000;

/// Bytes of database pages kept in memory. Only the end of the log is read again, and the kernel caches the rest.
pub const DATABASE_CACHE: usize = 1 << 20;

/// How long daemons may take to say how large their replicas are.
pub const SIZES_WAIT: Duration = Duration::from_secs(20);
/// How long a plan waits for disks that are not measured yet, and the pause between two looks.
pub const DISKS_WAIT: Duration = Duration::from_secs(5);
pub const DISKS_LOOK: Duration = Duration::from_millis(100);
/// How far above the mean a disk may stay if the request does not say, percent.
pub const DEFAULT_TOLERANCE: u8 = 3;
/// Moves of one command; larger plans are cut off.
pub const MAX_PLAN: usize = 20_000;

/// How long a member tries to catch up before it refuses a token that it does not know.
pub const TOKEN_WAIT: Duration = Duration::from_secs(1);
/// How long an answer waits for the audit record of a request that has changed nothing.
pub const AUDIT_WAIT: Duration = Duration::from_secs(2);
/// Shortest time between two looks at the trust settings and the roster.
pub const TRUST_LOOK: Duration = Duration::from_millis(200);
/// Longest time between two looks at the age of the certificate.
pub const RENEWAL_LOOK: Duration = Duration::from_secs(5);
/// Shortest and longest time between two loads of an OIDC provider's keys.
pub const JWKS_AGE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(600));
/// How long a storage daemon may take to begin its answer to a relayed request.
pub const RELAY_WAIT: Duration = Duration::from_secs(600);
/// Shortest and longest pause between two measurements of what projects use.
pub const METER_PAUSE: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(300));
/// Within these, the pause is so many times as long as the last measurement took.
pub const METER_REST: u32 = 20;
/// How long a request waits for a measurement of volumes, before it uses the one before.
pub const SPACE_WAIT: Duration = Duration::from_secs(1);
/// The largest volumes, whose space has metrics.
pub const MAX_SPACE_SERIES: usize = 10_000;
/// Between two readings of the dashboard's certificate.
pub const CERTIFICATE_RELOAD: Duration = Duration::from_secs(5);
/// How long a node may take to say how much it has read and written.
pub const IO_WAIT: Duration = Duration::from_secs(2);

/// Longest call of a key provider. Making a key takes two.
pub const PROVIDER_WAIT: Duration = Duration::from_secs(4);
/// Calls of one key provider at a time.
pub const PROVIDER_CALLS: usize = 8;
/// Before a provider is asked for a key again: after a failure, and after a success.
pub const PROVIDER_CHECK: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));
/// How long an open waits for a provider's first answer, and how often it tries: less in all than a daemon waits.
pub const KEY_WAIT: Duration = Duration::from_secs(2);
pub const KEY_TRIES: usize = 2;
/// Redirects that one call of Vault follows.
pub const VAULT_REDIRECTS: usize = 3;
/// Timeout for another member to confirm a key; longer than [`PROVIDER_WAIT`].
pub const KEY_CONFIRM_WAIT: Duration = Duration::from_secs(5);
/// Interval at which the leader collects the other members' key reports.
pub const KEY_REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// Between two looks for new, rotated and deleted keys.
pub const KEY_LOOK: Duration = Duration::from_millis(500);

/// How long a recovery from a backup waits for unknown nodes: twice a daemon's longest pause between retries.
pub const REGISTRATION_GRACE: Duration = Duration::from_secs(2);

/// Clocks agree if they differ by at most this much. A larger change of the wall clock is a step.
pub const CLOCK_TOLERANCE_MS: u64 = 60_000;
/// At start-up, a wall clock that is further ahead of the state needs confirmation.
pub const CLOCK_GAP_MS: i64 = 3_600_000;
/// How long a step is ignored if no other clock contradicts it.
pub const CLOCK_HOLD_MS: u64 = 3_600_000;
/// An undisputed time counts as confirmed after this fraction of its gap, or after the maximum.
pub const PROBATION_DIVISOR: u64 = 4;
pub const MAX_PROBATION_MS: u64 = 7 * 86_400_000;
/// How often the progress of a probation is stored; a restart loses at most this much of it.
pub const PROBATION_STEP_MS: u64 = 60_000;
/// The pause between two comparisons of clocks, normally and while the own one is in doubt.
pub const WITNESS_INTERVAL: Duration = Duration::from_secs(5);
pub const WITNESS_RETRY: Duration = Duration::from_secs(1);
pub const WITNESS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the clock of a daemon counts after its last response.
pub const WITNESS_LIFE_MS: u64 = 5 * 60_000;
/// A `Date` header that stays the same for longer is ignored.
pub const FROZEN_DATE_MS: u64 = 3000;
/// Nodes whose clocks a member reads.
pub const MAX_NODE_WITNESSES: usize = 16;

/// How often the leader looks for volumes whose node is down.
pub const FAILOVER_TICK: Duration = Duration::from_millis(100);
/// How long attaching or detaching a volume waits for word of the node that has it.
pub const VERDICT_WAIT: Duration = Duration::from_secs(8);
/// How often detaching looks whether that node has reported.
pub const REPORT_LOOK: Duration = Duration::from_millis(10);
/// Metadata backups that a member encodes at a time. Each occupies a thread, and memory for the whole file.
pub const MAX_META_BACKUPS: usize = 1;

/// How long a request for health waits for the first heartbeats to a new leader, or of a new daemon.
pub const FIRST_REPORT_WAIT: Duration = Duration::from_secs(1);
/// How long a promotion waits for the demoted site's confirmation, and how often it looks; below [`FORWARD_WAIT`].
pub const DEMOTION_WAIT: Duration = Duration::from_secs(12);
pub const DEMOTION_POLL: Duration = Duration::from_millis(20);
