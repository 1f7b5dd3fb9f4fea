//! Makes what the meta servers want of this node come true. What has to be done for that the [`Controller`] decides,
//! which the simulator runs as well; here it is only carried out.

mod deletes;
mod open;

use super::complaint::{Complaint, RETRY};
use super::meta::MetaError;
use super::node::Node;
use super::registration::Registration;
use crate::core::{Command, CoreReport};
use crate::error::NotTheNode;
use crate::meta_requests::Attached;
use levee_core::control::{Action, Outcome, fulfil};
use levee_proto::VolumeId;
use levee_proto::api::{AttachIntent, AttachmentId, FEATURE_DISK_2, FEATURE_DISK_3, Principal};
use levee_vhost::Access;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tracing::{info, warn};

#[cfg(doc)]
use levee_core::control::Controller;

/// The features that enable versions of the disk format, the newest first.
const DISK_FORMATS: [(&str, u32); 2] = [(FEATURE_DISK_3, 3), (FEATURE_DISK_2, 2)];
/// How long one look at the intent may wait for a change.
const INTENT_WAIT: Duration = Duration::from_secs(10);
/// The longest pause before what failed is tried again: a volume that cannot be opened costs the meta servers a commit
/// each time.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause while the meta servers are unavailable: after a recovery, guests wait for every node's report.
const MAX_UNAVAILABLE_PAUSE: Duration = Duration::from_millis(400);

/// Follows the intent.
pub struct Follower {
    node: Rc<Node>,
    registration: Rc<Registration>,
    /// Who may connect to sockets.
    access: Access,
    /// A gateway has stopped by itself.
    stopped: Notify,
    /// There may be replicas to delete.
    deletes: Notify,
    /// A closed gateway has left findings.
    pub closed: Notify,
}

impl Follower {
    pub fn new(node: Rc<Node>, registration: Rc<Registration>, access: Access) -> Follower {
        Follower { node, registration, access, stopped: Notify::new(), deletes: Notify::new(), closed: Notify::new() }
    }

    /// Runs until another process is the node.
    pub async fn follow(&self) -> NotTheNode {
        let mut complaint = Complaint::default();
        let mut pause = RETRY;
        // The revision of the intent that could not be fulfilled.
        let mut failed = None;
        let mut features = BTreeSet::new();
        let Node { controller, meta, incarnation, .. } = &*self.node;
        loop {
            // The pause before a retry is a long poll, so that a new intent ends it: guests may be waiting.
            let (revision, wait) = match failed.take() {
                Some(revision) => (revision, pause),
                None => (controller.borrow().revision(), INTENT_WAIT),
            };
            let peers = controller.borrow().peers_mark();
            let asked = tokio::select! {
                asked = meta.intent(self.node.id(), *incarnation, revision, peers, wait) => asked,
                // What was done about this intent is not any more.
                () = self.stopped.notified() => continue,
                () = self.registration.changed.notified() => continue,
            };
            match asked {
                Ok(intent) => {
                    for feature in intent.features.difference(&features) {
                        info!("the feature {feature} is enabled");
                    }
                    let is_new = |feature: &str| intent.features.contains(feature) && !features.contains(feature);
                    if let Some((_, version)) = DISK_FORMATS.into_iter().find(|(feature, _)| is_new(feature)) {
                        self.node.cores.tell_all(|| Command::EnableFormat(version)).await;
                    }
                    features.clone_from(&intent.features);
                    let received = intent.revision;
                    pause = if received == revision { MAX_PAUSE.min(2 * pause) } else { RETRY };
                    controller.borrow_mut().follow(intent);
                    let begun = Instant::now();
                    fulfil(controller, async |action| self.carry_out(action).await).await;
                    self.deletes.notify_one();
                    if controller.borrow().is_fulfilled() {
                        pause = RETRY;
                    } else {
                        failed = Some(received);
                        // Leaves the meta servers time for others when the intent keeps changing.
                        tokio::time::sleep(MAX_PAUSE.min(begun.elapsed())).await;
                    }
                }
                Err(e) => match e.replaced() {
                    Some(other) => return other,
                    None => {
                        complaint.say(&format!("intent: {e}"));
                        self.registration.renew_if_unknown(&e).await;
                        let limit = if matches!(e, MetaError::Refused(_)) { MAX_PAUSE } else { MAX_UNAVAILABLE_PAUSE };
                        tokio::time::sleep(limit.min(pause)).await;
                        pause = limit.min(2 * pause);
                    }
                },
            }
        }
    }

