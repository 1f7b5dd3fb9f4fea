//! What a core's disks hold, told to the meta servers when their state may be too old.

use super::shards::ServedShards;
use levee_core::control::Holdings;
use levee_proto::DiskId;
use std::time::Duration;

/// Replicas looked at before others have their turn: each has thousands of entries.
const SLICE: usize = 64;

/// Adds what a disk holds, bit by bit; nothing is known of one that was never recovered.
pub async fn add_holdings(all: &mut Holdings, disk: DiskId, shards: Option<ServedShards>) {
    let Some(shards) = shards else { return all.skip_disk(disk) };
    for shard in shards.mine.values() {
        all.add_volumes(disk, shard);
        for some in shard.all_replicas().chunks(SLICE) {
            all.add_replicas(disk, shard, some);
            levee_reactor::sleep(Duration::from_micros(1)).await;
        }
    }
}
