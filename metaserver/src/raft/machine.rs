//! The replicated state in memory, moved by committed log entries only, and its snapshots.

use super::batch::Batch;
use super::database::{self, Database};
use super::level::{check_level, entry_level};
use super::log::io_error;
use super::recent_changes::Ring;
use super::snapshot_file::{Snapshot, SnapshotData};
use super::snapshot_folder::Snapshots;
use super::{Entry, LogId, Membership, Meta, Types};
use anyhow::Context;
use futures_util::{Stream, StreamExt};
use levee_meta_state::{Change, Frozen, Outcome, State, Thing};
use levee_proto::NodeId;
use levee_proto::api::{Changes, Intent, StateMark};
use levee_proto::meta_backup::Origin;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::SnapshotMetaOf;
use openraft::{EntryPayload, RaftSnapshotBuilder};
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::watch;
use uuid::Uuid;

/// Entries that are applied before those who wait for a change are woken.
const APPLIED_AT_ONCE: usize = 256;

/// The state as this member has applied it. Others only read it.
#[derive(Clone)]
pub struct Replicated {
    inner: Arc<RwLock<Inner>>,
    /// Revisions of the intents that somebody waits for. Each has its own: hundreds of nodes wait, and most changes are
    /// for one of them.
    intents: Arc<Mutex<BTreeMap<NodeId, watch::Sender<u64>>>>,
    /// Log index that the state has reached.
    reached: watch::Sender<u64>,
    changes: Arc<Mutex<Ring>>,
}

#[derive(Clone)]
struct Inner {
    state: State,
    applied: Option<LogId>,
    membership: Membership,
}

impl Inner {
    fn empty() -> Inner {
        Inner { state: State::before_the_log(), applied: None, membership: Membership::default() }
    }

    fn at(meta: &Meta, state: State) -> Inner {
        Inner { state, applied: meta.last_log_id, membership: meta.last_membership.clone() }
    }

    /// What a snapshot of this moment is called.
    fn meta(&self) -> Meta {
        let id = |id: LogId| format!("{}-{}-{}", id.leader_id.term, id.leader_id.node_id, id.index);
        Meta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
            snapshot_id: self.applied.map_or_else(|| "0".to_string(), id),
        }
    }

    /// Answers with what came of its commands, and what they changed.
    fn enter(&mut self, entry: Entry) -> (Vec<Outcome>, Vec<Thing>) {
        let entered = match entry.payload {
            EntryPayload::Blank => Default::default(),
            EntryPayload::Normal(batch) => {
                let outcomes = self.apply(&batch);
                let pairs = batch.commands.iter().zip(&outcomes);
                let done = pairs.filter_map(|(command, outcome)| Some((command, outcome.as_ref().ok()?)));
                let things = done.flat_map(|(command, answer)| command.things(answer, &self.state)).collect();
                (outcomes, things)
            }
            EntryPayload::Membership(membership) => {
                self.membership = Membership::new(Some(entry.log_id), membership);
                Default::default()
            }
        };
        self.applied = Some(entry.log_id);
        entered
    }

    fn apply(&mut self, batch: &Batch) -> Vec<Outcome> {
        self.state.raise_level(batch.level);
        self.state.set_clock(batch.at_ms);
        batch.commands.iter().map(|command| self.state.apply(command)).collect()
    }
}

