//! Opening a volume: the meta servers give an epoch, and a core begins to serve.

use super::{Follower, attached};
use crate::control::sockets;
use crate::core::{Command, Reply};
use crate::error::{Error, ErrorKind};
use crate::volume::ServeOptions;
use levee_core::control::{NotServed, Open, Outcome, Serving};
use levee_proto::VolumeId;
use levee_proto::api::{AttachIntent, Claim, ClaimVolume, OpenedVolume, StandbyIntent};
use std::path::PathBuf;
use std::time::Duration;
use tracing::warn;

impl Follower {
    pub(super) async fn open(&self, open: &Open) -> Outcome {
        match self.try_open(open).await {
            Ok(serving) => Outcome::Serving(serving),
            Err(not_served) => {
                // It is tried again and again: the same is said once.
                let controller = self.node.controller.borrow();
                if controller.not_served().get(&open.want.volume).is_none_or(|before| before.why != not_served.why) {
                    warn!(volume = %open.want.name, "not opened: {}", not_served.why);
                }
                Outcome::NotServed(not_served)
            }
        }
    }

    async fn try_open(&self, open: &Open) -> Result<Serving, NotServed> {
        let request = open.request(self.node.id(), self.node.incarnation);
        let opened = self.node.meta.open(&attached(&open.want), &request).await;
        let opened = opened.map_err(|e| NotServed { epoch: None, why: e.to_string() })?;
        let (serving, epoch) = (open.accept(&opened)?, opened.epoch);
        self.registration.note_volume(&opened);
        let taken = self.hand_over(&open.want, opened).await;
        taken.map(|()| serving).map_err(|e| NotServed { epoch: Some(epoch), why: e.to_string() })
    }

    /// Gives an opened volume to its core, which may not take it.
    async fn hand_over(&self, want: &AttachIntent, opened: OpenedVolume) -> Result<(), Error> {
        let is_new = self.node.assignments.borrow().core_of(want.volume).is_none();
        if opened.restore.is_some() {
            self.assign_default_core(want.volume).await;
        }
        let socket = match want.private_socket {
            true => sockets::private(&self.node.args.sockets, want.volume),
            false => sockets::path(&self.node.args.sockets, &want.name, want.volume, want.tenure.second_socket),
        };
        let (serve, volume) = (self.serve_options((!want.repair).then_some(socket)), Box::new(opened));
        let taken = self.ask_core(want.volume, |done| Command::Open { volume, want: want.clone(), serve, done }).await;
        if taken.is_err() && is_new {
            // The controller never closes a volume that was not opened.
            self.node.assignments.borrow_mut().release(want.volume);
        }
        taken
    }

    /// Clones find the gateway of a backup that is being restored by its id, so it cannot use any other core.
    async fn assign_default_core(&self, volume: VolumeId) {
        let assignments = &self.node.assignments;
        let core = assignments.borrow().default_core(volume);
        if assignments.borrow().core_of(volume).is_some_and(|current| current != core) {
            self.remove_from_core(volume).await;
        }
        assignments.borrow_mut().assign(volume, core);
    }

    pub(super) async fn stand_by(&self, want: &StandbyIntent) -> Outcome {
        let Err(why) = self.try_stand_by(want).await else { return Outcome::Done };
        warn!(volume = %want.name, "not ready for its migration: {why}");
        self.close(want.volume).await;
        Outcome::Failed
    }

    async fn try_stand_by(&self, want: &StandbyIntent) -> Result<(), String> {
        let socket = sockets::path(&self.node.args.sockets, &want.name, want.volume, want.tenure.second_socket);
        let (claim, serve) = (Claim::Listening(socket.display().to_string()), self.serve_options(None));
        let listening = self.ask_core(want.volume, |done| Command::StandBy { want: want.clone(), socket, serve, done });
        listening.await.map_err(|e| e.to_string())?;
        let (node, incarnation) = (self.node.id(), self.node.incarnation);
        let request = ClaimVolume { node, incarnation, tenure: want.tenure.id, claim };
        self.node.meta.claim(&want.name, &request).await.map(drop).map_err(|e| e.to_string())
    }

    fn serve_options(&self, socket: Option<PathBuf>) -> ServeOptions {
        let args = &self.node.args;
        ServeOptions {
            socket,
            access: self.access,
            queues: args.queues,
            poll: Duration::from_micros(args.poll_us),
            memory: args.volume_memory / 2,
            memory_of_all: args.guest_memory / args.data.len().max(1) as u64,
        }
    }

    async fn ask_core(
        &self,
        volume: VolumeId,
        command: impl FnOnce(Reply<Result<(), Error>>) -> Command,
    ) -> Result<(), Error> {
        let (done, taken) = async_channel::bounded(1);
        let core = self.node.assignments.borrow().choose(volume);
        self.node.assignments.borrow_mut().assign(volume, core);
        self.node.cores.send(core, command(done)).await;
        taken.recv().await.unwrap_or_else(|_| Err(Error::new(ErrorKind::Unavailable, "its core has ended")))
    }
}
