//! The bounds of the API clients.

use std::time::Duration;

/// Longest wait for a TCP connection to a server.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest wait for the whole answer to one request.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the download of a metadata backup may take.
pub const META_BACKUP_TIMEOUT: Duration = Duration::from_secs(600);
/// Longest wait for what a meta server says of itself where all are asked.
pub const SURVEY_TIMEOUT: Duration = Duration::from_millis(1000);
/// For how long they are asked again while they are choosing a leader, and the pause between.
pub const SURVEY_TIME: Duration = Duration::from_millis(600);
pub const SURVEY_PAUSE: Duration = Duration::from_millis(200);
/// How often a meta server is probed while a request waits for its response.
pub const SILENCE_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a request is repeated while the meta servers have no leader.
pub const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before a request is sent again that the servers were too busy for.
pub const BUSY_PAUSE: Duration = Duration::from_secs(1);
/// Pause between two looks at something that is waited for.
pub const POLL_PAUSE: Duration = Duration::from_millis(100);
/// The first such pause, each being twice the one before: most of what is waited for takes a few milliseconds.
pub const FIRST_PAUSE: Duration = Duration::from_millis(4);
/// Longest line of a progress stream, bytes.
pub const MAX_EVENT: usize = 16 << 20;
/// Longest silence of a progress stream.
pub const EVENT_TIMEOUT: Duration = Duration::from_secs(120);
/// Most pages of a list that are followed.
pub const MAX_PAGES: usize = 100_000;
/// Retry delay of a detach that is refused because the volume is in use.
pub const DETACH_RETRY: Duration = Duration::from_millis(100);
