//! Tells what begins and what ends, as events.
//!
//! What has been told is part of the state ([`levee_meta_state`]): a new leader compares with it what it finds. It ends
//! nothing before it can have heard of everybody.

use super::packs::PACKS;
use super::view::View;
use super::{credentials, derive};
use crate::Moment;
use crate::limits::{LINK_PATIENCE, SETTLE};
use crate::observed::reports::one_line;
use levee_meta_state::limits::{MAX_NOTES, MAX_TOLD};
use levee_meta_state::{Command, ConditionChange, Note};
use levee_proto::DiskId;
use levee_proto::api::{
    Condition, ConditionKey, ConditionWord, DiskState, EventKind, Members, REPLICATION_SUBJECT, Severity, VERSIONS,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What is remembered from one look to the next, within a term.
#[derive(Default)]
pub struct Teller {
    /// When this term's first look was.
    begun: Option<Moment>,
    /// What has changed and is not told yet: since when.
    pending: BTreeMap<ConditionKey, Moment>,
}

impl Teller {
    pub fn tell(&mut self, view: &View<'_>, members: &Members, commands: &mut Vec<Command>) {
        if self.begun.is_none() {
            commands.push(Command::Note(vec![leads(members)]));
        }
        let begun = *self.begun.get_or_insert(view.now);
        let found: BTreeMap<ConditionKey, Condition> =
            derive(view, members).into_iter().map(|c| (c.key(), c)).collect();
        let told: BTreeSet<ConditionKey> = view.state.told_conditions().map(|(key, _)| key.clone()).collect();
        let new = found.keys().filter(|key| !told.contains(*key)).cloned();
        let gone = told.iter().filter(|key| !found.contains_key(*key)).cloned();
        let changed: BTreeSet<ConditionKey> = new.chain(gone).collect();
        self.pending.retain(|key, _| changed.contains(key));
        let knows_all = view.now.saturating_duration_since(begun) >= view.observed.down_after() + LINK_PATIENCE;
        let mut change = ConditionChange::default();
        let room = MAX_TOLD.saturating_sub(told.len()).min(MAX_TOLD / 2);
        for key in changed {
            let since = *self.pending.entry(key.clone()).or_insert(view.now);
            let begins = found.contains_key(&key);
            let ripe = view.now.saturating_duration_since(since) >= patience(key.kind, key.word, begins);
            match found.get(&key) {
                Some(condition) if ripe && change.began.len() < room => {
                    change.notes.extend(began(view, condition));
                    change.began.push(key);
                }
                None if ripe && (knows_all || is_surely_over(view, &key)) => {
                    change.notes.extend(ended(view, &key, members));
                    change.ended.push(key);
                }
                _ => {}
            }
        }
        change.ended.truncate(MAX_TOLD / 2);
        change.notes.truncate(MAX_NOTES);
        if !(change.began.is_empty() && change.ended.is_empty()) {
            commands.push(Command::Conditions(change));
        }
    }
}

/// That a node is up is known as soon as it is heard of, however new this leader is.
fn is_surely_over(view: &View<'_>, key: &ConditionKey) -> bool {
    let is_up = || view.state.node_named(&key.subject).is_some_and(|id| view.is_up(id));
    key.kind == EventKind::Node && matches!(key.word, ConditionWord::Down | ConditionWord::Stopped) && is_up()
}

fn leads(members: &Members) -> Note {
    let subject = members.leader.to_string();
    Note { kind: EventKind::Member, severity: Severity::Info, subject, text: "leads the meta servers now".into() }
}

/// How long a change must last before it is told: what comes and goes in a moment is no news.
fn patience(kind: EventKind, word: ConditionWord, begins: bool) -> Duration {
    use ConditionWord::*;
    match word {
        Degraded | Slow | Waiting | Opening | Behind | Silent | Leaving | NoPlace => SETTLE,
        Down if kind == EventKind::Volume => SETTLE,
        Failed | Unfit | Unknown if kind == EventKind::Repair => SETTLE,
        Stalled | Full | Filling if !begins => SETTLE,
        _ => Duration::ZERO,
    }
}

/// What operators have done themselves, and what has events of its own, is not told once more.
fn is_told(kind: EventKind, word: ConditionWord) -> bool {
    use ConditionWord::*;
    match kind {
        EventKind::Maintenance | EventKind::Rebalance => false,
        EventKind::Cluster if word == Opening => false,
        EventKind::Volume => matches!(word, Down | Unserved | Stalled | Waiting | Full | Lost),
        _ => !matches!(word, Draining | Dead | Doubled | Awaited | Leaving | Learning | Unknown),
    }
}

fn began(view: &View<'_>, condition: &Condition) -> Option<Note> {
    let Condition { kind, subject, word, severity, text, doing, .. } = condition;
    if !is_told(*kind, *word) {
        return None;
    }
    use ConditionWord::*;
    let explained = matches!(word, Partitioned | Slow | Flapping | Unfit | Stalled);
    let why = doing.first().filter(|_| explained).map(|why| format!(": {why}")).unwrap_or_default();
    // The event names its subject before its text.
    let group = subject.strip_prefix(REPLICATION_SUBJECT).map(|name| format!("replication group {name}"));
    let prefix = group.or_else(|| credentials::is_subject(subject).then(|| subject.clone()));
    let text = prefix.and_then(|prefix| text.strip_prefix(&prefix)).unwrap_or(text);
    let shown = view.state.public_name_of_hidden(subject).map_or_else(|| subject.clone(), |name| name.to_string());
    let names = ["node", "volume", "disk", "meta server", "cluster"].map(|what| format!("{what} {shown}"));
    let text = text.strip_prefix("the trash").unwrap_or(text);
    let rest =
        names.iter().find_map(|name| text.strip_prefix(name.as_str())).unwrap_or(text).trim_start_matches([' ', ':']);
    // What daemons say may be of several lines.
    let differ = if (*kind, subject.as_str()) == (EventKind::Cluster, VERSIONS) { "differ: " } else { "" };
    let text = one_line(&format!("{differ}{rest}{why}"));
    Some(Note { kind: *kind, severity: *severity, subject: subject.clone(), text })
}

/// What is said when it is over; nothing of what is not there any more.
fn ended(view: &View<'_>, key: &ConditionKey, members: &Members) -> Option<Note> {
    let ConditionKey { kind, subject, word } = key;
    let is_there = match kind {
        // A node that has gone down is not stable, fast or reachable again.
        EventKind::Node => view.state.node_named(subject).is_some_and(|id| !view.is_down(id)),
        EventKind::Disk => subject.parse().is_ok_and(|id| view.state.disk(DiskId(id)).is_some()),
        EventKind::Volume => view.state.volume_named(subject).is_ok(),
        _ => true,
    };
    let is_of_packs = *kind == EventKind::Repair && subject == PACKS;
    let text = match subject.strip_prefix(REPLICATION_SUBJECT) {
        Some(group) => {
            let is_current = view.state.replication_group(group, view.now_ms).is_ok_and(|group| !group.is_behind);
            (*word == ConditionWord::Behind && is_current).then_some("has caught up")
        }
        None if credentials::is_subject(subject) => None,
        None if is_of_packs => over_for_packs(*word),
        None => is_there.then(|| outcome(view, key, members).or_else(|| over(*kind, *word))).flatten(),
    }?;
    is_told(*kind, *word).then(|| Note {
        kind: *kind,
        severity: Severity::Info,
        subject: subject.clone(),
        text: text.into(),
    })
}

/// What has become of the subject, if its condition has ended without a recovery.
fn outcome(view: &View<'_>, key: &ConditionKey, members: &Members) -> Option<&'static str> {
    use ConditionWord::*;
    let (state, subject) = (view.state, &key.subject);
    match (key.kind, key.word) {
        (EventKind::Disk, Failed | Down) => {
            (state.disk(DiskId(subject.parse().ok()?))?.state() == DiskState::Dead).then_some("was declared dead")
        }
        (EventKind::Volume, Down | Unserved) => {
            state.volume(state.volume_id(subject).ok()?)?.user().is_none().then_some("is detached")
        }
        (EventKind::Member, Failed | Unfit) => {
            members.members.iter().all(|member| member.id.to_string() != *subject).then_some("was removed")
        }
        _ => None,
    }
}

fn over_for_packs(word: ConditionWord) -> Option<&'static str> {
    match word {
        ConditionWord::Degraded => Some("no unserved volume lacks fragments any more"),
        ConditionWord::NoPlace => Some("all cold policies can be satisfied again"),
        _ => None,
    }
}

fn over(kind: EventKind, word: ConditionWord) -> Option<&'static str> {
    use ConditionWord::*;
    Some(match (kind, word) {
        (EventKind::Node, Down | Stopped | Unfit) => "is up",
        (EventKind::Node, Partitioned) => "is reachable again",
        (EventKind::Node, Slow) => "answers in time again",
        (EventKind::Node, Flapping) => "is stable again",
        (EventKind::Link, Cut) => "the two reach each other again",
        (EventKind::Disk, Failed | Down) => "works again",
        (EventKind::Cluster, Running) => "are equal again",
        (EventKind::Cluster, Unfit) => "are compatible again",
        (EventKind::Cluster, Failed) => "can be unwrapped again",
        (_, Full) => "has room again",
        (EventKind::Capacity, Filling) => "is below the warning level again",
        (EventKind::Volume, Down | Unserved) => "is served again",
        (EventKind::Volume, Stalled) => "its guest's requests are answered again",
        (EventKind::Volume, Waiting) => "has enough copies to be read and written again",
        (EventKind::Volume, Lost) => "no longer reports unreadable data",
        (EventKind::Snapshot, Behind) => "is no longer overdue",
        (EventKind::Cluster, Behind) => "no longer has an overdue backup",
        (EventKind::Repair, Held) => "repair resumes",
        (EventKind::Repair, Degraded) => "all chunks have all their copies",
        (EventKind::Repair, Unfit) => "copies and fragments are spread again",
        (EventKind::Repair, NoPlace) => "copies can be re-replicated again",
        (EventKind::Member, Failed) => "can unwrap the keys again",
        (EventKind::Member, Silent) => "answers again",
        (EventKind::Member, Behind) => "has caught up with the log",
        (EventKind::Member, Unfit) => "is a voter again",
        _ => return None,
    })
}
