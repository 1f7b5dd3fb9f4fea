//! Whether a transfer fits at the standby.
//!
//! The standby needs room for the transfer beside its newest point, which it never gives up. Once the transfer has
//! arrived, that point is dropped, so only the growth of the volumes remains.

use crate::error::{ErrorKind, Result};
use crate::messages::Growth;
use crate::ports::Site;
use crate::session::unexpected;
use levee_proto::api::{BulkWrite, ByteRange, GroupProgress};
use std::time::Duration;

/// How long a transfer waits for space, which an abandoned one or a dropped point may be about to free.
const ROOM_TIMEOUT: Duration = Duration::from_secs(10);
const ROOM_RETRY: Duration = Duration::from_millis(500);

pub fn total(ranges: &[ByteRange]) -> u64 {
    ranges.iter().map(|range| range.length).sum()
}

/// Fails unless the forecast fits. Returns whether that relies on the space of the data that it replaces.
pub async fn check(site: &impl Site, group: &GroupProgress, forecast: &[Growth], is_exact: bool) -> Result<bool> {
    let (writes, deadline) = (writes(site, group, forecast).await?, site.now() + ROOM_TIMEOUT);
    for write in &writes {
        while let Err(error) = site.check_room(write).await {
            if error.kind != ErrorKind::Full || !is_exact || site.now() >= deadline {
                return Err(error);
            }
            site.sleep(ROOM_RETRY).await;
        }
    }
    Ok(writes.iter().any(|write| write.freed > 0))
}

/// One for each class, as if all its volumes had as many copies as the one with most.
async fn writes(site: &impl Site, group: &GroupProgress, forecast: &[Growth]) -> Result<Vec<BulkWrite>> {
    let mut writes = Vec::<BulkWrite>::new();
    for growth in forecast {
        let volume = group.volumes.iter().find(|volume| volume.key == growth.key).ok_or_else(unexpected)?;
        let mut freed = 0;
        if let Some(held) = growth.held {
            site.served(&volume.name).await?;
            let before = total(&site.mapped(&volume.name, volume.size).await?);
            freed = before.saturating_add(growth.bytes).saturating_sub(held);
        }
        let at = writes.iter().position(|write| write.class == volume.class).unwrap_or_else(|| {
            writes.push(BulkWrite { class: volume.class, ..BulkWrite::default() });
            writes.len() - 1
        });
        let (write, on_disks) = (&mut writes[at], |bytes: u64| bytes.saturating_mul(volume.copies.into()));
        write.bytes = write.bytes.saturating_add(on_disks(growth.bytes));
        write.freed = write.freed.saturating_add(on_disks(freed));
        write.copies = write.copies.max(volume.copies);
    }
    for write in &mut writes {
        let copies = u64::from(write.copies.max(1));
        (write.bytes, write.freed) = (write.bytes / copies, write.freed / copies);
    }
    Ok(writes)
}
