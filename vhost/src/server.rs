//! Serves a device at a socket: its protocol thread and the link from there to the executor.
//!
//! One thread per device speaks the protocol, one connection after the other, each with a new handler. When a
//! connection ends its queues are stopped before the next is accepted. The executor only ever waits for the thread
//! asynchronously; the thread may wait for the executor.
//!
//! A device has one front end. Whoever is connected keeps it until it goes, does not get its first message, or one that
//! it has begun, across in [`MESSAGE_TIME`], or is found to be hostile; whoever else connects meanwhile is turned away
//! at once.

use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use levee_reactor::{Ring, spawn_local};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use vhost::vhost_user::{BackendReqHandler, Error};

use crate::control::{Pace, Start};
use crate::device::BlockDevice;
use crate::fair::{Budget, Share};
use crate::front_end::{Connected, FrontEnd};
use crate::handler::{Device, Handler};
use crate::limits::{HANGUP_CHECK, MAX_QUEUE_SIZE, MAX_QUEUES, MESSAGE_POLL, MESSAGE_TIME, OFFENCE_PAUSE};
use crate::log::limited;
use crate::message;
use crate::notice::NoticeChannel;
use crate::queue;
use crate::shared::Shared;
use crate::socket::{Access, ServeError, Socket};
use crate::throttle::{IoLimits, IoUsage};
use crate::vring::Stopping;

/// How a device is served.
#[derive(Clone)]
pub struct ServerConfig {
    /// Where front ends connect.
    pub socket: PathBuf,
    /// Who may.
    pub access: Access,
    /// Whether ordinary connections are left out of the log.
    pub is_quiet: bool,
    /// Queues offered.
    pub queues: u16,
    /// The largest queue accepted, a power of two.
    pub queue_size: u16,
    /// How long a queue without work keeps looking at its ring before it sleeps until the guest kicks it. Saves the
    /// guest the kick and the queue the wake-up, at the price of the processor time. Zero: sleep at once.
    pub poll: Duration,
    /// How long requests in flight are waited for when the front end stops a queue or the connection is lost. What is
    /// not completed then stays in flight for the next start, which submits it again.
    pub drain: Duration,
    /// Memory for the data of requests in flight, bytes: of this device, reads and writes apart.
    pub memory: u64,
    /// The same of all devices of the executor together.
    pub memory_of_all: u64,
    /// They hold across connections, until [`ServerHandle::set_limits`] changes them.
    pub limits: IoLimits,
    /// Called, on any thread, when a front end has come, started or gone.
    pub changed: Arc<dyn Fn() + Send + Sync>,
}

impl ServerConfig {
    /// The defaults, at `socket`.
    pub fn new(socket: impl Into<PathBuf>) -> Self {
        ServerConfig {
            socket: socket.into(),
            access: Access::default(),
            is_quiet: false,
            queues: MAX_QUEUES,
            queue_size: MAX_QUEUE_SIZE,
            poll: Duration::from_micros(40),
            drain: Duration::from_secs(2),
            memory: 16 << 20,
            memory_of_all: 256 << 20,
            limits: IoLimits::default(),
            changed: Arc::new(|| {}),
        }
    }

    fn check(&self) -> Result<(), ServeError> {
        if !(1..=MAX_QUEUES).contains(&self.queues) {
            return Err(ServeError::Config("the number of queues must be between 1 and 256"));
        }
        if !self.queue_size.is_power_of_two() || self.queue_size > MAX_QUEUE_SIZE {
            return Err(ServeError::Config("the queue size must be a power of two up to 1024"));
        }
        Ok(())
    }
}

/// A device being served. Dropping it stops the service without waiting.
pub struct ServerHandle {
    shared: Arc<Shared>,
    ended: async_channel::Receiver<()>,
    capacity: Box<dyn Fn() -> u64>,
    share: Rc<Share>,
}

impl ServerHandle {
    /// Ends the service: closes the connection, waits for requests in flight (no longer than the drain time) and
    /// removes the socket file. Requests answered with [`IoError::Stopped`](crate::IoError::Stopped) do not delay it.
    pub async fn stop(self) {
        self.shared.stop();
        // The thread sends nothing; the channel closes when it has ended.
        let _ = self.ended.recv().await;
    }

    pub fn set_limits(&self, limits: &IoLimits) {
        self.share.set_limits(limits);
    }

    pub fn usage(&self) -> IoUsage {
        self.share.usage()
    }

    /// Who is connected.
    pub fn front_end(&self) -> FrontEnd {
        self.shared.front_end().clone()
    }

