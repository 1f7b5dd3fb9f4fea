//! Reading blocks of one fragment: from its disk or, if that fails or is late, by decoding the same blocks of others.
//!
//! Invariant: a block that a fragment lacks, or a fragment that is not sealed, is an erasure and never zeros.

use super::parity::decode;
use super::{PackOf, Packs, Unreadable};
use crate::gateway::cluster::{Answer, Cluster};
use crate::gateway::peers::is_answer;
use crate::gateway::volume::count;
use crate::ports::Runtime;
use crate::sync::{Receiver, join_all, oneshot, timeout};
use levee_buffer::{Buffer, Bytes};
use levee_proto::api::{DiskClass, FragmentInfo};
use levee_proto::wire::{Reply, Request, Status};
use levee_proto::{BLOCK_SIZE, View};
use std::ops::Range;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;
use tracing::warn;

/// After this, other fragments are read as well. That costs k requests, so a busy hard disk gets more time.
const LATE_ON_SSD: Duration = Duration::from_millis(50);
const LATE_ON_HDD: Duration = Duration::from_millis(500);
/// After this, a request counts as failed.
pub(super) const TIMEOUT: Duration = Duration::from_secs(40);
const RETIRED_TIMEOUT: Duration = Duration::from_secs(5);
const SHUN_FOR: Duration = Duration::from_secs(5);

/// Why a fragment did not return blocks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Failed {
    Bad,
    Unreachable,
}

struct InFlight {
    fragment: FragmentInfo,
    response: Receiver<Answer>,
    sent: Duration,
    is_late: bool,
}

impl InFlight {
    fn deadline(&self) -> Duration {
        let late = if self.fragment.class == DiskClass::Hdd { LATE_ON_HDD } else { LATE_ON_SSD };
        self.sent + if self.is_late { TIMEOUT } else { late }
    }
}

/// The fragments that have returned some blocks, by number, and those that have not.
#[derive(Default)]
pub(super) struct Responses {
    pub known: Vec<(u8, Bytes)>,
    pub failed: Vec<(FragmentInfo, Failed)>,
}

/// Why one attempt has failed.
struct Erasures {
    is_any_bad: bool,
    outcome: Unreadable,
}

impl<R: Runtime, C: Cluster> Packs<R, C> {
    /// Reads blocks of the fragment `number`, without asking the fragment `distrusted`.
    pub(super) async fn read_fragment(
        &self,
        of: PackOf<'_>,
        number: u8,
        blocks: Range<u32>,
        distrusted: Option<u8>,
    ) -> Result<Bytes, Unreadable> {
        match self.gather(of, number, &blocks, distrusted).await {
            Ok(data) => return Ok(data),
            Err(Erasures { is_any_bad, outcome }) if !is_any_bad || blocks.len() == 1 => return Err(outcome),
            // The fragments may have failed at different blocks.
            Err(_) => {}
        }
        let mut pieces = vec![];
        for block in blocks {
            pieces.push(self.gather(of, number, &(block..block + 1), distrusted).await.map_err(|e| e.outcome)?);
        }
        Ok(Buffer::concat(&pieces).into())
    }

