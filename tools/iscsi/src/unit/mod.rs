//! A logical unit: one volume and all of its sessions. It knows no protocol.
//!
//! Invariants:
//! - Aborts, unit attentions and reservations are checked when a command starts, with its lock held. Reservations
//!   change under the lock of the whole unit. So no write of a preempted initiator is seen to land after the
//!   preemption: it has ended, or is set aside (see `medium`).
//! - The table in memory is the one that the meta servers have. While that is in doubt, no command starts.
//! - A login that replaces a session, and a reset, complete only when the affected commands have ended, are set
//!   aside, or cannot start.
//! - What is said about reservations is confirmed, like a read: this target may have been replaced.

mod denial;
mod medium;
mod order;
pub mod reservations;
mod session;

pub use denial::Denial;
pub use order::{Lock, Permit};
pub use session::{Session, Task};

use crate::cluster::{Claim, Medium, Tenure};
use crate::limits::{CHANGE_TIME, MAX_PATHS};
use levee_export::limits::SECTOR;
use levee_export::{Command, Kind, Outcome};
use levee_proto::api::{DiskIdentity, ExportedVolume, InitiatorAccess, Reservations};
use medium::{Executor, Progress, result_of};
use reservations::{Action, Attention, Nexus, Refusal, admits_registrants, allows};
use std::cell::{Cell, Ref, RefCell};
use std::ops::Range;
use std::rc::Rc;
use tokio::sync::Mutex;
use tokio::sync::oneshot::Receiver;
use tokio::time::timeout;

/// What reservations have to allow for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    Nothing,
    /// Only a RESERVE of another initiator excludes it.
    Status,
    /// It reads or changes persistent reservations, which any RESERVE excludes.
    Table,
    Read,
    Write,
}

pub struct Unit {
    /// The name of its target.
    pub name: String,
    pub identity: DiskIdentity,
    pub medium: Rc<dyn Medium>,
    pub tenure: Rc<dyn Tenure>,
    executor: Executor,
    table: RefCell<Reservations>,
    /// Who holds a reservation of SCSI-2. It ends with a reset, or with its sessions.
    reserved_by: RefCell<Option<Nexus>>,
    /// Oldest first.
    sessions: RefCell<Vec<Rc<Session>>>,
    /// The size that sessions know of.
    size: Cell<u64>,
    /// A flush that shows that earlier targets are fenced; `None` once it has. It is the first command, so that it
    /// does not queue behind the writes that a preemption is to stop.
    settling: Mutex<Option<Receiver<Outcome>>>,
    is_closed: Cell<bool>,
}

/// Sessions.
impl Unit {
    pub fn new(volume: &ExportedVolume, Claim { medium, tenure, reservations }: Claim) -> Unit {
        let name = volume.target.clone();
        let number = name.rsplit(':').next().and_then(|hex| u128::from_str_radix(hex, 16).ok()).unwrap_or_default();
        let identity = volume.identity.clone().unwrap_or_else(|| DiskIdentity::of_unit(number));
        let (reserved_by, sessions, is_closed) = Default::default();
        let (table, size) = (RefCell::new(reservations), Cell::new(medium.size()));
        let settling = Mutex::new(Some(medium.submit(Command::new(Kind::Flush, 0, 0))));
        let executor = Executor::new(medium.clone());
        Unit { name, identity, medium, tenure, executor, table, reserved_by, sessions, size, settling, is_closed }
    }

    pub fn progress(&self) -> &Progress {
        &self.executor.progress
    }

    /// The sessions that have not ended.
    pub fn sessions(&self) -> Vec<Rc<Session>> {
        let mut sessions = self.sessions.borrow_mut();
        sessions.retain(|session| !session.has_ended());
        self.reserved_by.borrow_mut().take_if(|holder| sessions.iter().all(|session| session.nexus != *holder));
        sessions.clone()
    }