    /// The device's capacity has changed: whoever asks from now on sees the new one, and a front end that is connected
    /// is told to ask.
    pub fn resized(&self) {
        self.shared.capacity.store((self.capacity)(), Ordering::Release);
        self.shared.notify();
    }
}

impl Drop for ServerHandle {
    fn drop(&mut self) {
        self.shared.stop();
    }
}

/// Serves `device` as configured, on this executor, until the handle is stopped.
pub async fn serve<D: BlockDevice>(device: Rc<D>, config: ServerConfig) -> Result<ServerHandle, ServeError> {
    config.check()?;
    let system = |source| ServeError::System { path: config.socket.clone(), source };
    // Made here if the executor has none yet: queues wait in it for kicks.
    let ring = Ring::of_executor().map_err(system)?;
    let shared = Arc::new(Shared::new(device.capacity(), config.changed.clone()).map_err(|e| system(e.into()))?);
    let socket = Socket::listen(&config.socket, config.access)?;
    // A start is answered before the next is sent, for each of the queues.
    let (starter, starts) = async_channel::bounded(usize::from(config.queues));
    let (ended_sender, ended) = async_channel::bounded(1);
    let description = Device {
        name: config.socket.file_stem().map_or_else(String::new, |name| name.to_string_lossy().into_owned()),
        is_quiet: config.is_quiet,
        queues: config.queues,
        queue_size: config.queue_size,
        read_only: device.is_read_only(),
        content: device.content(),
        last_writer: device.last_writer(),
        shared: shared.clone(),
        starter,
        drain: config.drain,
    };
    thread::Builder::new()
        .name(format!("vhost-{}", description.name))
        .spawn(move || {
            serve_connections(&socket, &description);
            // The end is told when the file is gone.
            drop(socket);
            drop(ended_sender);
        })
        .map_err(system)?;
    let pace = Pace { poll: config.poll, drain: config.drain };
    let capacity = {
        let device = device.clone();
        Box::new(move || device.capacity())
    };
    let share = Share::new(Budget { volume: config.memory, all: config.memory_of_all });
    share.set_limits(&config.limits);
    spawn_local(run_queues(starts, ring, device, share.clone(), pace)).detach();
    Ok(ServerHandle { shared, ended, capacity, share })
}

/// Runs each queue as the protocol thread starts it.
async fn run_queues<D: BlockDevice>(
    starts: async_channel::Receiver<Start>,
    ring: Rc<Ring>,
    device: Rc<D>,
    share: Rc<Share>,
    pace: Pace,
) {
    while let Ok(start) = starts.recv().await {
        spawn_local(queue::run(start, ring.clone(), device.clone(), share.clone(), pace)).detach();
    }
}

fn serve_connections(socket: &Socket, device: &Device) {
    while let Some(stream) = next_connection(socket, &device.shared) {
        if let Err(e) = serve_connection(stream, socket, device) {
            limited!(device.shared.log, warn, device = %device.name, "connection not served: {e}");
        }
        device.shared.set_notices(None);
        device.shared.set_connection(None);
        device.shared.set_connected(None);
        if device.shared.offended.swap(false, Ordering::AcqRel) {
            pause(&device.shared);
        }
    }
}

/// Waits before the next connection is served, unless the service ends: what one front end can cost others has a bound
/// in time as well.
fn pause(shared: &Shared) {
    let until = Instant::now() + OFFENCE_PAUSE;
    while !shared.is_stopping() && Instant::now() < until {
        thread::sleep(HANGUP_CHECK);
    }
}

/// The next connection; `None` when the service ends.
fn next_connection(socket: &Socket, shared: &Shared) -> Option<UnixStream> {
    while !shared.is_stopping() {
        let mut events = [
            PollFd::new(socket.listener.as_fd(), PollFlags::POLLIN),
            PollFd::new(shared.wake.as_fd(), PollFlags::POLLIN),
        ];
        let waited = poll(&mut events, PollTimeout::NONE);
        if shared.is_stopping() {
            break;
        }
        match waited.map_err(std::io::Error::from).and_then(|_| socket.listener.accept()) {
            Ok((stream, _)) => return Some(stream),
            Err(e) => {
                limited!(shared.log, warn, "cannot accept a connection: {e}; trying again");
                thread::sleep(HANGUP_CHECK);
            }
        }
    }
    None
}

