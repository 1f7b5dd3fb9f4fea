//! Asking the replicas of an ancestor's chunk: one, and others beside it when it takes long, until one gives a good
//! answer.
//!
//! A replica that takes long is most often busy, and asking it again, or asking others and throwing its answer away,
//! makes busy disks busier. So every question stays good until it is answered: the first good answer of any replica
//! counts, however late it comes. No replica is asked while a question to it is open, so there are never more questions
//! open than replicas.

use super::Ancestors;
use super::layers::{Kind, Layer, SharedChunk, SharedReplica};
use super::pending::Open;
use crate::gateway::cluster::{Answer, Cluster, LinkDown};
use crate::gateway::volume::Stopped;
use crate::ports::Runtime;
use crate::sync::{oneshot, timeout};
use levee_buffer::{Bytes, List};
use levee_proto::ChunkId;
use levee_proto::wire::{Reply, Request};
use std::ops::Range;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;
use tracing::{debug, warn};

/// For so long the replicas asked so far may be silent before another is asked as well.
pub(super) const HEDGE_AFTER: Duration = Duration::from_millis(100);
/// So many are asked in this way; where all of these are silent, more of them soon would only be more work for busy
/// disks.
const MAX_HEDGES: usize = 3;
/// Before those that gave no good answer are asked again.
pub(super) const RETRY: Duration = Duration::from_millis(100);
/// A question that was not answered for so long is taken for lost, and is put again.
pub const LOST: Duration = Duration::from_secs(10);

/// Something that any replica of an ancestor's chunk can answer.
pub trait Question {
    type Answer;

    /// Whether this replica is to be asked.
    fn suits(&self, _: &SharedReplica) -> bool {
        true
    }

    /// The blocks that it reads, if any.
    fn blocks(&self) -> Option<&Range<u32>> {
        None
    }

    fn request(&self, replica: &SharedReplica) -> Request;

    /// What a reply says, if it is a good one.
    fn take(
        &self,
        replica: &SharedReplica,
        is_local: bool,
        reply: Reply,
        data: Bytes,
    ) -> Result<Self::Answer, NoAnswer>;
}

/// Why an answer was not good.
pub enum NoAnswer {
    /// The replica cannot read what it holds.
    Bad(String),
    Other(String),
}

/// What came of asking.
pub enum Asked<T> {
    Answer(T),
    /// There is no such chunk any more, or the volume was flattened.
    Gone,
    /// The chunk has been packed: its replicas are of no use any more.
    Replaced,
    /// In one round nobody gave a good answer, and some said that there is something that they cannot read: all, or
    /// not.
    Bad {
        everywhere: bool,
    },
}

/// How asking each replica once has ended.
enum Round<T> {
    Answer(T),
    /// Nobody gave a good answer; `bad` of them because they cannot read what they hold.
    Failed {
        bad: usize,
        why: Option<String>,
    },
}

impl<R: Runtime, C: Cluster> Ancestors<R, C> {
    /// Asks replicas of an ancestor's chunk until one gives a good answer, for as long as it takes, or until it is
    /// known that there is something that some cannot read.
    pub(super) async fn ask<Q: Question>(
        self: &Rc<Self>,
        layer: &Layer,
        (index, id): (u32, ChunkId),
        question: &Q,
    ) -> Result<Asked<Q::Answer>, Stopped> {
        let (mut open, mut has_warned) = (List::new(), false);
        open.extend(question.blocks().and_then(|blocks| self.pending.take_over(layer.volume, index, blocks)));
        while !self.is_empty() {
            let Some(chunk) = self.shared_chunk(layer, index) else { break };
            if chunk.id != id {
                crate::reached!("ancestor's chunk was replaced");
                return Ok(if crate::mutant!("a packed ancestor reads as zeros") {
                    Asked::Gone
                } else {
                    Asked::Replaced
                });
            }
            let mut replicas = chunk.in_order(self.volume.node);
            replicas.retain(|r| question.suits(r));
            let all = replicas.len();
            let why = match self.ask_each(question, (index, &chunk), replicas, &mut open).await? {
                Round::Answer(answer) => return Ok(Asked::Answer(answer)),
                Round::Failed { bad, .. } if bad > 0 => return Ok(Asked::Bad { everywhere: bad == all }),
                Round::Failed { why, .. } => why,
            };
            if !std::mem::replace(&mut has_warned, true) {
                let why = why.as_deref().unwrap_or("they are silent, or none is known");
                let volume = self.volume.name();
                warn!(%volume, chunk = %chunk.id, "no copy of an ancestor's chunk has been read yet: {why}; retrying");
            }
            self.look_soon();
        }
        Ok(Asked::Gone)
    }

