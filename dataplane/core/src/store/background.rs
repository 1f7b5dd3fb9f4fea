//! The background task of a shard: allocated segments ahead of need, checkpoints, compaction, defragmentation,
//! discards.
//!
//! It does one thing at a time, so checkpoints and compaction never meet.

use super::checkpoint::{self, Outcome};
use super::compact::{self, BadBlocks};
use super::inner::Inner;
use super::limits::*;
use super::state::State;
use super::{defragment, discard};
use crate::ports::{Disk, Runtime};
use crate::sync::timeout;
use std::rc::Rc;
use std::time::Duration;

#[derive(Debug, PartialEq, Eq)]
enum Action {
    Allocate(u32),
    Checkpoint,
    /// Finds out what is live.
    Count,
    /// Gives memory of the index back.
    Shrink,
    Compact(u32),
    /// The same, and blocks that cannot be read are lost.
    GiveUp(u32),
    Defragment,
    Discard,
    /// The checkpoint before was abandoned, or the segment of moved blocks closed: there is more space now.
    FreeOld,
    /// Nothing can be done now, but somebody waits for space: look again soon.
    WaitForSpace,
    Idle,
    Stop,
}

impl Action {
    /// Whether requests are paced meanwhile: compaction, and all that keeps it from running.
    fn paces_requests(&self) -> bool {
        !matches!(self, Action::WaitForSpace | Action::Idle | Action::Stop)
    }
}

/// Runs until the shard stops or fails.
pub async fn run<D: Disk, R: Runtime>(inner: Rc<Inner<D, R>>) {
    loop {
        let changed = inner.background.listen();
        let (action, unblocked) = {
            let s = &mut *inner.state.borrow_mut();
            let (action, was_blocking) = (decide(s, inner.rt.now()), s.pacer.is_blocking());
            s.pacer.reprice(s.price());
            s.pacer.set_active(action.paces_requests() && !crate::mutant!("compaction is not paced"));
            (action, s.may_open() || was_blocking != s.pacer.is_blocking())
        };
        if unblocked {
            // The log may be waiting for a segment that has just become free.
            inner.work.notify();
        }
        let result = match action {
            Action::Allocate(segment) => inner.allocate(segment).await,
            Action::Checkpoint => run_checkpoint(&inner).await,
            Action::Count => {
                inner.shrink_meanwhile().await;
                inner.count_pages().await.map_err(|e| std::io::Error::other(e.to_string()))
            }
            Action::Shrink => {
                inner.shrink().await;
                Ok(())
            }
            Action::Compact(segment) => {
                compact::empty(&inner, segment, BadBlocks::Stay).await;
                Ok(())
            }
            Action::GiveUp(segment) => {
                compact::empty(&inner, segment, BadBlocks::AreLost).await;
                Ok(())
            }
            Action::WaitForSpace => {
                let pause = Duration::from_millis(SHORT_OF_SPACE_POLL_MS);
                timeout(&inner.rt, pause, changed).await;
                Ok(())
            }
            Action::Defragment => {
                defragment::step(&inner).await;
                Ok(())
            }
            Action::Discard => {
                discard::step(&inner).await;
                Ok(())
            }
            Action::FreeOld => Ok(()),
            Action::Idle => {
                idle(&inner, changed).await;
                Ok(())
            }
            Action::Stop => return,
        };
        if let Err(e) = result {
            return inner.fail("background writes", &e);
        }
    }
}

/// Waits for a change, or until it is worth looking for room below the disk, defragmenting or discarding again.
async fn idle<D: Disk, R: Runtime>(inner: &Inner<D, R>, changed: impl Future<Output = ()>) {
    let pause = match &*inner.state.borrow() {
        s if s.segments.is_starved() => Some(Duration::from_millis(NO_SPACE_PAUSE_MS)),
        s => defragment_at(s).into_iter().chain(discard::due_at(s)).min().map(|at| at.saturating_sub(inner.rt.now())),
    };
    match pause {
        Some(pause) => _ = timeout(&inner.rt, pause, changed).await,
        None => changed.await,
    }
}

