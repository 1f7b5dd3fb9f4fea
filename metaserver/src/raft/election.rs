//! When a member tries to become the leader.
//!
//! A member that has not heard a leader for the lease and a random delay starts openraft's pre-vote, so that one which
//! was cut off does not depose a working leader. openraft's own timer is off, because it lacks two rules: a member does
//! not stand while its log is about an earlier member with its id, and one that was stopped itself, so that the silence
//! is its own, waits for another lease.

use super::{LogId, LogStore, Network, Raft, Vote};
use crate::limits::*;
use openraft::ServerState;
use openraft::rt::WatchReceiver;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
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
        if !alone && Instant::now() < attempt {
            continue;
        }
        // Whoever wins is heard soon; else the next attempt comes after another delay.
        attempt = Instant::now() + VOTE_WAIT + delay();
        if contact.begin_election(Instant::now()) {
            let _ = raft.trigger().elect(!alone).await;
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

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
