//! Shares a link's credits among the disks of its peer, and queues the calls that have to wait.
//!
//! A disk may hold only as many credits as are still free. So one that hangs keeps at most half of them, a second one
//! half of the rest, and the others go on.
//!
//! Invariant: the calls for one disk are sent in their order, and none overtakes a call that names no disk.

use crate::credits::{Credits, cost};
use levee_proto::DiskId;
use levee_proto::wire::Request;
use std::collections::VecDeque;

/// What a request waits for at the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lane {
    Disk(DiskId),
    /// A backup repository.
    Restore,
    /// Nothing. It may concern all disks, as a volume's history does.
    Core,
}

/// What a request takes of a link's credits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Charge {
    lane: Lane,
    bytes: usize,
}

impl Charge {
    pub fn of(request: &Request, data_len: usize) -> Charge {
        let lane = match request {
            Request::ReadRestoring { .. } => Lane::Restore,
            _ => request.disk().map_or(Lane::Core, Lane::Disk),
        };
        Charge { lane, bytes: cost(request, data_len) }
    }
}

struct Share<T> {
    lane: Lane,
    requests: u32,
    bytes: usize,
    waiting: VecDeque<Waiting<T>>,
}

struct Waiting<T> {
    /// In the order of calls.
    number: u64,
    bytes: usize,
    call: T,
}

pub(crate) struct Backlog<T> {
    credits: Credits,
    /// Of the lanes with requests in flight or waiting.
    shares: Vec<Share<T>>,
    waiting: usize,
    queued: u64,
}

impl<T> Default for Backlog<T> {
    fn default() -> Self {
        Backlog { credits: Credits::default(), shares: Vec::new(), waiting: 0, queued: 0 }
    }
}

impl<T> Backlog<T> {
    /// Sets the grant of a new connection. Nothing is in flight.
    pub fn grant(&mut self, credits: Credits) {
        assert_eq!(self.in_flight(), 0);
        self.credits = credits;
    }

    pub fn in_flight(&self) -> u32 {
        self.credits.in_flight()
    }

    pub fn is_idle(&self) -> bool {
        self.in_flight() == 0 && self.waiting == 0
    }

    /// Takes the credits of a new call if it may be sent now. Otherwise it has to be [pushed](Self::push).
    #[inline]
    pub fn take(&mut self, charge: Charge) -> bool {
        let share = self.share_of(charge.lane);
        let is_first = self.waiting == 0 || self.shares[share].waiting.is_empty() && self.barrier().is_none();
        is_first && self.take_for(share, charge.bytes)
    }

    pub fn push(&mut self, charge: Charge, call: T) {
        let share = self.share_of(charge.lane);
        (self.waiting, self.queued) = (self.waiting + 1, self.queued + 1);
        self.shares[share].waiting.push_back(Waiting { number: self.queued, bytes: charge.bytes, call });
    }

    /// The oldest waiting call that may be sent now, with its credits taken.
    #[inline]
    pub fn pop(&mut self) -> Option<T> {
        if self.waiting == 0 {
            return None;
        }
        let last = self.barrier().unwrap_or(u64::MAX);
        let ready = self.shares.iter().enumerate().filter_map(|(at, share)| {
            let first = share.waiting.front().filter(|first| first.number <= last)?;
            self.fits(share, first.bytes).then_some((first.number, at))
        });
        let (_, share) = ready.min()?;
        let Waiting { bytes, call, .. } = self.shares[share].waiting.pop_front()?;
        self.waiting -= 1;
        assert!(self.take_for(share, bytes));
        Some(call)
    }

    #[inline]
    pub fn release(&mut self, charge: Charge) {
        self.credits.release(charge.bytes);
        let at = self.share_of(charge.lane);
        let share = &mut self.shares[at];
        (share.requests, share.bytes) = (share.requests - 1, share.bytes - charge.bytes);
        if share.requests == 0 && share.waiting.is_empty() {
            self.shares.swap_remove(at);
        }
    }