    /// Begins a session, which replaces one with the same `isid`. `None`: the unit is closed, or the access has ended.
    pub async fn join(
        &self,
        access: InitiatorAccess,
        isid: String,
        is_allowed: impl Fn() -> bool,
    ) -> Option<Rc<Session>> {
        let nexus = Nexus { initiator: access.name.clone(), isid: (!access.by_name).then_some(isid) };
        loop {
            if self.is_closed() || !is_allowed() {
                return None;
            }
            let mut own = self.sessions();
            own.retain(|other| other.nexus.initiator == nexus.initiator);
            let surplus = (own.len() + 1).saturating_sub(MAX_PATHS);
            let is_replaced = |other: &Session| other.nexus == nexus && !access.by_name || other.access != access;
            own.iter()
                .enumerate()
                .filter(|(at, other)| *at < surplus || is_replaced(other))
                .for_each(|(_, it)| it.close());
            // Some initiators take a new session id when they reconnect.
            let is_ending =
                |other: &Rc<Session>| other.is_closed() && !mutant!("a login does not wait for the old session");
            let Some(ending) = own.into_iter().find(is_ending) else { break };
            ending.drained().await;
        }
        let session = Rc::new(Session::new(nexus, access));
        self.sessions.borrow_mut().push(session.clone());
        Some(session)
    }

    /// Closes all sessions, and accepts no more.
    pub fn close(&self) {
        self.is_closed.set(true);
        self.sessions().iter().for_each(|session| session.close());
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    /// Two sessions of one nexus exist while QEMU migrates, and when it has given up a connection that still looks
    /// alive. In both cases, the older one is over when the newer one writes.
    async fn become_sole_writer(&self, session: &Rc<Session>) {
        let mut older = self.sessions();
        older.truncate(older.iter().position(|other| Rc::ptr_eq(other, session)).unwrap_or(0));
        older.retain(|other| other.nexus == session.nexus && !mutant!("an older session of a name goes on writing"));
        older.iter().for_each(|other| other.close());
        for other in older {
            other.drained().await;
        }
        session.is_sole_writer.set(true);
    }

    /// Aborts the commands of all sessions, and waits for those that have started.
    pub async fn abort_all(&self) -> Permit<'_> {
        self.sessions().iter().for_each(|session| session.abort_all());
        let lock = if mutant!("a reset does not wait for other sessions") { Lock::NO_BLOCKS } else { Lock::Unit };
        self.executor.order.acquire(lock, false).await
    }

    /// Persistent reservations survive this.
    pub async fn reset(&self) {
        let _permit = self.abort_all().await;
        self.reserved_by.take();
        self.sessions().iter().for_each(|session| session.tell(Attention::Reset));
    }
}

/// Commands.
impl Unit {
    /// Waits for the command's turn, and starts it if it may run.
    pub async fn admit(&self, task: &Task, needs: Needs, lock: Lock) -> Result<Permit<'_>, Denial> {
        let session = &task.session;
        if (needs == Needs::Write || lock == Lock::Unit) && !session.is_sole_writer.get() && !task.is_given_up() {
            self.become_sole_writer(session).await;
        }
        let permit = tokio::select! {
            biased;
            permit = self.executor.order.acquire(lock, needs == Needs::Write) => permit,
            () = task.aborted() => return Err(Denial::Aborted),
        };
        task.place.set(permit.number);
        if !task.start() {
            return Err(Denial::Aborted);
        }
        if let Some(attention) = self.take_attention(session) {
            return Err(Denial::Attention(attention));
        }
        if !self.may(&session.nexus, needs) {
            drop(permit);
            self.confirm(task).await?;
            return Err(Denial::Refused(Refusal::Conflict));
        }
        Ok(permit)
    }

    pub fn take_attention(&self, session: &Session) -> Option<Attention> {
        if self.size.replace(self.medium.size()) != self.size.get() {
            self.sessions().iter().for_each(|session| session.tell(Attention::CapacityChanged));
        }
        session.attentions.borrow_mut().pop_first()
    }

    fn may(&self, nexus: &Nexus, needs: Needs) -> bool {
        if self.reserved_by.borrow().is_some() {
            // Its holder may have gone.
            self.sessions();
        }
        match (needs, &*self.reserved_by.borrow()) {
            (Needs::Nothing, _) | (Needs::Status | Needs::Table, None) => true,
            (Needs::Table, Some(_)) => false,
            (_, Some(holder)) => holder == nexus,
            (_, None) => allows(&self.table.borrow(), nexus, needs == Needs::Write),
        }
    }

    /// The caller holds a permit.
    pub async fn execute(&self, task: &Task, command: Command) -> Result<Vec<u8>, Denial> {
        self.executor.execute(task, command).await
    }

    pub async fn read(&self, task: &Task, range: Range<u64>) -> Result<Vec<u8>, Denial> {
        self.execute(task, Command::new(Kind::Read, range.start, range.end - range.start)).await
    }

    /// Succeeds if no later target had changed the reservations when it was called. Such a target fences all chunks
    /// first, so any read shows that. A block counts as lost only after all replicas have responded.
    pub async fn confirm(&self, task: &Task) -> Result<(), Denial> {
        match self.read(task, 0..SECTOR).await {
            Ok(_) | Err(Denial::Failed) => Ok(()),
            Err(denial) => Err(denial),
        }
    }
}

