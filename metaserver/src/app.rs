//! What request handlers work with.

use crate::args::Args;
use crate::clock;
use crate::keys::ProjectKeys;
use crate::measurement::Meter;
use crate::raft::Barrier;
use crate::raft::Proposer;
use crate::raft::{Contact, Directory, Network, Raft, Replicated, Types};
use crate::traffic::counts::Requests;
use crate::traffic::rates::Limiter;
use levee_client::DaemonHttp;
use levee_leader::Moment;
use levee_leader::observed::load_history::History;
use levee_leader::observed::reports::Observed;
use levee_leader::policy::Policy;
use levee_meta_state::{MIN_LEVEL, State};
use levee_proto::VolumeId;
use levee_proto::api::{Problem, Roster};
use openraft::RaftMetrics;
use openraft::rt::WatchReceiver;
use openraft::type_config::alias::WatchReceiverOf;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::watch;

/// One member.
pub struct App {
    pub id: u64,
    /// Where this member says that it is.
    pub url: String,
    pub network: Network,
    /// When a leader was heard last.
    pub contact: Contact,
    /// Held by who changes the group: one at a time.
    pub membership: tokio::sync::Mutex<()>,
    pub raft: Raft,
    pub replicated: Replicated,
    pub proposer: Proposer,
    pub barrier: Barrier,
    /// To call other daemons.
    pub http: DaemonHttp,
    /// The roster that was made last, which every node asks for.
    pub roster: Mutex<Arc<Roster>>,
    /// Nodes that say that the state is outdated, each with that generation and its certificate's serial number.
    pub doubters: Mutex<BTreeMap<String, (u64, u64)>>,
    /// Becomes true when the process should end.
    pub stopping: watch::Receiver<bool>,
    pub policy: Policy,
    pub keys: ProjectKeys,
    pub limiter: Limiter,
    pub requests: Requests,
    /// How many failovers this member has decided.
    pub failovers: AtomicU64,
    /// The volumes that this leader does not fail over any more.
    pub held_failovers: Mutex<Vec<VolumeId>>,
    pub space: Meter,
    observed: Mutex<Observed>,
    history: Mutex<History>,
    /// Why repair is suspended, if it is.
    held: Mutex<Option<String>>,
}

pub type RaftWatch = WatchReceiverOf<Types, RaftMetrics<Types>>;

/// This member's part in the consensus.
pub struct Consensus {
    pub raft: Raft,
    pub replicated: Replicated,
}

impl App {
    pub fn new(
        url: String,
        network: Network,
        contact: Contact,
        args: &Args,
        Consensus { raft, replicated }: Consensus,
        stopping: watch::Receiver<bool>,
    ) -> App {
        let (own, policy) = (network.directory.own, args.policy());
        App {
            id: own.id,
            url,
            proposer: Proposer::start(raft.clone(), replicated.clone(), own.level),
            barrier: Barrier::start(raft.clone(), network.clone(), replicated.clone()),
            http: network.http.clone(),
            network,
            contact,
            membership: Default::default(),
            raft,
            replicated,
            roster: Mutex::default(),
            doubters: Mutex::default(),
            stopping,
            policy,
            keys: ProjectKeys::new(args.providers.clone()),
            limiter: Limiter::new(args.rates()),
            requests: Requests::default(),
            failovers: AtomicU64::default(),
            held_failovers: Mutex::default(),
            space: Meter::default(),
            held: Mutex::default(),
            history: Mutex::default(),
            observed: Mutex::new(Observed::new(0, clock::moment(), policy.down_after)),
        }
    }

    /// The leader, if one is known.
    pub fn leader(&self) -> Option<u64> {
        self.raft.metrics().borrow_watched().current_leader
    }

    /// Whether this member leads, and its state is founded and at [`MIN_LEVEL`] or above. After a start, that takes
    /// until the log is applied.
    pub fn is_ready_leader(&self) -> bool {
        self.leader() == Some(self.id)
            && self.replicated.read(|state| state.cluster().is_some() && state.level() >= MIN_LEVEL)
    }

    /// Returns once `work` is done, another member leads, or this one stops.
    pub async fn while_leading(&self, work: impl Future<Output = ()>) {
        let (mut raft, mut stopping) = (self.raft.server_metrics(), self.stopping.clone());
        tokio::select! {
            () = work => {}
            _ = raft.wait_until(|m| m.current_leader != Some(self.id)) => {}
            _ = stopping.wait_for(|stop| *stop) => {}
        }
    }

    /// The ids of all members, voters or not.
    pub fn member_ids(&self) -> Vec<u64> {
        self.raft.metrics().borrow_watched().membership_config.nodes().map(|(id, _)| *id).collect()
    }

    /// Where the other members are, and what was heard of them.
    pub fn directory(&self) -> &Directory {
        &self.network.directory
    }

    pub fn term(&self) -> u64 {
        self.raft.metrics().borrow_watched().current_term
    }

    /// Why the repair of lost disks is held back, if it is.
    pub fn repair_held(&self) -> Option<String> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Remembers it, and says so once.
    pub fn hold_repair(&self, why: Option<String>) {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        match (&*held, &why) {
            (None, Some(why)) => tracing::warn!("repair is held: {why}"),
            (Some(_), None) => tracing::info!("repair is not held any more"),
            _ => {}
        }
        *held = why;
    }

    /// Works with what is remembered of volumes' loads.
    pub fn history<T>(&self, work: impl FnOnce(&mut History) -> T) -> T {
        // A moment is added whole or not at all.
        work(&mut self.history.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Works with the observations of this term. `work` must be quick.
    pub fn observed<T>(&self, work: impl FnOnce(&mut Observed, Moment) -> T) -> T {
        let term = self.term();
        let now = clock::moment();
        // A heartbeat is stored whole or not at all: a poisoned lock guards usable observations.
        let mut observed = self.observed.lock().unwrap_or_else(PoisonError::into_inner);
        observed.enter(term, now);
        work(&mut observed, now)
    }

    /// Works with the state and the observations, which are locked first. `work` must be quick.
    pub fn observed_state<T>(&self, work: impl FnOnce(&State, &mut Observed, Moment) -> T) -> T {
        self.observed(|observed, now| self.replicated.read(|state| work(state, observed, now)))
    }

    /// Reads a state that has every change committed before this call.
    pub async fn read_current<T>(&self, read: impl FnOnce(&State) -> T) -> Result<T, Problem> {
        self.barrier.pass().await?;
        Ok(self.replicated.read(read))
    }
}
