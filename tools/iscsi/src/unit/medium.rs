//! Commands at the medium, and what happens when they take long.
//!
//! A write that was submitted cannot be taken back. When it is aborted, or holds up a reset or a change of
//! reservations, it is *set aside*: all later commands for its blocks wait until it has ended. So to every initiator,
//! it has landed before the abort or the change. If this target is replaced meanwhile, the takeover decides it before
//! any block is read.

use super::denial::Denial;
use super::order::{Order, SetAside};
use super::session::Task;
use crate::clock::sleep;
use crate::cluster::Medium;
use crate::limits::{MAX_ABANDONED_READS, SET_ASIDE_AFTER};
use levee_export::limits::SECTOR;
use levee_export::{Command, Kind, Outcome};
use nix::errno::Errno;
use std::cell::Cell;
use std::rc::Rc;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::RecvError;
use tokio::task::spawn_local;

/// What shows whether the medium works.
#[derive(Default)]
pub struct Progress {
    pub submitted: Cell<u64>,
    pub completed: Cell<u64>,
    /// Of the last write, and of the last read that found data. These can be read without the meta servers.
    pub allocated: [Cell<u64>; 2],
}

pub struct Executor {
    pub medium: Rc<dyn Medium>,
    pub order: Rc<Order>,
    pub progress: Rc<Progress>,
    /// Each holds a clone until it ends.
    abandoned_reads: Rc<()>,
}

pub fn result_of(response: Result<Outcome, RecvError>) -> Result<Vec<u8>, Denial> {
    match response {
        Ok(Ok(data)) => Ok(data),
        Ok(Err(Errno::ESHUTDOWN)) | Err(_) => Err(Denial::Lost),
        Ok(Err(Errno::ENOSPC)) => Err(Denial::NoSpace),
        Ok(Err(_)) => Err(Denial::Failed),
    }
}

impl Executor {
    pub fn new(medium: Rc<dyn Medium>) -> Executor {
        Executor { medium, order: Rc::default(), progress: Rc::default(), abandoned_reads: Rc::default() }
    }

    /// Carries out one step of a command that was admitted.
    pub async fn execute(&self, task: &Task, command: Command) -> Result<Vec<u8>, Denial> {
        // The reservations that admitted it may have changed.
        if task.is_set_aside.get() && !mutant!("a command continues without its lock") {
            return Err(Denial::Busy);
        }
        let (offset, writes) = (command.offset, command.kind == Kind::Write);
        let range = command.kind.modifies().then_some(offset..offset + command.len);
        let (mut response, mut aside) = (self.medium.submit(command), None);
        self.progress.submitted.update(|count| count + 1);
        let outcome = loop {
            let may_leave = range.is_some() || Rc::strong_count(&self.abandoned_reads) <= MAX_ABANDONED_READS;
            let is_abandoned = tokio::select! {
                biased;
                outcome = &mut response => break outcome,
                () = abandoned(task, range.is_some()), if may_leave => true,
                () = self.order.overdue(task.place.get()), if !task.is_set_aside.get() => false,
            };
            aside = aside.or_else(|| range.clone().map(|range| self.order.set_aside(range)));
            if is_abandoned {
                self.leave(response, aside);
                return Err(Denial::Aborted);
            }
            task.is_set_aside.set(true);
            self.order.release(task.place.get());
        };
        self.progress.completed.update(|count| count + 1);
        let data = result_of(outcome)?;
        if writes || data.iter().take(SECTOR as usize).any(|byte| *byte != 0) {
            self.progress.allocated[usize::from(!writes)].set(offset);
        }
        Ok(data)
    }

    fn leave(&self, response: Receiver<Outcome>, aside: Option<SetAside>) {
        let (progress, counted) = (self.progress.clone(), aside.is_none().then(|| self.abandoned_reads.clone()));
        spawn_local(async move {
            drop((response.await, aside, counted));
            progress.completed.update(|count| count + 1);
        });
    }
}

/// A read cannot land late, so its abort does not wait. A write usually ends soon.
async fn abandoned(task: &Task, modifies: bool) {
    task.aborted().await;
    if modifies {
        sleep(SET_ASIDE_AFTER).await;
    }
}
