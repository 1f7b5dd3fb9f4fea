//! Changing chunks' replica sets: replacing members that are dead, moving them off disks that are drained, and moving
//! single ones that the meta server names.
//!
//! A change is made by the meta server, compare-and-set on the epoch and the number of the set, and only ever for the
//! present gateway. Before it is asked for, the members that stay are *attested*: each of them misses nothing, and from
//! then on a write is answered only when each of them has it. So whenever the change takes effect, any one of them
//! holds every acknowledged write, and a newcomer, which holds only what it was given, may count in place of one that
//! left. A newcomer is sent new writes at once, its acknowledgements count, and it is filled like any member that is
//! behind.
//!
//! To move a member, a newcomer is asked for, filled, and then the old one leaves. When nobody wants the move any more
//! while there is one member too many, or the volume is given fewer copies, `chunk/surplus.rs` chooses which leaves.
//!
//! Invariants:
//! - Between asking for a change and knowing its outcome, the attested members remain so.
//! - A member is removed only while all that stay are attested. Adding one alone needs no attestation.
//! - When the number of copies changes, a chunk is scrubbed before a member leaves without a replacement: the others
//!   may have bad sectors.

use super::backlog::Backlog;
use super::lost_blocks::LostBlocks;
use super::scrub::Scrub;
use crate::gateway::chunk::{Chunk, Mark, Plan, Slot};
use crate::gateway::cluster::Cluster;
use crate::gateway::io::Writer;
use crate::gateway::peers::Peers;
use crate::gateway::volume::{Invalid, Volume, check_chunks};
use crate::ports::Runtime;
use crate::sync::{join_all, timeout};
use levee_proto::DiskId;
use levee_proto::api::{ChangedReplicas, ChunkInfo, ReplicaChange, WriteQuorum};
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;
use tracing::{debug, info, warn};

/// How often chunks are looked at when nothing is heard.
const POLL: Duration = Duration::from_secs(1);
/// The same while no chunk is misplaced, so that an idle volume rarely wakes its core.
const IDLE_POLL: Duration = Duration::from_secs(5);
/// Before members that did not come to be attested are tried again.
const RETRY: Duration = Duration::from_millis(100);
/// After a refusal: there may be room later.
const REFUSED_RETRY: Duration = Duration::from_secs(2);
/// How long members that stay are waited for before the change is put off. Writes wait for the slowest meanwhile.
const MAX_ATTEST: Duration = Duration::from_millis(500);
/// No further chunk is scrubbed after this time, so that the results are fresh when copies leave.
const SCRUB_TIME: Duration = Duration::from_secs(1);

pub struct ReplicaSets<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
    pub writer: Rc<Writer<R, C>>,
    pub lost_blocks: Rc<LostBlocks<R, C>>,
    pub scrub: Rc<Scrub<R, C>>,
    pub backlog: RefCell<Backlog>,
}

impl<R: Runtime, C: Cluster> ReplicaSets<R, C> {
    /// Changes what should be changed, for as long as the gateway runs.
    pub async fn run(&self) {
        while !self.volume.is_stopped() {
            let drops = self.backlog.borrow_mut().drops(&self.volume, &self.peers.full_disks());
            if drops.is_empty() {
                self.change_once(&[]).await;
                continue;
            }
            // A scrub takes seconds while a guest works, and repairs must not wait for it.
            let scrubbed = OnceCell::new();
            let scrub = async {
                let chunks = self.scrub_some(&drops).await;
                scrubbed.get_or_init(|| chunks);
                self.volume.changed.notify();
            };
            let others = async {
                while scrubbed.get().is_none() && !self.volume.is_stopped() {
                    self.change_once(&[]).await;
                }
            };
            let both: [Pin<Box<dyn Future<Output = ()>>>; 2] = [Box::pin(scrub), Box::pin(others)];
            join_all(both).await;
            self.change_once(&scrubbed.into_inner().unwrap_or_default()).await;
        }
    }