    async fn gather(
        &self,
        of: PackOf<'_>,
        wanted: u8,
        blocks: &Range<u32>,
        distrusted: Option<u8>,
    ) -> Result<Bytes, Erasures> {
        let (code, mut unasked) = (of.pack.code, self.in_order(of, wanted, distrusted).into_iter());
        let (mut sent, mut known) = (Vec::<InFlight>::new(), Vec::new());
        let mut bad: Vec<u8> = vec![];
        while !self.volume.is_stopped() {
            let is_enough = |sent: &[InFlight]| {
                let timely = || sent.iter().filter(|one| !one.is_late);
                timely().any(|one| one.fragment.number == wanted) || known.len() + timely().count() >= code.data.into()
            };
            while !is_enough(&sent)
                && let Some(fragment) = unasked.next()
            {
                sent.push(self.send(of, fragment, blocks));
            }
            let Some(deadline) = sent.iter().map(InFlight::deadline).min() else { break };
            let Some((fragment, response)) = self.first_response(&mut sent, deadline).await else { continue };
            match self.check(of, &fragment, blocks, response) {
                Ok(data) if fragment.number == wanted => return Ok(data),
                Ok(data) => known.push((fragment.number, data)),
                Err(failed) => bad.extend((failed == Failed::Bad).then_some(fragment.number)),
            }
            if known.len() == usize::from(code.data) {
                crate::reached!("fragment decoded from others");
                count(&self.volume.counters.degraded_reads, 1);
                return Ok(decode(code, &known, wanted));
            }
        }
        if !of.pack.retired.borrow().is_empty() {
            Box::pin(self.add_retired(of, blocks, &mut known)).await;
            known.retain(|(number, _)| Some(*number) != distrusted);
            let own = known.iter().find(|(number, _)| *number == wanted).map(|(_, data)| data.clone());
            if let Some(data) = own.or_else(|| Some(decode(code, known.get(..code.data.into())?, wanted))) {
                return Ok(data);
            }
        }
        let has_responded = |number: u8| known.iter().any(|(other, _)| *other == number) || Some(number) == distrusted;
        let is_absent = |number: &u8| !has_responded(*number) && self.is_gone(of, *number);
        let is_erased = |number: &u8| bad.contains(number) || is_absent(number);
        // Disks that were declared dead may return. Only a salvage gives up a pack that cannot do without them.
        let is_lost = !self.volume.is_stopped()
            && (0..code.width()).filter(is_absent).count() <= code.parity.into()
            && is_erased(&wanted)
            && (0..code.width()).filter(is_erased).count() > code.parity.into();
        let outcome = if is_lost { Unreadable::Lost } else { Unreadable::Unavailable };
        Err(Erasures { is_any_bad: !bad.is_empty(), outcome })
    }

    /// Asks the retired fragments for what their replacements have not returned.
    pub(super) async fn add_retired(&self, of: PackOf<'_>, blocks: &Range<u32>, known: &mut Vec<(u8, Bytes)>) {
        let retired = of.pack.retired.borrow().clone();
        for fragment in retired {
            if known.iter().any(|(number, _)| *number == fragment.number) {
                continue;
            }
            match self.read_directly(of, &fragment, blocks, RETIRED_TIMEOUT).await {
                Ok(data) => known.push((fragment.number, data)),
                Err(Failed::Unreachable) => of.pack.is_retry_due.set(true),
                Err(Failed::Bad) => {}
            }
        }
    }

    /// Like a dead member of a chunk, such a fragment is not waited for.
    pub fn is_gone(&self, of: PackOf<'_>, number: u8) -> bool {
        of.pack.fragment(number).is_none_or(|fragment| self.volume.leaving.borrow().is_dead(&fragment.place()))
    }

    /// The wanted fragment comes first, unless it is expected to fail. Then local ones, which cross no network.
    fn in_order(&self, of: PackOf<'_>, wanted: u8, distrusted: Option<u8>) -> Vec<FragmentInfo> {
        let (shunned, now) = (self.shunned.borrow(), self.volume.rt.recently());
        let mut all = of.pack.info().fragments.clone();
        all.retain(|fragment| Some(fragment.number) != distrusted);
        all.sort_by_key(|fragment| {
            let is_shunned = shunned.get(&fragment.disk).is_some_and(|until| *until > now);
            let is_doubtful = is_shunned || !of.pack.is_sound(fragment.number);
            (is_doubtful, fragment.number != wanted, fragment.class, fragment.node != self.volume.node)
        });
        all
    }

    /// Asks only this fragment.
    pub(super) async fn read_directly(
        &self,
        of: PackOf<'_>,
        fragment: &FragmentInfo,
        blocks: &Range<u32>,
        limit: Duration,
    ) -> Result<Bytes, Failed> {
        let response = timeout(&self.volume.rt, limit, self.send(of, *fragment, blocks).response).await;
        self.check(of, fragment, blocks, response.flatten())
    }

    /// Asks each of these fragments.
    pub(super) async fn read_each(
        &self,
        of: PackOf<'_>,
        fragments: &[FragmentInfo],
        blocks: &Range<u32>,
        limit: Duration,
    ) -> Responses {
        let results = join_all(fragments.iter().map(|fragment| self.read_directly(of, fragment, blocks, limit))).await;
        let mut responses = Responses::default();
        for (fragment, result) in fragments.iter().zip(results) {
            match result {
                Ok(data) => responses.known.push((fragment.number, data)),
                Err(failed) => responses.failed.push((*fragment, failed)),
            }
        }
        responses
    }