    /// Forgets the grant and the requests in flight, and returns the waiting calls in their order.
    pub fn reset(&mut self) -> impl Iterator<Item = T> + use<T> {
        let mut all: Vec<_> = std::mem::take(self).shares.into_iter().flat_map(|share| share.waiting).collect();
        all.sort_by_key(|waiting| waiting.number);
        all.into_iter().map(|waiting| waiting.call)
    }

    /// The first waiting call that no other may overtake.
    fn barrier(&self) -> Option<u64> {
        Some(self.shares.iter().find(|share| share.lane == Lane::Core)?.waiting.front()?.number)
    }

    #[inline]
    fn share_of(&mut self, lane: Lane) -> usize {
        self.shares.iter().position(|share| share.lane == lane).unwrap_or_else(|| {
            self.shares.push(Share { lane, requests: 0, bytes: 0, waiting: VecDeque::new() });
            self.shares.len() - 1
        })
    }

    #[inline]
    fn fits(&self, share: &Share<T>, bytes: usize) -> bool {
        let (free_requests, free_bytes) = self.credits.free();
        let is_within_share = share.requests < free_requests && share.bytes + bytes <= free_bytes;
        (is_within_share || share.requests == 0 || share.lane == Lane::Core) && self.credits.fits(bytes)
    }

    #[inline]
    fn take_for(&mut self, at: usize, bytes: usize) -> bool {
        let is_taken = self.fits(&self.shares[at], bytes) && self.credits.take(bytes);
        if is_taken {
            let share = &mut self.shares[at];
            (share.requests, share.bytes) = (share.requests + 1, share.bytes + bytes);
        }
        is_taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backlog(requests: u32, bytes: u32) -> Backlog<u32> {
        let mut backlog = Backlog::default();
        backlog.grant(Credits::new(requests, bytes));
        backlog
    }

    fn on(disk: u32, bytes: usize) -> Charge {
        Charge { lane: Lane::Disk(DiskId(disk)), bytes }
    }

    /// Makes 1,000 calls, and returns how many were sent.
    fn flood(backlog: &mut Backlog<u32>, charge: Charge) -> usize {
        (0..1000).filter(|call| backlog.take(charge) || (backlog.push(charge, *call), false).1).count()
    }

    #[test]
    fn disks_that_hang_leave_credits_to_the_others() {
        let mut by_requests = backlog(512, 1 << 20);
        assert_eq!([1, 2, 3].map(|disk| flood(&mut by_requests, on(disk, 1))), [256, 128, 64]);
        let mut by_bytes = backlog(512, 64 << 10);
        assert_eq!([1, 2, 3].map(|disk| flood(&mut by_bytes, on(disk, 1 << 10))), [32, 16, 8]);
        for expected in 8..1000 {
            by_bytes.release(on(3, 1 << 10));
            assert_eq!((by_bytes.pop(), by_bytes.pop()), (Some(expected), None));
        }
    }

    #[test]
    fn no_call_overtakes_one_for_its_disk_or_for_all_disks() {
        let (mut backlog, for_all) = (backlog(8, 100), Charge { lane: Lane::Core, bytes: 70 });
        assert!(backlog.take(on(1, 40)) && !backlog.take(on(1, 40)));
        backlog.push(on(1, 40), 1);
        assert!(!backlog.take(on(1, 1)) && !backlog.take(for_all));
        backlog.push(for_all, 2);
        assert!(!backlog.take(on(2, 1)));
        backlog.push(on(2, 1), 3);
        assert_eq!(backlog.pop(), None);
        backlog.release(on(1, 40));
        assert_eq!((backlog.pop(), backlog.pop()), (Some(1), None));
        assert_eq!(backlog.reset().collect::<Vec<_>>(), [2, 3]);
        assert!(backlog.is_idle());
    }
}