/// Reservations.
impl Unit {
    pub fn reservations(&self) -> Ref<'_, Reservations> {
        self.table.borrow()
    }

    pub async fn change_reservations(&self, task: &Task, key: u64, action: Action) -> Result<(), Denial> {
        // Other commands go on while the cluster is unreachable, so that is found out before they are held back.
        timeout(CHANGE_TIME, self.prepare_change()).await.map_err(|_| Denial::Busy)??;
        let lock = if mutant!("a change of reservations does not wait for writes") {
            Lock::Exclusive(u64::MAX - 1..u64::MAX)
        } else {
            Lock::Unit
        };
        let _permit = self.admit(task, Needs::Table, lock).await?;
        let change = reservations::apply(&self.table.borrow(), &task.session.nexus, key, action);
        let change = change.map_err(Denial::Refused)?;
        if change.table != *self.table.borrow() && self.tenure.commit(&change.table).await.is_err() {
            self.close();
            return Err(Denial::Lost);
        }
        self.table.replace(change.table);
        for session in self.sessions() {
            change.attentions.iter().filter(|(nexus, _)| *nexus == session.nexus).for_each(|(_, it)| session.tell(*it));
            if change.aborted.contains(&session.nexus) {
                session.abort_all();
            }
        }
        Ok(())
    }

    async fn prepare_change(&self) -> Result<(), Denial> {
        // An earlier target would go on with the old table until its gateway is fenced.
        let mut settling = self.settling.lock().await;
        if let Some(flush) =
            settling.as_mut().filter(|_| !mutant!("reservations change before earlier targets are fenced"))
        {
            let flushed = result_of(flush.await);
            *settling = flushed.is_err().then(|| self.medium.submit(Command::new(Kind::Flush, 0, 0)));
            flushed?;
        }
        drop(settling);
        self.tenure.confirm().await.map_err(|_| Denial::Busy)
    }

    /// RESERVE or RELEASE of SCSI-2. While there are registrations, they change nothing.
    pub async fn reserve(&self, task: &Task, reserves: bool) -> Result<(), Denial> {
        let needs = if reserves { Needs::Status } else { Needs::Nothing };
        let (_permit, nexus) = (self.admit(task, needs, Lock::Unit).await?, &task.session.nexus);
        self.confirm(task).await?;
        let table = self.table.borrow();
        if !table.registrations.is_empty() {
            let own = table.registrations.iter().find(|one| nexus.owns(one));
            let has_access = own.is_some_and(|own| own.holder || table.reservation.is_some_and(admits_registrants));
            return if has_access { Ok(()) } else { Err(Denial::Refused(Refusal::Conflict)) };
        }
        let mut holder = self.reserved_by.borrow_mut();
        if reserves || holder.as_ref() == Some(nexus) {
            *holder = reserves.then(|| nexus.clone());
        }
        Ok(())
    }
}