impl Replicated {
    /// Looks at the state; quick, because commits wait meanwhile.
    pub fn read<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.lock().state)
    }

    /// What a node should do, and how much of the log that comes of; none if there is no such node.
    /// `known_peers`: as [`State::intent`] has it.
    pub fn intent(&self, node: NodeId, known_peers: u64) -> Option<Intent> {
        let inner = self.lock();
        let mut intent = inner.state.intent(node, known_peers)?;
        intent.state.applied = inner.applied.map_or(0, |id| id.index);
        Some(intent)
    }

    /// The current state with its log position; none before the cluster is founded.
    pub fn freeze_for_backup(&self, created_ms: u64) -> Option<(Origin, Frozen)> {
        let inner = self.lock();
        let (cluster, last) = (inner.state.cluster()?, inner.applied?);
        Some((Origin { cluster, created_ms, term: last.leader_id.term, index: last.index }, inner.state.freeze()))
    }

    /// Whether a daemon knows of a state that this one does not go on from.
    pub fn is_older_than(&self, seen: &StateMark) -> bool {
        let inner = self.lock();
        inner.state.is_older_than(seen, inner.applied.map_or(0, |id| id.index))
    }

    /// Returns once the node's intent has another revision than `after`, or there is no such node.
    pub async fn intent_moved(&self, node: NodeId, after: u64) {
        let mut revision = {
            let mut intents = self.intents.lock().unwrap_or_else(PoisonError::into_inner);
            let Some(now) = self.read(|state| state.intent_revision(node)) else { return };
            intents.entry(node).or_insert_with(|| watch::Sender::new(now)).subscribe()
        };
        // The sender is dropped with the node.
        let _ = revision.wait_for(|now| *now != after).await;
    }

    /// What changed after a revision, of what this member has applied.
    pub fn changes_after(
        &self,
        after: Option<u64>,
        is_wanted: impl Fn(&levee_proto::api::Change) -> bool,
        limit: usize,
    ) -> Changes {
        self.changes().after(after, is_wanted, limit)
    }

    /// Wakes whenever something was applied.
    pub fn moves(&self) -> watch::Receiver<u64> {
        self.reached.subscribe()
    }

    // An entry's changes are noted whole or not at all.
    fn changes(&self) -> MutexGuard<'_, Ring> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn applied(&self) -> Option<LogId> {
        self.lock().applied
    }

    /// Who is in the group by the newest committed word, and that word's log index.
    pub fn membership(&self) -> Membership {
        self.lock().membership.clone()
    }

    /// Returns once the state shows the log up to this index.
    pub fn reach(&self, index: u64) -> impl Future<Output = ()> + use<> {
        let mut reached = self.reached.subscribe();
        async move {
            // The sender lives as long as the state does.
            let _ = reached.wait_for(|now| *now >= index).await;
        }
    }

    /// Tells who waits for something.
    fn changed(&self) {
        let index = self.lock().applied.map_or(0, |id| id.index);
        self.reached.send_replace(index);
        let mut intents = self.intents.lock().unwrap_or_else(PoisonError::into_inner);
        self.read(|state| {
            intents.retain(|node, told| match state.intent_revision(*node) {
                Some(now) if told.receiver_count() > 0 => {
                    told.send_if_modified(|told| std::mem::replace(told, now) != now);
                    true
                }
                _ => false,
            });
        });
    }

    // The state machine does not panic half-way through a command: a poisoned lock guards a whole state.
    fn lock(&self) -> RwLockReadGuard<'_, Inner> {
        self.inner.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_mut(&self) -> RwLockWriteGuard<'_, Inner> {
        self.inner.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What a member's log comes to.
pub struct Replay {
    pub state: State,
    pub last: LogId,
    pub membership: Membership,
}

/// What openraft drives.
pub struct Machine {
    shared: Replicated,
    database: Database,
    snapshots: Snapshots,
    /// The newest level that this member knows.
    level: u32,
}

impl Machine {
    /// Starts from the newest snapshot; openraft applies the log behind it.
    pub fn load(database: Database, snapshots: Snapshots, level: u32) -> anyhow::Result<Machine> {
        let mut inner = Inner::empty();
        let newest = database.get::<Meta>(database::SNAPSHOT_META)?;
        if let Some(meta) = &newest {
            let state = match database.get_bytes(database::SNAPSHOT)? {
                // Earlier versions kept it in the database.
                Some(bytes) => levee_format::parse("the snapshot in meta.redb", &bytes)?,
                None => snapshots.read(meta).map_err(|error| {
                    if levee_format::may_be_newer(error.as_ref()) { error } else { error.context(DAMAGED) }
                })?,
            };
            inner = Inner::at(meta, state);
            check_level(inner.state.level(), level)?;
        }
        snapshots.tidy(newest.as_ref(), true).context("cannot remove old snapshots")?;
        let reached = inner.applied.map_or(0, |id| id.index);
        let shared = Replicated {
            inner: Arc::new(RwLock::new(inner)),
            intents: Arc::default(),
            reached: watch::Sender::new(reached),
            changes: Arc::new(Mutex::new(Ring::begin(reached))),
        };
        Ok(Machine { shared, database, snapshots, level })
    }

