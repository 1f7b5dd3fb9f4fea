//! What happened, as operators are told: the newest events, numbered from the first one of the cluster on.
//!
//! Part of the state, so that every member tells the same, and a new leader goes on where the old one stopped. What
//! only the leader sees (a node that is not heard of any more) it proposes as a command of its own.

use crate::limits::MAX_EVENTS;
use crate::machine::level::RELEASE_0_5;
use crate::machine::state::State;
use levee_proto::api::{Event, EventKind, EventPage, Scope, Severity};

impl State {
    pub(crate) fn note(
        &mut self,
        kind: EventKind,
        severity: Severity,
        subject: impl Into<String>,
        text: impl Into<String>,
    ) {
        let at_ms = self.clock_ms();
        let (mut subject, mut text): (String, String) = (subject.into(), text.into());
        let is_renamed = kind == EventKind::Volume && self.level() >= RELEASE_0_5;
        if let Some(public) = is_renamed.then(|| self.public_name_of_hidden(&subject)).flatten() {
            (subject, text) = (public.name.into(), format!("({}) {text}", public.remark.unwrap_or_default()));
        }
        let events = &mut self.tables.events;
        events.last += 1;
        events.kept.push_back(Event { seq: events.last, at_ms, kind, severity, subject, text });
        if events.kept.len() > MAX_EVENTS {
            events.kept.pop_front();
        }
    }

    /// The usual case.
    pub(crate) fn tell(&mut self, kind: EventKind, subject: impl Into<String>, text: impl Into<String>) {
        self.note(kind, Severity::Info, subject, text);
    }

    /// At most `limit` events after the one with this number.
    pub fn events_after(&self, after: u64, limit: usize) -> EventPage {
        self.events_in(Scope::CLUSTER, after, limit)
    }

    /// The same within a scope.
    pub fn events_in(&self, scope: Scope<'_>, after: u64, limit: usize) -> EventPage {
        let events = &self.tables.events;
        let skip = usize::try_from(after.saturating_add(1).saturating_sub(events.oldest())).unwrap_or(usize::MAX);
        let later = events.kept.iter().skip(skip).filter(|event| scope.covers_subject(event.kind, &event.subject));
        let page: Vec<Event> = later.take(limit).cloned().collect();
        let next = page.last().map_or(after.min(events.last), |event| event.seq);
        EventPage { events: page, next, oldest: events.oldest(), newest: events.last }
    }

    /// The number after which the newest `count` events of a scope come.
    pub fn before_newest_events(&self, scope: Scope<'_>, count: usize) -> u64 {
        let mut own = self.tables.events.kept.iter().filter(|event| scope.covers_subject(event.kind, &event.subject));
        own.nth_back(count).map_or(0, |event| event.seq)
    }
}
