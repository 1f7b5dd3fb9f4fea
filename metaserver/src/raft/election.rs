//! When a member tries to become the leader.
//!
//! openraft's own timer is off. Without a pre-vote, a member that was cut off comes back with a higher term and deposes
//! a working leader, and members of earlier releases lack openraft's message for it. Here a member that has not heard a
//! leader for the lease and a random delay first asks the others whether they have; only if a majority has not, it
//! stands for election. A member that was stopped itself, so that the silence is its own, waits for another lease.

use super::messages::Canvass;
use super::{LogId, LogStore, Membership, Network, Raft, Vote};
use crate::limits::*;
use openraft::ServerState;
use openraft::rt::WatchReceiver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use uuid::Uuid;

/// When a leader was heard last, and when this member last stood for election.
#[derive(Clone)]
pub struct Contact {
    heard: Arc<Mutex<Instant>>,
    stood: Arc<Mutex<Option<Instant>>>,
}

impl Default for Contact {
    fn default() -> Contact {
        Contact { heard: Arc::new(Mutex::new(Instant::now())), stood: Arc::default() }
    }
}

impl Contact {
    pub fn touch(&self) {
        *self.heard.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    pub fn silence(&self) -> Duration {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner).elapsed()
    }

    /// Whether an election may begin `now`, which is then recorded. A new one would void the votes that are on their
    /// way, so slow voters would never elect anybody.
    pub fn begin_election(&self, now: Instant) -> bool {
        let mut stood = self.stood.lock().unwrap_or_else(PoisonError::into_inner);
        let is_over = stood.is_none_or(|stood| now >= stood + VOTE_WAIT);
        if is_over {
            *stood = Some(now);
        }
        is_over
    }
}

/// Runs as long as consensus does.
pub async fn run(raft: Raft, network: Network, log: LogStore, contact: Contact) {
    let mut looked = Instant::now();
    let mut attempt = Instant::now() + delay();
    loop {
        tokio::time::sleep(ELECTION_LOOK).await;
        let stopped = looked.elapsed() > ELECTION_PAUSE;
        looked = Instant::now();
        let metrics = raft.metrics().borrow_watched().clone();
        if metrics.running_state.is_err() {
            return;
        }
        let own = network.directory.own.id;
        let voter = metrics.membership_config.voter_ids().any(|id| id == own);
        if stopped || (voter && metrics.state == ServerState::Leader) {
            contact.touch();
        }
        let alone = metrics.membership_config.voter_ids().all(|id| id == own);
        let silent = alone || contact.silence() >= LEASE;
        // A member whose removal is not committed may have the only log that can win.
        let may_stand = voter || metrics.committed_membership_config.voter_ids().any(|id| id == own);
        let leads = metrics.state == ServerState::Leader;
        if !may_stand || leads || !silent || is_catching_up(&network, &metrics.vote, log.last(), alone) {
            attempt = Instant::now() + delay();
            continue;
        }
        if !alone
            && (Instant::now() < attempt || !majority_is_without(&network, &metrics.membership_config, &log).await)
        {
            continue;
        }
        // Whoever wins is heard soon; else the next attempt comes after another delay.
        attempt = Instant::now() + VOTE_WAIT + delay();
        if contact.begin_election(Instant::now()) {
            let _ = raft.trigger().elect(false).await;
        }
        if alone {
            tokio::time::sleep(VOTE_WAIT).await;
        }
    }
}

/// Whether the log so far is about an earlier member with this id, whose vote this one does not inherit.
fn is_catching_up(network: &Network, vote: &Vote, last: Option<LogId>, alone: bool) -> bool {
    let (own, leader) = (network.directory.own, vote.leader_id);
    // The first entries record no directories. But if the only voter follows a later leader, its log is incomplete.
    let lags = vote.committed && leader.node_id != own.id && last.is_none_or(|last| last.leader_id.term < leader.term);
    (alone && lags) || network.directory.stranger(own.id, own.folder).is_some()
}

/// Each attempt draws another one, so that two members do not stand against each other for ever.
fn delay() -> Duration {
    let range = ELECTION_DELAY_MS.end - ELECTION_DELAY_MS.start;
    let drawn = u64::try_from(Uuid::new_v4().as_u128() % u128::from(range)).unwrap_or(0);
    Duration::from_millis(ELECTION_DELAY_MS.start + drawn)
}

/// Whether most members have no leader either, and know no more than this one. One that hears a leader is enough to
/// wait on, and soon to ask again: the old leader itself may take its time.
async fn majority_is_without(network: &Network, membership: &Membership, log: &LogStore) -> bool {
    let own = network.directory.own.id;
    let last = log.last();
    let mut asked = JoinSet::new();
    let others: BTreeMap<u64, String> =
        membership.nodes().filter(|(id, _)| **id != own).map(|(id, node)| (*id, node.addr.clone())).collect();
    for (id, url) in others {
        let peer = network.peer(id, &url);
        asked.spawn(async move { (id, peer.canvass().await) });
    }
    let mut without = BTreeSet::from([own]);
    let configs = membership.membership().get_joint_config();
    let enough = |without: &BTreeSet<u64>| configs.iter().all(|c| without.intersection(c).count() * 2 > c.len());
    // The old leader may not answer: nobody waits for it.
    while let Some(answer) = asked.join_next().await {
        let Ok((id, Some(Canvass { silent, last: theirs }))) = answer else { continue };
        if !silent {
            return false;
        }
        if theirs <= last {
            without.insert(id);
        }
        if enough(&without) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_requests_do_not_interrupt_an_election() {
        let (contact, start) = (Contact::default(), Instant::now());
        let begun: Vec<u32> = (0..25).filter(|n| contact.begin_election(start + VOTE_WAIT / 10 * *n)).collect();
        assert_eq!(begun, [0, 10, 20]);
    }

    #[test]
    fn delays_differ_within_their_range() {
        let drawn: BTreeSet<Duration> = (0..50).map(|_| delay()).collect();
        assert!(drawn.len() > 5);
        let range = Duration::from_millis(ELECTION_DELAY_MS.start)..Duration::from_millis(ELECTION_DELAY_MS.end);
        assert!(drawn.iter().all(|d| range.contains(d)));
    }
}
