//! Counters that only grow last for a century of hourly use: see `docs/reference/limits.md`.

use levee_meta_state::limits::*;
use levee_proto::api::{MAX_SEEN_ID, MAX_SEEN_SMALL_ID};
use levee_proto::{Epoch, Version};

const HOURS: u64 = 100 * 8766;
/// One recovery of the meta servers in each month.
const RECOVERIES: u64 = 100 * 12;
/// The start of the year 2130, in milliseconds since 1970.
const END_MS: u64 = 160 * 8766 * 3_600_000;

#[test]
fn no_counter_is_used_up() {
    let epoch_leap = RECOVERY_EPOCHS + (RECOVERY_EPOCHS - 1) * OPENS_IN_EPOCH_MS;
    let version_leaps = END_MS / RECOVERY_VERSION_MS + RECOVERIES * u64::from(RECOVERY_VERSIONS);
    let id_leaps = END_MS * RECOVERY_IDS_PER_MS + RECOVERIES * RECOVERY_IDS;
    // The name, the use in each hour, the use by recoveries, and the limit.
    let counters: [(&str, u64, u64, u64); 6] = [
        ("epochs", 10, RECOVERIES * epoch_leap, Epoch::MAX.0.into()),
        ("versions", 1000, version_leaps, Version::MAX.0.into()),
        ("replica sets", 1000, RECOVERIES, u32::MAX.into()),
        ("ids", 1_000_000_000, id_leaps, MAX_SEEN_ID),
        ("nodes and disks", 1000, RECOVERIES * u64::from(RECOVERY_NODES), MAX_SEEN_SMALL_ID.into()),
        ("projects", 1, 0, MAX_PROJECTS as u64),
    ];
    for (name, hourly, leaps, limit) in counters {
        assert!(hourly * HOURS + leaps < limit, "{name}");
    }
}