    fn send(&self, of: PackOf<'_>, fragment: FragmentInfo, blocks: &Range<u32>) -> InFlight {
        let (volume, chunk, FragmentInfo { replica, disk, .. }) = (of.volume, of.pack.id, fragment);
        let (view, block, count) = (View::default(), blocks.start, blocks.end - blocks.start);
        let (sender, response) = oneshot();
        let request = Request::ReadShared { volume, chunk, replica, disk, view, block, count };
        self.peers.ask_anybody(fragment.place(), chunk, request, move |response| sender.send(response));
        InFlight { fragment, response, sent: self.volume.rt.recently(), is_late: false }
    }

    /// Removes the request that is answered first. At the deadline, marks late requests and drops expired ones.
    async fn first_response(
        &self,
        sent: &mut Vec<InFlight>,
        deadline: Duration,
    ) -> Option<(FragmentInfo, Option<Answer>)> {
        let (rt, mut ended) = (&self.volume.rt, pin!(self.volume.ended()));
        let first = std::future::poll_fn(|cx| {
            for at in 0..sent.len() {
                if let Poll::Ready(response) = Pin::new(&mut sent[at].response).poll(cx) {
                    return Poll::Ready(Some((sent.swap_remove(at).fragment, response)));
                }
            }
            ended.as_mut().poll(cx).map(|()| None)
        });
        if let Some(first) = timeout(rt, deadline.saturating_sub(rt.recently()), first).await {
            return first;
        }
        sent.retain_mut(|one| {
            let is_due = one.deadline() <= deadline;
            if is_due {
                self.shun(&one.fragment);
            }
            !(is_due && std::mem::replace(&mut one.is_late, true))
        });
        None
    }

    fn shun(&self, fragment: &FragmentInfo) {
        self.shunned.borrow_mut().insert(fragment.disk, self.volume.rt.now() + SHUN_FOR);
    }

    fn check(
        &self,
        of: PackOf<'_>,
        fragment: &FragmentInfo,
        blocks: &Range<u32>,
        response: Option<Answer>,
    ) -> Result<Bytes, Failed> {
        let why = match response {
            Some(Ok((Reply::Read { entries, .. }, data))) if is_answer(&entries, &data, blocks) => {
                if data.len() == blocks.len() * BLOCK_SIZE {
                    return Ok(data);
                }
                if crate::mutant!("what a fragment lacks reads as zeros") {
                    return Ok(Buffer::zeroed(blocks.len() * BLOCK_SIZE).into());
                }
                "it lacks blocks".into()
            }
            // An ancestor's pack has usually just been merged or moved, which is no reason for a warning.
            Some(Ok((Reply::Error { status: Status::UnknownReplica, .. }, _))) if of.volume != self.volume.id() => {
                of.pack.mark_bad(fragment);
                return Err(Failed::Bad);
            }
            Some(Ok((
                Reply::Error { status: Status::Corrupt | Status::NotSealed | Status::UnknownReplica, detail },
                _,
            ))) => detail,
            _ => {
                self.shun(fragment);
                return Err(Failed::Unreachable);
            }
        };
        self.mark_bad(of, fragment, &why);
        Err(Failed::Bad)
    }

    pub(super) fn mark_wrong(&self, of: PackOf<'_>, fragment: &FragmentInfo, why: &str) {
        of.pack.mark_wrong(fragment);
        self.mark_bad(of, fragment, why);
    }

    fn mark_bad(&self, of: PackOf<'_>, fragment: &FragmentInfo, why: &str) {
        of.pack.has_failed.set(true);
        if of.pack.mark_bad(fragment) {
            let (volume, pack, node, disk) = (self.volume.name(), of.pack.id, fragment.node, fragment.disk);
            warn!(%volume, %pack, %node, %disk, "fragment {} cannot be read: {why}", fragment.number);
            self.volume.changed.notify();
        }
    }
}