    /// Returns the chunks whose damage is now fully known.
    async fn scrub_some(&self, plans: &[Plan]) -> Vec<Rc<Chunk>> {
        let (mut scrubbed, end) = (Vec::new(), self.volume.rt.now() + SCRUB_TIME);
        for plan in plans.iter().take_while(|_| self.volume.rt.now() < end) {
            scrubbed.extend(self.scrub.find_all_damage(&plan.chunk).await.then(|| plan.chunk.clone()));
        }
        scrubbed
    }

    /// Makes one batch of changes, or waits until there may be some. Only the `scrubbed` chunks may drop a copy.
    async fn change_once(&self, scrubbed: &[Rc<Chunk>]) {
        let changed = self.volume.changed.listen();
        self.lost_blocks.retry();
        let next = || self.backlog.borrow_mut().next(&self.volume, &self.peers.full_disks(), scrubbed);
        let plans = next();
        if plans.is_empty() {
            let is_idle = self.volume.count(Mark::Misplaced) == 0;
            timeout(&self.volume.rt, if is_idle { IDLE_POLL } else { POLL }, changed).await;
            return;
        }
        let responding = self.probe_staying(&plans).await;
        // Background work makes way; then changes are made as they are right by then.
        let still = self.volume.pace.hold_still().await;
        let mut plans = next();
        plans.retain(|plan| staying(plan).all(|(disk, _)| responding.contains(&disk)));
        let is_done = self.carry_out(plans).await;
        drop(still);
        if !is_done {
            self.volume.pause(REFUSED_RETRY).await;
        }
    }

