//! Heartbeats to the meta servers: what is, and what has become of what they wanted.

mod status;

use super::complaint::Complaint;
use super::gateways::Gateways;
use super::intent::Follower;
use super::meta::MetaError;
use super::node::Node;
use super::registration::Registration;
use crate::core::{Command, CoreReport};
use crate::error::NotTheNode;
use crate::links::merge;
use levee_client::heartbeats::{News, Told};
use levee_proto::NodeId;
use levee_proto::api::{
    DaemonStatus, DamagedCopy, Heartbeat, IoDemand, LinkReport, ReplicaRef, Software, SpaceGrant, VolumeReport,
};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::warn;

/// Between heartbeats, unless there is news.
const HEARTBEAT: Duration = Duration::from_millis(500);
/// Between any two.
const MIN_PAUSE: Duration = Duration::from_millis(10);
/// How long the last heartbeat may take.
const GOODBYE: Duration = Duration::from_secs(1);

/// Reports how the daemon does.
pub struct Reporter {
    node: Rc<Node>,
    registration: Rc<Registration>,
    follower: Rc<Follower>,
    gateways: Rc<Gateways>,
    started: Instant,
    /// What the cores were told last that each volume may copy, bytes per second.
    background_rate: Cell<Option<u64>>,
    /// How many grants of space the cores were told last.
    grants: Cell<Option<usize>>,
    told: RefCell<Told>,
}

impl Reporter {
    pub fn new(
        node: Rc<Node>,
        registration: Rc<Registration>,
        follower: Rc<Follower>,
        gateways: Rc<Gateways>,
    ) -> Reporter {
        let (started, background_rate, told) = (Instant::now(), Cell::default(), RefCell::default());
        Reporter { node, registration, follower, gateways, started, background_rate, grants: Cell::default(), told }
    }

    /// Runs until another process is the node.
    pub async fn beat(&self, news: &async_channel::Receiver<()>) -> NotTheNode {
        let (mut complaint, controller) = (Complaint::default(), &self.node.controller);
        loop {
            let deleted = controller.borrow().deletes_to_confirm();
            let cores = self.ask_cores().await;
            let (links, damaged) = (seen(&cores), self.damaged_copies(&cores));
            let demands: Vec<_> = cores.iter().flat_map(|core| &core.volumes).filter_map(|v| v.demand).collect();
            self.follower.notice_stopped(&cores);
            let status = self.status_of(cores);
            for volume in &status.volumes {
                self.node.assignments.borrow_mut().set_load(volume.volume, &volume.load.load);
            }
            self.share_background_rate(&status.volumes).await;
            let pause = match self.tell(status, &deleted, links, &demands, &damaged).await {
                Ok(is_enough) => {
                    controller.borrow_mut().confirmed(&deleted);
                    if is_enough { HEARTBEAT } else { Duration::ZERO }
                }
                Err(e) => match e.replaced() {
                    Some(other) => return other,
                    None => {
                        complaint.say(&format!("heartbeat: {e}"));
                        HEARTBEAT
                    }
                },
            };
            // Front ends that come and go make news as fast as they like.
            tokio::time::sleep(MIN_PAUSE).await;
            tokio::select! {
                _ = tokio::time::timeout(pause, news.recv()) => {}
                () = self.follower.closed.notified() => {}
            }
        }
    }

    /// Also queues the findings of the shards for the next heartbeats.
    async fn ask_cores(&self) -> Vec<CoreReport> {
        if !self.node.controller.borrow().wants_shard_findings() {
            return self.node.cores.report().await;
        }
        let mut cores = self.node.cores.report_with_findings().await;
        let findings = cores.iter_mut().flat_map(|core| core.findings.drain(..));
        self.node.controller.borrow_mut().add_shard_findings(findings);
        cores
    }

    /// Divides the node's limit among the volumes that have something to copy.
    async fn share_background_rate(&self, volumes: &[VolumeReport]) {
        let copying = volumes.iter().filter(|v| v.is_repairing()).count();
        let rate = self.node.controller.borrow().background_rate(copying);
        if self.background_rate.replace(rate) != rate {
            self.node.cores.tell_all(|| Command::BackgroundRate(rate)).await;
        }
    }

    async fn pass_on_grants(&self, grants: Option<Vec<SpaceGrant>>) {
        let count = grants.as_ref().map(Vec::len);
        // An equal grant is a new one too.
        if self.grants.replace(count) != count || count > Some(0) {
            let grants: Option<Arc<[SpaceGrant]>> = grants.map(Arc::from);
            self.node.cores.tell_all(|| Command::Space(grants.clone())).await;
        }
    }

    /// Tells the meta server how the daemon does, in as many heartbeats as that takes. Whether it has heard of all
    /// volumes then.
    async fn tell(
        &self,
        status: DaemonStatus,
        deleted: &[ReplicaRef],
        links: Vec<LinkReport>,
        demands: &[IoDemand],
        damaged: &[DamagedCopy],
    ) -> Result<bool, MetaError> {
        let (incarnation, disks, held) = (self.node.incarnation, status.disks, self.registration.locks());
        let news = self.told.borrow().news(status.volumes, Instant::now());
        for News { only_news, volumes, gone } in news {
            let (disks, deleted, links, locks) = (disks.clone(), deleted.to_vec(), links.clone(), held.clone());
            let beat = Heartbeat {
                incarnation,
                disks,
                opening: status.opening.clone(),
                volumes,
                only_news,
                gone,
                deleted,
                links,
                locks,
                stopping: false,
                demands: demands.to_vec(),
                software: Some(Software::current()),
                damaged: damaged.to_vec(),
                closed: self.node.controller.borrow().findings_to_report(),
            };
            let mut answer = self.node.meta.heartbeat(self.node.id(), &beat).await?;
            if !self.node.controller.borrow_mut().findings_reported(beat.closed.len()) {
                self.follower.closed.notify_one();
            }
            if !answer.shares.is_empty() {
                let shares = Arc::new(std::mem::take(&mut answer.shares));
                self.node.cores.tell_all(|| Command::Shares(shares.clone())).await;
            }
            self.pass_on_grants(answer.space.take()).await;
            if !self.told.borrow_mut().answered(beat, &answer, Instant::now()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Says that the daemon stops, so that it is not taken for one that has died. Nobody waits for long to hear it.
    pub async fn say_goodbye(&self) {
        let Some(joined) = self.node.joined() else { return };
        let closed = self.node.controller.borrow().findings_to_report();
        let beat = Heartbeat { incarnation: self.node.incarnation, stopping: true, closed, ..Heartbeat::default() };
        let told = tokio::time::timeout(GOODBYE, self.node.meta.heartbeat(joined.node, &beat)).await;
        if !matches!(told, Ok(Ok(_))) {
            warn!("the meta servers were not told that this daemon stops");
        }
    }
}

/// How the node sees the others: what its cores see, taken together.
pub fn seen(cores: &[CoreReport]) -> Vec<LinkReport> {
    let mut all: BTreeMap<NodeId, LinkReport> = BTreeMap::new();
    for link in cores.iter().flat_map(|c| &c.links) {
        all.entry(link.node).and_modify(|l| *l = merge(l, link)).or_insert(*link);
    }
    all.into_values().collect()
}