    /// The state with all of the log applied, committed or not. None if the log is empty.
    pub fn replay(&self) -> anyhow::Result<Option<Replay>> {
        let mut inner = self.shared.lock().clone();
        let first = inner.applied.map_or(0, |id| id.index + 1);
        for entry in self.database.entries(first..)? {
            inner.enter(entry);
        }
        Ok(inner.applied.map(|last| Replay { state: inner.state, last, membership: inner.membership }))
    }

    /// Which cluster this is, be it that only the log says so, whose commitment is not known yet.
    pub fn cluster(&self) -> Option<Uuid> {
        let applied = self.shared.read(State::cluster);
        applied.or_else(|| self.replay().ok()??.state.cluster())
    }

    pub fn replicated(&self) -> Replicated {
        self.shared.clone()
    }
}

const DAMAGED: &str = "the directory is damaged: restore a copy of it, or empty it and re-add this member with \
`levee meta replace`";

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        let inner = self.shared.lock();
        Ok((inner.applied, inner.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let mut groups = entries.ready_chunks(APPLIED_AT_ONCE);
        while let Some(group) = groups.next().await {
            let mut responses = Vec::new();
            for item in group {
                let (entry, responder) = item?;
                check_level(entry_level(&entry), self.level).map_err(io_error)?;
                let (index, mut inner) = (entry.log_id.index, self.shared.lock_mut());
                let (outcomes, things) = inner.enter(entry);
                self.shared.changes().note(index, things);
                responses.extend(responder.map(|responder| (responder, outcomes)));
            }
            self.shared.changed();
            for (responder, outcomes) in responses {
                responder.send(outcomes);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let inner = self.shared.lock();
        Builder {
            frozen: Some(inner.state.freeze()),
            meta: inner.meta(),
            database: self.database.clone(),
            snapshots: self.snapshots.clone(),
        }
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<Types>, (meta, file): SnapshotData) -> io::Result<()> {
        // It was looked through before openraft heard of it: see `receive`.
        let (state, path) = file.into_checked().context("a snapshot that was not checked").map_err(io_error)?;
        let inner = Inner::at(&meta, state);
        check_level(inner.state.level(), self.level).map_err(io_error)?;
        self.snapshots.publish(&self.database, path, &meta).await.map_err(io_error)?;
        *self.shared.changes() = Ring::begin(meta.last_log_id.map_or(0, |id| id.index));
        *self.shared.lock_mut() = inner;
        self.shared.changed();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let newest = self.snapshots.newest(&self.database).await.map_err(io_error)?;
        Ok(newest.map(|(meta, file)| file.into_snapshot(meta)))
    }
}

/// The state at one moment, on its way into a snapshot.
pub struct Builder {
    frozen: Option<Frozen>,
    meta: Meta,
    database: Database,
    snapshots: Snapshots,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let meta = self.meta.clone();
        let build = async {
            let frozen = self.frozen.take().context("this snapshot was built already")?;
            let (snapshots, named) = (self.snapshots.clone(), meta.clone());
            let partial = tokio::task::spawn_blocking(move || snapshots.write(&named, &frozen)).await??;
            // One that the leader sent meanwhile may be newer.
            self.snapshots.publish(&self.database, partial, &meta).await?;
            let newest = self.snapshots.newest(&self.database).await?;
            let (meta, file) = newest.context("the snapshot that was built is gone")?;
            anyhow::Ok(file.into_snapshot(meta))
        };
        build.await.map_err(io_error)
    }
}
