//! The rules of SCSI-3 persistent reservations, as functions of the table alone.

use levee_proto::api::{KeyRegistration, MAX_REGISTRATIONS, ReservationType, Reservations};

/// What a registration belongs to: one path of an initiator, or all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nexus {
    pub initiator: String,
    pub isid: Option<String>,
}

impl Nexus {
    pub fn owns(&self, registration: &KeyRegistration) -> bool {
        self.isid == registration.isid && self.initiator == registration.initiator
    }

    fn of(registration: &KeyRegistration) -> Nexus {
        Nexus { initiator: registration.initiator.clone(), isid: registration.isid.clone() }
    }
}

/// Something that a session is told instead of the result of its next command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attention {
    NewSession,
    Reset,
    ReservationsPreempted,
    ReservationsReleased,
    RegistrationsPreempted,
    CapacityChanged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A new key of 0 unregisters.
    Register {
        new_key: u64,
        ignores_key: bool,
        persist: bool,
    },
    Reserve(ReservationType),
    /// Without a valid type, it can only release nothing.
    Release(Option<ReservationType>),
    Clear,
    /// The type matters only if a reservation is preempted.
    Preempt {
        victim: u64,
        kind: Option<ReservationType>,
        aborts: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Conflict,
    WrongRelease,
    InvalidKey,
    InvalidType,
    TableFull,
}

/// The next table, and what follows once it is stored.
#[derive(Debug)]
pub struct Change {
    pub table: Reservations,
    pub attentions: Vec<(Nexus, Attention)>,
    /// Their pending commands must not start.
    pub aborted: Vec<Nexus>,
}

pub fn key_of(registration: &KeyRegistration) -> u64 {
    u64::from_str_radix(&registration.key, 16).unwrap_or_default()
}

/// Whether the type gives access to everybody who is registered.
pub fn admits_registrants(kind: ReservationType) -> bool {
    !matches!(kind, ReservationType::WriteExclusive | ReservationType::ExclusiveAccess)
}

/// Whether the nexus may read, or write.
pub fn allows(table: &Reservations, nexus: &Nexus, writes: bool) -> bool {
    use ReservationType::*;
    let Some(kind) = table.reservation else { return true };
    let anybody_reads = matches!(kind, WriteExclusive | WriteExclusiveRegistrantsOnly | WriteExclusiveAllRegistrants);
    let own = || table.registrations.iter().find(|one| nexus.owns(one));
    anybody_reads && !writes || own().is_some_and(|own| own.holder || admits_registrants(kind))
}

/// `key` is the one that the nexus claims to have registered.
pub fn apply(table: &Reservations, nexus: &Nexus, key: u64, action: Action) -> Result<Change, Refusal> {
    let own = table.registrations.iter().find(|one| nexus.owns(one));
    let has_key = match action {
        Action::Register { ignores_key, .. } => ignores_key || own.map_or(0, key_of) == key,
        _ => own.map(key_of) == Some(key),
    };
    if !has_key {
        return Err(Refusal::Conflict);
    }
    let is_holder = own.is_some_and(|own| own.holder);
    let mut change = Change { table: table.clone(), attentions: Vec::new(), aborted: Vec::new() };
    match action {
        Action::Register { new_key: 0, .. } if own.is_none() => return Ok(change),
        Action::Register { new_key, persist, .. } => change.register(nexus, new_key, persist)?,
        Action::Reserve(kind) if table.reservation.is_none() => change.reserve(nexus, Some(kind)),
        Action::Reserve(kind) if is_holder && table.reservation == Some(kind) => return Ok(change),
        Action::Reserve(_) => return Err(Refusal::Conflict),
        Action::Release(_) if !is_holder => return Ok(change),
        Action::Release(kind) if kind != table.reservation => return Err(Refusal::WrongRelease),
        Action::Release(_) => change.release(nexus),
        Action::Clear => {
            change.tell_others(nexus, Attention::ReservationsPreempted);
            (change.table.registrations, change.table.reservation) = (Vec::new(), None);
        }
        Action::Preempt { victim, kind, aborts } => change.preempt(nexus, victim, kind, aborts)?,
    }
    if !matches!(action, Action::Reserve(_) | Action::Release(_)) {
        change.table.generation = table.generation.wrapping_add(1);
    }
    change.table.revision = table.revision.saturating_add(1);
    Ok(change)
}

impl Change {
    fn register(&mut self, nexus: &Nexus, key: u64, persist: bool) -> Result<(), Refusal> {
        let (table, text) = (&mut self.table, format!("{key:016x}"));
        table.persist = persist;
        match table.registrations.iter().position(|one| nexus.owns(one)) {
            Some(own) if key != 0 => table.registrations[own].key = text,
            Some(own) => {
                table.registrations.remove(own);
                if !table.registrations.iter().any(|one| one.holder) {
                    self.release(nexus);
                }
            }
            None if table.registrations.len() >= MAX_REGISTRATIONS => return Err(Refusal::TableFull),
            None => {
                let (Nexus { initiator, isid }, kind) = (nexus.clone(), table.reservation);
                let holder = kind.is_some_and(ReservationType::is_held_by_all);
                table.registrations.push(KeyRegistration { initiator, isid, key: text, holder });
            }
        }
        Ok(())
    }

    fn reserve(&mut self, nexus: &Nexus, kind: Option<ReservationType>) {
        self.table.reservation = kind;
        for one in &mut self.table.registrations {
            one.holder = kind.is_some_and(|kind| kind.is_held_by_all() || nexus.owns(one));
        }
    }

    fn release(&mut self, nexus: &Nexus) {
        if self.table.reservation.is_some_and(admits_registrants) {
            self.tell_others(nexus, Attention::ReservationsReleased);
        }
        self.reserve(nexus, None);
    }

    fn preempt(
        &mut self,
        nexus: &Nexus,
        victim: u64,
        kind: Option<ReservationType>,
        aborts: bool,
    ) -> Result<(), Refusal> {
        let (before, all) = (self.table.reservation, &self.table.registrations);
        let is_held_by_all = before.is_some_and(ReservationType::is_held_by_all);
        let is_victim = |one: &KeyRegistration| victim == 0 || key_of(one) == victim;
        let takes_over = if is_held_by_all { victim == 0 } else { all.iter().any(|one| one.holder && is_victim(one)) };
        if victim == 0 && !is_held_by_all {
            return Err(Refusal::InvalidKey);
        } else if !all.iter().any(is_victim) {
            return Err(Refusal::Conflict);
        } else if takes_over && kind.is_none() {
            return Err(Refusal::InvalidType);
        }
        // SPC-4 spares the sender's own registration only if it takes the reservation over.
        for removed in self.table.registrations.extract_if(.., |one| is_victim(one) && !(takes_over && nexus.owns(one)))
        {
            self.attentions
                .extend((!nexus.owns(&removed)).then(|| (Nexus::of(&removed), Attention::RegistrationsPreempted)));
            self.aborted.extend(aborts.then(|| Nexus::of(&removed)));
        }
        if self.table.registrations.is_empty() {
            self.table.reservation = None;
        } else if takes_over {
            self.reserve(nexus, kind);
            if kind != before {
                self.tell_others(nexus, Attention::ReservationsReleased);
            }
        }
        Ok(())
    }

    fn tell_others(&mut self, nexus: &Nexus, attention: Attention) {
        let others = self.table.registrations.iter().filter(|one| !nexus.owns(one));
        self.attentions.extend(others.map(|one| (Nexus::of(one), attention)));
    }
}