fn defragment_at(s: &State) -> Option<Duration> {
    (s.index.fragmented.has_due() && s.may_defragment()).then_some(s.defragment_at)
}

fn decide(s: &mut State, now: Duration) -> Action {
    if s.failed.is_some() || s.stopping {
        return Action::Stop;
    }
    s.segments.reclaim_released();
    if s.checkpoint.requested > s.checkpoint.served {
        return Action::Checkpoint;
    }
    if s.wants_ready()
        && s.may_allocate(now)
        && let Some(segment) = s.segments.take_unused()
    {
        return Action::Allocate(segment);
    }
    // Counting takes long on a large disk. Meanwhile the log must not grow without bounds, nor the index.
    let is_due = s.checkpoint_due() && !s.checkpoint.no_room;
    if s.segments.are_uncounted() && (!is_due || s.is_low() || now < s.checkpoint.yields_until) {
        return Action::Count;
    }
    if is_due {
        return Action::Checkpoint;
    }
    if s.index.wants_to_shrink() {
        return Action::Shrink;
    }
    if !s.is_low() {
        return match (defragment_at(s), discard::due_at(s)) {
            (_, Some(at)) if at <= now => Action::Discard,
            (Some(at), _) if at <= now => Action::Defragment,
            _ => Action::Idle,
        };
    }
    if s.segments.drop_retained() { Action::FreeOld } else { make_space(s) }
}

/// Emptied segments become free with a checkpoint. The fewer segments are spare, the fewer it has to free to be worth
/// its cost, but no fewer than it writes, unless nothing else can be done.
fn make_space(s: &mut State) -> Action {
    let dead = s.segments.victims().dead();
    let enough = s.spare().max(s.checkpoint_need() - 1).max(1);
    if dead >= enough {
        return Action::Checkpoint;
    }
    // Within the reserve only the quickest gain counts.
    let (is_critical, now) = (!s.foreground_may_open(), s.segments.opened());
    let victims = s.segments.victims();
    match if is_critical { victims.emptiest() } else { victims.best(now) } {
        None if is_critical && s.close_cold() => Action::FreeOld,
        // The open segment may be filled by others, so compaction needs one of its own.
        Some(segment) if s.moves_may_open() => Action::Compact(segment),
        _ if dead > 0 => Action::Checkpoint,
        // A crash has interrupted the compaction that took the last segment.
        Some(segment) if s.moves.is_empty() && s.fits_in_open(segment) => Action::Compact(segment),
        _ => match s.is_stuck().then(|| s.segments.victims().least_unmovable()).flatten() {
            Some(segment) => Action::GiveUp(segment),
            None if s.is_stalled() || !s.moves.is_empty() => Action::WaitForSpace,
            None => Action::Idle,
        },
    }
}

async fn run_checkpoint<D: Disk, R: Runtime>(inner: &Inner<D, R>) -> std::io::Result<()> {
    let begun = inner.rt.now();
    inner.store_pages().await;
    let asked = inner.state.borrow().checkpoint.requested;
    let outcome = checkpoint::write(inner).await?;
    if outcome == Outcome::Outdated {
        // The loss has requested another one, which is next. The batch that it has to start behind may be in flight.
        inner.work.notify();
        inner.rt.sleep(Duration::from_millis(SHORT_OF_SPACE_POLL_MS)).await;
        return Ok(());
    }
    {
        let s = &mut *inner.state.borrow_mut();
        s.checkpoint.served = asked;
        s.checkpoint.no_room = outcome == Outcome::NoRoom;
        s.checkpoint.yields_until = inner.rt.now() * 2 - begun;
        if s.is_low() {
            s.segments.drop_retained();
        }
    }
    inner.work.notify();
    inner.checkpoints.notify();
    if outcome == Outcome::NoRoom {
        tracing::warn!(shard = inner.geometry.shard, "no room for a checkpoint: delete or discard data");
        inner.rt.sleep(Duration::from_millis(SHORT_OF_SPACE_POLL_MS)).await;
    }
    Ok(())
}
