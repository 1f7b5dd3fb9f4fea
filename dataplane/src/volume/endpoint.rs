//! A volume's device and socket. During a migration they exist before the gateway does.

use crate::device::VolumeDevice;
use crate::links::VolumeLinks;
use crate::meta_requests::Asks;
use crate::ports::GlommioRuntime;
use crate::stats::IoStats;
use levee_core::control::{Admission, Writers};
use levee_proto::api::StandbyIntent;
use levee_vhost::{Access, FrontEnd, IoLimits, LastWriter, ServeError, ServerConfig, ServerHandle};
use std::cell::{OnceCell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

type News = async_channel::Sender<()>;

/// How a volume is to be served.
#[derive(Clone, Debug)]
pub struct ServeOptions {
    /// `None`: nobody uses the volume, it is opened to repair its copies.
    pub socket: Option<PathBuf>,
    /// Who may connect to it.
    pub access: Access,
    pub queues: u16,
    pub poll: Duration,
    /// For the data of guests' requests in flight, bytes: of this volume, reads and writes apart, and of all of its
    /// core's.
    pub memory: u64,
    pub memory_of_all: u64,
}

pub struct Endpoint {
    pub(super) device: Rc<VolumeDevice<GlommioRuntime, VolumeLinks>>,
    /// The socket, from [`Endpoint::stand_by`] until the volume is served.
    standby: RefCell<Option<ServerHandle>>,
}

impl Endpoint {
    pub fn new(volume: &StandbyIntent, asks: &Asks) -> Endpoint {
        let (asks, name, tenure) = (asks.clone(), volume.name.clone(), volume.tenure.id);
        let claim = move |claim| asks.claim(&name, tenure, claim);
        let last_writer = LastWriter::default();
        last_writer.set(volume.writer.unwrap_or_default());
        let device = VolumeDevice {
            gateway: OnceCell::new(),
            fails_when_full: Default::default(),
            admission: Rc::new(Admission::new(GlommioRuntime, claim.clone())),
            writers: Writers::new(GlommioRuntime, claim),
            last_writer,
            first_size: volume.size,
            clock: GlommioRuntime,
            serial: volume.serial.clone().unwrap_or_else(|| levee_proto::api::legacy_serial(volume.volume)),
            stats: Rc::new(IoStats::new()),
            content: content(volume),
        };
        Endpoint { device: Rc::new(device), standby: RefCell::default() }
    }

    /// Opens the socket ahead of the gateway.
    pub async fn stand_by(&self, socket: &Path, options: &ServeOptions, news: &News) -> Result<(), ServeError> {
        let server = self.listen(socket, options, IoLimits::default(), news).await?;
        self.standby.replace(Some(server));
        Ok(())
    }

    /// Who is connected to a socket that was not handed over yet.
    pub(super) fn front_end(&self) -> FrontEnd {
        self.standby.borrow().as_ref().map(ServerHandle::front_end).unwrap_or_default()
    }

    /// Opens the socket, or hands over the one that is open.
    pub(super) async fn listen(
        &self,
        socket: &Path,
        options: &ServeOptions,
        limits: IoLimits,
        news: &News,
    ) -> Result<ServerHandle, ServeError> {
        if let Some(server) = self.standby.take() {
            server.set_limits(&limits);
            server.resized();
            return Ok(server);
        }
        let (news, name) = (news.clone(), socket.file_stem().unwrap_or_default().to_string_lossy());
        let config = ServerConfig {
            // A replicator connects to private sockets and recovery points in every cycle.
            is_quiet: name.starts_with('_') || levee_proto::api::is_point_reader(&name),
            queues: options.queues,
            poll: options.poll,
            memory: options.memory,
            memory_of_all: options.memory_of_all,
            access: options.access,
            limits,
            changed: Arc::new(move || {
                let _ = news.try_send(());
            }),
            ..ServerConfig::new(socket)
        };
        levee_vhost::serve(self.device.clone(), config).await
    }

    /// Leaves waiting requests to the next connection, and closes a socket that was not handed over.
    pub async fn close(&self) {
        self.device.admission.close();
        self.device.writers.close();
        if let Some(server) = self.standby.take() {
            server.stop().await;
        }
    }
}

/// Tells apart what a guest may find when it comes back: other volumes, and older contents of the same one. Each
/// rollback hides all versions before it, so the highest hidden one grows with every one. After a seizure, another
/// user may have written.
fn content(volume: &StandbyIntent) -> u128 {
    let rolled_back = volume.view.hidden.last().map_or(0, |(_, last)| last.0);
    u128::from(volume.volume.0) << 64 | u128::from(volume.seizures.unwrap_or(0)) << 32 | u128::from(rolled_back)
}