    /// An idle gateway may not have noticed that a disk is gone. Returns the disks whose probes have ended in time.
    async fn probe_staying(&self, plans: &[Plan]) -> Vec<DiskId> {
        let members =
            plans.iter().flat_map(|plan| staying(plan).map(|(disk, slot)| (disk, (plan.chunk.clone(), slot))));
        let probes = members.collect::<BTreeMap<_, _>>().into_iter().map(|(disk, (chunk, slot))| async move {
            let patience = self.volume.options.answer_timeout;
            timeout(&self.volume.rt, patience, self.peers.probe(&chunk, slot)).await.map(|()| disk)
        });
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// Has changes made; whether anything came of it.
    pub(super) async fn carry_out(&self, plans: Vec<Plan>) -> bool {
        let begun = self.volume.rt.now();
        plans.iter().for_each(|p| p.chunk.attest(p.attest));
        let plans = self.until_attested(plans).await;
        if plans.is_empty() {
            self.volume.rt.sleep(RETRY).await;
            return true;
        }
        for plan in plans.iter().filter(|_| crate::mutant!("a quorum is used before it is recorded")) {
            plan.quorum.inspect(|quorum| plan.chunk.change_quorum(*quorum, plan.config));
        }
        let Some(infos) = self.ask_for_changes(&plans).await else { return false };
        let mut changed = 0;
        for (plan, info) in plans.iter().zip(&infos) {
            plan.chunk.refused_at.set((info.config <= plan.config).then_some(begun));
            if info.config > plan.config {
                match plan.quorum {
                    Some(quorum) => self.apply_quorum(&plan.chunk, quorum, info),
                    None => self.apply(&plan.chunk, info),
                }
                changed += 1;
            }
            self.end_attest(&plan.chunk);
        }
        let took = (self.volume.rt.now() - begun).as_millis();
        let volume = self.volume.name();
        debug!(%volume, "{changed} chunks changed; their writes waited for all copies for {took} ms");
        self.volume.changed.notify();
        changed == plans.len()
    }

    /// Waits until the members that stay hold everything. Gives up those of which one is lost or too slow.
    async fn until_attested(&self, plans: Vec<Plan>) -> Vec<Plan> {
        let rt = &self.volume.rt;
        let end = rt.now() + MAX_ATTEST;
        while rt.now() < end && !self.volume.is_stopped() && !plans.iter().all(|p| p.chunk.is_attested()) {
            rt.sleep(Duration::from_millis(1)).await;
        }
        let (ready, late): (Vec<Plan>, Vec<Plan>) = plans.into_iter().partition(|p| p.chunk.is_attested());
        late.iter().for_each(|p| self.end_attest(&p.chunk));
        ready
    }

    fn end_attest(&self, chunk: &Rc<Chunk>) {
        for op in chunk.end_attest() {
            self.writer.answer(&op, None);
        }
        chunk.changed.notify();
    }

    /// Asks until the outcome is known, as the present state of the chunks. `None`: the gateway stopped.
    async fn ask_for_changes(&self, plans: &[Plan]) -> Option<Vec<ChunkInfo>> {
        let changes: Vec<ReplicaChange> = plans.iter().map(Plan::request).collect();
        let check = |answer: &ChangedReplicas| self.check(&changes, &answer.chunks);
        let answer = self.peers.change(&changes, "a change of copies waits for the meta server", check).await?;
        if let Some(why) = answer.refused {
            warn!(volume = %self.volume.name(), "copies cannot be re-replicated yet: {why}");
        }
        Some(answer.chunks)
    }

    /// Whether the answer is about the chunks asked for, and what stays is what was attested.
    fn check(&self, changes: &[ReplicaChange], chunks: &[ChunkInfo]) -> Result<(), Invalid> {
        check_chunks(&self.volume.opened, self.volume.size(), chunks)?;
        let is_asked_for = chunks.iter().map(|c| c.index).eq(changes.iter().map(|c| c.index));
        Invalid::unless(is_asked_for, "other chunks were asked for")?;
        for (change, info) in changes.iter().zip(chunks).filter(|(change, info)| info.config != change.config) {
            let Some(chunk) = self.volume.chunks.get(info.index).filter(|c| c.id == info.chunk) else {
                return Err(Invalid(format!("chunk {} is not at {}", info.chunk, info.index)));
            };
            let members = chunk.members();
            let newcomers = info.replicas.iter().filter(|r| !members.iter().any(|(_, m)| m == *r)).count();
            let stay = members.iter().filter(|(_, m)| info.replicas.contains(m)).count();
            let gone = info.replicas.iter().any(|r| change.remove.contains(&r.replica));
            let wrong_stay = stay + change.remove.len() != members.len();
            let is_other = change.quorum.is_some_and(|quorum| info.quorum != Some(quorum));
            if info.config < change.config || is_other || gone || wrong_stay || newcomers != usize::from(change.add) {
                return Err(Invalid(format!("chunk {} was changed in another way than asked for", info.chunk)));
            }
        }
        Ok(())
    }

    fn apply_quorum(&self, chunk: &Chunk, quorum: WriteQuorum, info: &ChunkInfo) {
        match quorum {
            WriteQuorum::Any(_) => crate::reached!("chunk got the usual quorum"),
            WriteQuorum::Only(_) => crate::reached!("chunk went on with one copy"),
        }
        debug!(volume = %self.volume.name(), chunk = %chunk.id, "its write quorum is now {quorum:?}");
        chunk.change_quorum(quorum, info.config);
        chunk.serve_if_adopted();
    }

    fn apply(&self, chunk: &Rc<Chunk>, info: &ChunkInfo) {
        let volume = self.volume.name();
        info!(%volume, chunk = %chunk.id, config = %info.config, "copies are now {}", places(info));
        let copies = chunk.copies().max(self.volume.copies().into());
        chunk.move_began_at.set((info.replicas.len() > copies).then(|| self.volume.versions.told().number));
        self.volume.chunks.note_replicas(info);
        chunk.change(info, self.volume.rt.now());
        chunk.note_retired(info, true);
        self.writer.rejoin_all(chunk);
        self.peers.sessions_of(chunk).iter().for_each(|session| session.changed.notify());
    }
}

/// The members that stay, if any leaves.
fn staying(plan: &Plan) -> impl Iterator<Item = (DiskId, Slot)> {
    plan.attest.iter().filter(|_| !plan.remove.is_empty()).map(|slot| (plan.chunk.place(slot).disk, slot))
}

fn places(info: &ChunkInfo) -> String {
    let all = info.replicas.iter().map(|r| format!("node {} disk {}", r.node, r.disk));
    all.collect::<Vec<_>>().join(", ")
}
