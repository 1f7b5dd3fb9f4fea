//! Carries out what a daemon's [`Controller`] plans: the one that ships. No decision is taken here.

use crate::device::Device;
use crate::encryption;
use crate::gateway::Links;
use crate::meta::MetaError;
use crate::process::{Process, RETRY, Served, SimAdmission, core_of_shard};
use crate::world::World;
use levee_core::control::{Action, Admission, Leaving, NotServed, Open, Outcome, Serving, Writers, fulfil, refusal};
use levee_core::gateway::{Gateway, NotDone, Options};
use levee_core::mutant;
use levee_core::ports::Runtime;
use levee_core::sync::timeout;
use levee_meta_state::{ConfirmDeleted, OnVolume};
use levee_proto::api::{AttachIntent, AttachmentId, Claim, ClaimVolume, Claimed, OpenedVolume, ReplicaRef, VolumeEra};
use levee_proto::{Epoch, VolumeId};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

#[cfg(doc)]
use levee_core::control::Controller;

/// Replicas of which a fenced disk tells at a time: volumes are small here, and there are to be several pages.
const REPLICAS_PER_PAGE: u32 = 1;
/// How often the intent is looked at when nothing is heard.
const LOOK: Duration = Duration::from_secs(1);

type Claiming = Pin<Box<dyn Future<Output = Result<Claimed, NotDone>>>>;

impl Process {
    /// Does what the meta servers want, for as long as the process lives.
    pub(crate) async fn follow_intent(self: &Rc<Self>, world: &World) {
        loop {
            let changed = world.meta().changed();
            let Some(intent) = world.meta().intent(self).await else {
                self.rt.sleep(RETRY).await;
                continue;
            };
            self.notice_stopped();
            self.controller.borrow_mut().follow(intent);
            fulfil(&self.controller, async |action| self.carry_out(world, action).await).await;
            let is_fulfilled = self.controller.borrow().is_fulfilled();
            if is_fulfilled {
                timeout(&self.rt, LOOK, changed).await;
            } else {
                self.rt.sleep(RETRY).await;
            }
        }
    }

    fn notice_stopped(&self) {
        for (volume, served) in self.served.borrow().iter().filter(|(_, served)| served.gateway.stopped().is_some()) {
            self.controller.borrow_mut().stopped(*volume, served.epoch);
        }
    }

    async fn carry_out(self: &Rc<Self>, world: &World, action: &Action) -> Outcome {
        match action {
            Action::Register if self.register(world, &[]).await.is_none() => return Outcome::Failed,
            // The simulated network knows every node.
            Action::Register | Action::SetPeers(_) => {}
            Action::SetEras(eras) => self.set_eras(eras),
            Action::SetLeaving(leaving) => self.set_leaving(leaving),
            Action::Close(volume) => self.close(world, *volume).await,
            Action::ReportInventory { generation } => return self.report_inventory(world, *generation).await,
            Action::Open(open) => {
                return self.open(world, open).await.map_or_else(Outcome::NotServed, Outcome::Serving);
            }
            Action::StandBy(want) => {
                self.standby.borrow_mut().insert(want.volume, self.admission(world, &want.name, want.tenure.id));
            }
            Action::FollowVersions(want) => return self.follow_versions(world, want).await,
        }
        Outcome::Done
    }

    fn set_eras(&self, eras: &[VolumeEra]) {
        for service in self.services.borrow().iter() {
            service.set_eras(eras.iter().map(|e| (e.volume, e.era)));
        }
    }

    fn set_leaving(&self, leaving: &Leaving) {
        *self.leaving.borrow_mut() = leaving.clone();
        self.served.borrow().iter().for_each(|(volume, served)| leaving.tell(*volume, &served.gateway));
    }

    async fn close(&self, world: &World, volume: VolumeId) {
        let gone = self.served.borrow_mut().remove(&volume);
        if let Some(served) = gone.as_ref().filter(|_| world.setup().has_leader) {
            let findings = served.gateway.close("the volume was detached").await;
            self.controller.borrow_mut().closed(findings);
        }
        gone.iter().for_each(|s| s.gateway.stop("the volume was detached"));
        let standby = self.standby.borrow_mut().remove(&volume);
        gone.map(|s| s.admission).iter().chain(&standby).for_each(|admission| admission.close());
    }

    fn admission(self: &Rc<Self>, world: &World, name: &str, tenure: u64) -> SimAdmission {
        Rc::new(Admission::new(self.rt.clone(), self.claims(world, name, tenure)))
    }

    /// Sends the claims of one tenure to the meta server.
    fn claims(self: &Rc<Self>, world: &World, name: &str, tenure: u64) -> impl Fn(Claim) -> Claiming + use<> {
        let (this, meta, name) = (self.clone(), world.meta().clone(), name.to_string());
        move |claim| {
            let request = ClaimVolume { node: this.node, incarnation: this.incarnation, tenure, claim };
            let (this, meta, name) = (this.clone(), meta.clone(), name.clone());
            Box::pin(async move {
                meta.ask(&this, OnVolume { name, request }).await.map_err(|error| match error {
                    MetaError::Refused(problem) => refusal(problem),
                    MetaError::Unreachable => NotDone::Retry("the meta server cannot be reached".into()),
                })
            })
        }
    }