    async fn carry_out(&self, action: &Action) -> Outcome {
        let cores = &self.node.cores;
        match action {
            // Both would wait for the change, and so would every later intent.
            Action::Register | Action::ReportInventory { .. } if self.registration.is_changing() => {
                return Outcome::Failed;
            }
            Action::Register => return self.register().await,
            Action::SetPeers(peers) => {
                let names = peers.iter().map(|peer| (peer.node, Principal::Node(peer.name.clone()))).collect();
                self.node.meta.http.keyring.change_grants(|grants| grants.nodes = names);
                let peers = Arc::new(peers.clone());
                cores.tell_all(|| Command::Peers(peers.clone())).await;
            }
            Action::SetEras(eras) => {
                let eras = Arc::new(eras.clone());
                cores.tell_all(|| Command::Eras(eras.clone())).await;
            }
            Action::SetLeaving(leaving) => {
                let leaving = Arc::new(leaving.clone());
                cores.tell_all(|| Command::Leave(leaving.clone())).await;
            }
            Action::Close(volume) => self.close(*volume).await,
            Action::ReportInventory { generation } => return self.report_inventory(*generation).await,
            Action::Open(open) => return self.open(open).await,
            Action::StandBy(want) => return self.stand_by(want).await,
            Action::FollowVersions(want) => return self.follow_versions(want).await,
        }
        Outcome::Done
    }

    async fn register(&self) -> Outcome {
        if self.node.controller.borrow().is_outdated() {
            warn!("the meta servers' state is older than one that this node has seen; they are told");
        }
        match self.registration.renew().await {
            Ok(()) => Outcome::Done,
            Err(e) => {
                warn!("this node could not register again: {e}");
                Outcome::Failed
            }
        }
    }

    async fn report_inventory(&self, generation: u64) -> Outcome {
        match self.registration.report_inventory(generation).await {
            Ok(()) => Outcome::Done,
            Err(e) => {
                warn!("the content of the disks could not be reported: {e}");
                Outcome::Failed
            }
        }
    }

    async fn close(&self, volume: VolumeId) {
        self.remove_from_core(volume).await;
        self.node.meta.http.keyring.change_grants(|grants| drop(grants.own.remove(&volume)));
    }

    async fn remove_from_core(&self, volume: VolumeId) {
        let (done, closed) = async_channel::bounded(1);
        self.node.send_to_volume(volume, Command::Close { volume, done }).await;
        if let Ok(Some(findings)) = closed.recv().await {
            self.node.controller.borrow_mut().closed(findings);
            self.closed.notify_one();
        }
        self.node.assignments.borrow_mut().release(volume);
    }

    async fn follow_versions(&self, want: &AttachIntent) -> Outcome {
        match self.node.meta.versions(&attached(want)).await {
            Ok(versions) => {
                let (volume, number) = (want.volume, versions.number);
                let versions = Box::new(versions);
                self.node.send_to_volume(volume, Command::Versions { volume, versions }).await;
                Outcome::Following { versions: number }
            }
            Err(e) => {
                warn!(volume = %want.name, "its versions cannot be fetched: {e}");
                Outcome::Failed
            }
        }
    }

    /// Notices volumes whose gateways have stopped by themselves.
    pub fn notice_stopped(&self, cores: &[CoreReport]) {
        for volume in cores.iter().flat_map(|core| &core.volumes).filter(|v| v.stopped) {
            if self.node.controller.borrow_mut().stopped(volume.report.volume, volume.report.epoch) {
                self.stopped.notify_one();
            }
        }
    }
}

/// Whose gateway speaks.
fn attached(want: &AttachIntent) -> Attached {
    let caller = AttachmentId { volume: want.volume, attachment: want.attachment };
    Attached { name: want.name.as_str().into(), caller }
}