    /// Asks those of the replicas to which no question is open, one after the other, and takes the first good answer of
    /// any.
    async fn ask_each<Q: Question>(
        self: &Rc<Self>,
        question: &Q,
        (index, chunk): (u32, &SharedChunk),
        mut replicas: List<Rc<SharedReplica>>,
        open: &mut List<Open>,
    ) -> Result<Round<Q::Answer>, Stopped> {
        let now = self.volume.rt.now();
        open.retain(|o| replicas.contains(&o.replica) && o.since + LOST > now);
        replicas.retain(|r| !open.iter().any(|o| o.replica == *r));
        let (mut unasked, mut bad, mut why) = (replicas.into_iter(), 0, None);
        loop {
            let next = unasked.next();
            let is_asked = next.is_some();
            open.extend(next.map(|replica| self.put(question, replica)));
            let patience = match is_asked {
                true if open.len() < MAX_HEDGES => HEDGE_AFTER,
                false if open.is_empty() => RETRY,
                _ => self.volume.options.answer_timeout,
            };
            let answer = self.first_answer(open, patience).await;
            self.volume.check_stopped()?;
            let Some((of, answer)) = answer else {
                if !is_asked {
                    return Ok(Round::Failed { bad, why });
                }
                chunk.prefer_next();
                self.look_for_more();
                continue;
            };
            let answer = answer.map_err(|LinkDown(why)| NoAnswer::Other(why));
            match answer
                .and_then(|(reply, data)| question.take(&of, self.peers.cluster.is_local(of.place.node), reply, data))
            {
                Ok(answer) => return Ok(Round::Answer(answer)),
                Err(no) => {
                    if matches!(no, NoAnswer::Bad(_)) {
                        bad += 1;
                        self.volume.suspects.note_ancestor(of.volume, index, self.volume.rt.now());
                    }
                    let (NoAnswer::Bad(e) | NoAnswer::Other(e)) = no;
                    debug!(chunk = %of.chunk, node = %of.place.node, "an ancestor's copy cannot be read: {e}");
                    why = Some(e);
                    chunk.prefer_next();
                }
            }
        }
    }

    /// A chunk of an ancestor, with its replicas as they are known now: they may have moved.
    pub(super) fn shared_chunk(&self, layer: &Layer, index: u32) -> Option<Rc<SharedChunk>> {
        let layers = self.layers();
        let now = layers.iter().find(|l| l.volume == layer.volume && l.view == layer.view);
        now.unwrap_or(layer).chunk(index)
    }

    fn put<Q: Question>(&self, question: &Q, replica: Rc<SharedReplica>) -> Open {
        let (answer, answered) = oneshot();
        let (request, done) = (question.request(&replica), move |a| answer.send(a));
        match replica.kind {
            Kind::Gateway => self.peers.ask_gateway(replica.place.node, replica.volume, request, done),
            Kind::Own | Kind::Mirror => self.peers.ask_anybody(replica.place, replica.chunk, request, done),
        }
        Open { replica, since: self.volume.rt.now(), answered }
    }

    /// Whichever answer comes first, and whose it is; it is taken out. `None`: none came in time, or the gateway
    /// stopped.
    async fn first_answer(&self, open: &mut List<Open>, patience: Duration) -> Option<(Rc<SharedReplica>, Answer)> {
        let mut ended = pin!(self.volume.ended());
        let first = std::future::poll_fn(|cx| {
            for i in 0..open.len() {
                if let Poll::Ready(answer) = Pin::new(&mut open[i].answered).poll(cx) {
                    let answer = answer.unwrap_or_else(|| Err(LinkDown("it gives no answer".into())));
                    return Poll::Ready(Some((open.remove(i).replica, answer)));
                }
            }
            ended.as_mut().poll(cx).map(|()| None)
        });
        timeout(&self.volume.rt, patience, first).await.flatten()
    }
}