    async fn open(self: &Rc<Self>, world: &World, open: &Open) -> Result<Serving, NotServed> {
        let mut opened = self.ask_to_open(world, open).await.map_err(|why| NotServed { epoch: None, why })?;
        encryption::add_keys(world, &mut opened);
        if let Err(why) = levee_core::gateway::check(&opened) {
            world.fail("meta", &format!("the volume's description is refused: {why}"));
        }
        let serving = open.accept(&opened)?;
        let (volume, epoch, name) = (opened.id, opened.epoch, opened.name.clone());
        let head = opened.versions.version;
        world.log(|| format!("{}: {name} opened at epoch {epoch}", self.node));
        let links = Links::new(world.clone(), self.clone(), name.clone(), caller(&open.want), epoch);
        let (commit_period, write_window) = (world.setup().commit_period, world.setup().write_window);
        let options = Options {
            commit_period,
            write_window,
            replicas_per_page: REPLICAS_PER_PAGE,
            min_pack_blocks: 1,
            ..Options::default()
        };
        let writers = Writers::new(self.rt.clone(), self.claims(world, &name, open.want.tenure.id));
        writers.open(epoch, opened.writer);
        let gateway = Gateway::open(self.rt.clone(), links, self.node, opened, options);
        self.leaving.borrow().tell(volume, &gateway);
        if let Some(gateway) = world.setup().has_quorums.then(|| gateway.clone()) {
            self.rt.spawn(async move { drop(gateway.ready().await) });
        }
        let standby = self.standby.borrow_mut().remove(&volume);
        let admission = standby.unwrap_or_else(|| self.admission(world, &name, open.want.tenure.id));
        admission.open(Claimed { attachment: open.want.attachment, borrowed: open.want.borrowed });
        let served = Served { gateway: gateway.clone(), epoch, admission: admission.clone() };
        self.served.borrow_mut().insert(volume, served).iter().for_each(|old| old.admission.close());
        let device = Device { process: self.clone(), gateway, epoch, admission, writers, users: Default::default() };
        world.attached(volume, Rc::new(device), head);
        Ok(serving)
    }

    async fn ask_to_open(&self, world: &World, open: &Open) -> Result<OpenedVolume, String> {
        let (name, request) = (open.want.name.clone(), open.request(self.node, self.incarnation));
        match world.meta().ask_as(self, caller(&open.want), OnVolume { name, request }).await {
            Ok(opened) if mutant!("every process gets the same epoch") => {
                Ok(OpenedVolume { epoch: Epoch(1), ..opened })
            }
            Ok(opened) => Ok(OpenedVolume { confirm_reads: world.setup().confirms_reads, ..opened }),
            Err(MetaError::Refused(problem)) => Err(problem.detail),
            Err(MetaError::Unreachable) => Err("the meta server cannot be reached".into()),
        }
    }

    async fn follow_versions(&self, world: &World, want: &AttachIntent) -> Outcome {
        let served = self.served.borrow().get(&want.volume).map(|s| (s.gateway.clone(), s.epoch));
        let Some((gateway, mine)) = served else { return Outcome::Failed };
        let Ok(versions) = world.meta().versions(self, caller(want), &want.name).await else { return Outcome::Failed };
        let (number, head, epoch) = (versions.number, versions.version, versions.epoch);
        if epoch == mine && gateway.stopped().is_none() {
            // The guest's requests that come after this belong to the new version.
            world.moved(want.volume, head, epoch);
        }
        if let Err(why) = gateway.set_versions(versions) {
            world.fail("meta", &format!("{}: its versions are refused: {why}", want.name));
        }
        Outcome::Following { versions: number }
    }

    /// Deletes replicas that nothing needs any more, and says so.
    pub(crate) async fn carry_out_deletes(&self, world: &World) {
        loop {
            let due = self.controller.borrow().deletes();
            for replica in due {
                if self.delete(world, replica).await {
                    self.controller.borrow_mut().deleted([replica]);
                }
            }
            let replicas = self.controller.borrow().deletes_to_confirm();
            if !replicas.is_empty() {
                let confirm = ConfirmDeleted { node: self.node, replicas: replicas.clone() };
                if world.meta().ask(self, confirm).await.is_ok() {
                    self.controller.borrow_mut().confirmed(&replicas);
                }
            }
            self.rt.sleep(RETRY).await;
        }
    }

    async fn delete(&self, world: &World, replica: ReplicaRef) -> bool {
        let ReplicaRef { disk, chunk, replica } = replica;
        let shard = (chunk.0 % u64::from(world.setup().shards)) as u16;
        let core = core_of_shard(shard, world.setup().cores);
        let service = self.services.borrow().get(usize::from(core)).cloned();
        match service {
            Some(service) => service.delete(disk, chunk, replica).await.is_ok(),
            None => false,
        }
    }
}

/// Whose gateway speaks.
fn caller(want: &AttachIntent) -> AttachmentId {
    AttachmentId { volume: want.volume, attachment: want.attachment }
}
