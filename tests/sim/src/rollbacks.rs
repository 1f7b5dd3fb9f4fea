//! The routine of testers: take a snapshot, try something, roll back, delete the snapshot; many times in a row.
//!
//! Views then stop hiding the oldest versions, so anything that pruning has left behind reappears.

use crate::faults;
use crate::guest::Guest;
use crate::snapshots;
use crate::world::World;
use levee_core::ports::Runtime;
use levee_core::reached;
use levee_meta_state::limits::KEPT_HIDDEN;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(10);
/// Polls after which a snapshot that is not complete ends the routine.
const MAX_POLLS: u32 = 300;

pub async fn strike(world: &World) {
    let Some(guest) = world.some_guest() else { return };
    let hidden = || world.meta().state().volume(guest.volume()).map(|v| v.history().hidden.clone()).unwrap_or_default();
    // Long enough for a few writes.
    let pause = (world.setup().think / 2).min(Duration::from_secs(1));
    for _ in 0..KEPT_HIDDEN as u64 + 1 + world.below(8) {
        let Some(name) = take(world, &guest).await else { return };
        world.rt().sleep(pause).await;
        if world.one_in(6) {
            faults::unsettle(world);
        }
        if world.alive().is_empty() {
            return;
        }
        let before = hidden();
        snapshots::roll_back_to(world, &guest, &name);
        let after = hidden();
        if before.first().is_some_and(|oldest| !after.contains(oldest)) {
            reached!("pruned versions are not hidden any more");
        }
        snapshots::delete_named(world, &guest, &name);
    }
}

/// Takes a snapshot, and waits until it is complete.
async fn take(world: &World, guest: &Guest) -> Option<String> {
    let before = snapshots::live(world, guest);
    snapshots::take(world, guest);
    let name = snapshots::live(world, guest).into_iter().find(|name| !before.contains(name))?;
    for _ in 0..MAX_POLLS {
        if snapshots::complete(world, guest).iter().any(|(complete, _)| *complete == name) {
            return Some(name);
        }
        world.rt().sleep(POLL).await;
    }
    None
}
