//! Whether the cluster has room for the scratch volume. Volumes are thin, so creating one checks nothing of the kind,
//! and filling it could stall the writes of every guest.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use levee_proto::api::{DiskClass, DiskInfo, DiskState};
use levee_proto::units::show_size;

/// Beyond this use of a disk, compaction slows all guests down.
const MAX_USE_PERCENT: u64 = 85;

pub fn check(disks: &[DiskInfo], size: u64, copies: u8, class: Option<DiskClass>) -> Result<()> {
    let takes_data = |disk: &&DiskInfo| {
        disk.state == DiskState::InService && disk.weight > 0 && class.is_none_or(|class| class == disk.class)
    };
    let mut free = BTreeMap::new();
    for disk in disks.iter().filter(takes_data) {
        let room = (disk.capacity / 100 * MAX_USE_PERCENT).saturating_sub(disk.used.unwrap_or(0));
        *free.entry(disk.node).or_insert(0) += u128::from(room);
    }
    // A node holds at most one copy of each block.
    let usable: u128 = free.into_values().map(|room| room.min(size.into())).sum();
    ensure!(
        usable >= u128::from(size) * u128::from(copies),
        "a scratch volume of {} (copies: {copies}) would fill disks beyond {MAX_USE_PERCENT} %, and slow down or stall \
         other guests: choose a smaller --size",
        show_size(size)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(node: u32, used: u64, class: &str) -> DiskInfo {
        let disk = serde_json::json!({
            "id": 1, "uuid": uuid::Uuid::nil(), "node": node, "path": "", "capacity": 1000, "used": used, "shards": 1,
            "replicas": 0, "class": class,
        });
        serde_json::from_value(disk).unwrap()
    }

    #[test]
    fn each_copy_needs_room_on_another_node_and_in_its_class() {
        let disks = [disk(1, 0, "ssd"), disk(1, 0, "ssd"), disk(2, 0, "hdd"), disk(3, 750, "ssd")];
        let ssd = Some(disks[0].class);
        for (most, copies, class) in [(2650, 1, None), (950, 2, None), (100, 3, None), (1800, 1, ssd), (100, 2, ssd)] {
            assert!(check(&disks, most, copies, class).is_ok(), "{most}");
            assert!(check(&disks, most + 1, copies, class).is_err(), "{most}");
        }
    }
}