fn serve_connection(stream: UnixStream, socket: &Socket, device: &Device) -> Result<(), Error> {
    let shared = &device.shared;
    let clone = || stream.try_clone().map_err(Error::SocketError);
    shared.set_connection(Some(clone()?));
    if shared.is_stopping() {
        return Ok(());
    }
    let process = getsockopt(&stream, PeerCredentials).ok().map(|peer| peer.pid());
    shared.set_connected(Some(Connected::new(process)));
    if !device.is_quiet {
        limited!(shared.log, info, device = %device.name, process, "front end connected");
    }
    let connection = Arc::new(OwnedFd::from(clone()?));
    let handler = Arc::new(Mutex::new(Handler::new(device.clone(), connection.clone())?));
    let end = handle_messages(stream, &connection, &handler, socket, device);
    // The front end learns at once, and does not wait for an answer while the queues end.
    shared.hang_up();
    shared.set_connected(None);
    match end {
        End::Disconnected if device.is_quiet => {}
        End::Disconnected => limited!(shared.log, info, device = %device.name, "front end disconnected"),
        End::Refused(why) => {
            limited!(shared.log, warn, device = %device.name, process, "connection ended: {why}");
            shared.refused(why);
        }
    }
    handler.lock().unwrap_or_else(PoisonError::into_inner).stop_all(Stopping::Abandon);
    Ok(())
}

/// Why a connection ends.
enum End {
    Disconnected,
    Refused(String),
}

fn handle_messages(
    stream: UnixStream,
    connection: &OwnedFd,
    handler: &Arc<Mutex<Handler>>,
    socket: &Socket,
    device: &Device,
) -> End {
    let shared = &device.shared;
    let mut messages = BackendReqHandler::from_stream(stream, handler.clone());
    let mut patience = Some(Instant::now() + MESSAGE_TIME);
    loop {
        if let Err(end) = wait_for_message(connection, socket, device, patience) {
            return end;
        }
        patience = None;
        let channel = NoticeChannel::peek(connection.as_fd());
        match messages.handle_request() {
            Ok(()) => {}
            Err(Error::Disconnected) => return End::Disconnected,
            Err(e) => return End::Refused(e.to_string()),
        }
        if channel.is_some() {
            shared.set_notices(channel);
        }
        let handler = handler.lock().unwrap_or_else(PoisonError::into_inner);
        if handler.is_broken() {
            return End::Refused("memory that the front end shares is gone".into());
        }
        shared.front_end().used |= handler.is_started() && !handler.has_reconnected();
        shared.set_started(handler.is_started());
    }
}

/// Returns when there is a message to be handled that has come whole, and room for its answer: crate `vhost` would wait
/// for them without limit. Turns away whoever connects meanwhile.
fn wait_for_message(
    connection: &OwnedFd,
    socket: &Socket,
    device: &Device,
    mut until: Option<Instant>,
) -> Result<(), End> {
    loop {
        let mut events = [
            PollFd::new(connection.as_fd(), PollFlags::POLLIN),
            PollFd::new(socket.listener.as_fd(), PollFlags::POLLIN),
        ];
        let left = until.map(|until| until.saturating_duration_since(Instant::now()));
        let timeout = left.map_or(PollTimeout::NONE, |left| PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX));
        // Interrupted, or short of memory: once more.
        let Ok(ready) = poll(&mut events, timeout) else { continue };
        let [message, another] = events.map(|event| event.any().unwrap_or_default());
        if another && !message {
            turn_away(socket, device);
        }
        if left.is_some_and(|left| left.is_zero()) || ready == 0 {
            return Err(End::Refused(format!("a message did not arrive completely within {MESSAGE_TIME:?}")));
        }
        if message && message::is_whole(connection.as_fd()) {
            return Ok(());
        }
        if message {
            until.get_or_insert(Instant::now() + MESSAGE_TIME);
            thread::sleep(MESSAGE_POLL);
        }
    }
}

/// Closes the connection of a front end that comes while another one has the device.
fn turn_away(socket: &Socket, device: &Device) {
    let process = match socket.listener.accept() {
        Ok((stream, _)) => getsockopt(&stream, PeerCredentials).ok().map(|peer| peer.pid()),
        Err(_) => return thread::sleep(HANGUP_CHECK),
    };
    let held_by = device.shared.front_end().connected.as_ref().and_then(|connected| connected.process);
    let name = |process: Option<i32>| process.map_or_else(|| "unknown".into(), |pid| pid.to_string());
    let why = format!("process {} wanted the disk, which process {} has", name(process), name(held_by));
    limited!(device.shared.log, warn, device = %device.name, "second front end rejected: {why}");
    device.shared.refused(why);
}
