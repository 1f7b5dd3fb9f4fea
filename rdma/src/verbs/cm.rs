//! The connection manager: it finds the device that leads to an address, and connects queue pairs.

use super::credits::LEAST_WINDOW;
use super::errors::{check, created, named, released};
use crate::options::RdmaOptions;
use levee_reactor::Ring;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::socket::{SockaddrLike, SockaddrStorage};
use rdma_sys::*;
use std::ffi::CStr;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{BorrowedFd, OwnedFd, RawFd};
use std::ptr::{self, NonNull};
use std::rc::Rc;

/// How long it may take to find a device, and the way to the peer.
const RESOLVE_MS: i32 = 500;
/// Connections that wait to be accepted.
const BACKLOG: i32 = 128;
/// A message that was not acknowledged is sent again after 4.096 us times 2 to the power of this: 134 ms.
const ACK_TIMEOUT: u8 = 15;
/// So often; then the connection has failed. 7 would mean for ever.
const RETRIES: u8 = 6;
/// For ever: a shared receive queue may be empty for a moment. The link notices a peer that stays silent.
const ROOM_RETRIES: u8 = 7;
/// `RDMA_OPTION_ID_TOS` and `RDMA_OPTION_ID_ACK_TIMEOUT` of `rdma/rdma_cma.h`.
const OPTION_TRAFFIC_CLASS: i32 = 0;
const OPTION_ACK_TIMEOUT: i32 = 3;
/// The smallest receive buffer that a peer may have: larger than any MTU.
pub(super) const LEAST_SLOT_SIZE: u32 = 16 << 10;
/// Environment variable that keeps a daemon from using RDMA, if it is `off`.
const SWITCH: &str = "LEVEE_RDMA";

fn is_off() -> bool {
    std::env::var_os(SWITCH).is_some_and(|value| value == "off")
}

/// What it means if [`devices`] is empty.
pub fn why_no_devices() -> &'static str {
    if is_off() { "LEVEE_RDMA=off" } else { "there is no RDMA device" }
}

/// librdmacm notices that a device was removed, and closes it, only when it lists the devices, and only if another
/// one is left. Until then, the removal of a software device waits.
pub(super) fn close_removed_devices() {
    // SAFETY: the list is freed once.
    unsafe {
        let list = rdma_get_devices(ptr::null_mut());
        if !list.is_null() {
            rdma_free_devices(list);
        }
    }
}

/// The names of the RDMA devices that links may use now.
pub fn devices() -> Vec<String> {
    // Without the kernel's modules, each listing would try to load them.
    if is_off() || !std::path::Path::new("/sys/class/infiniband_verbs").exists() {
        return vec![];
    }
    let mut count = 0;
    // SAFETY: the list is as long as it says, and freed once. Without devices there may be none.
    unsafe {
        let list = ibv_get_device_list(&mut count);
        if list.is_null() {
            return vec![];
        }
        let name = |i: usize| CStr::from_ptr(ibv_get_device_name(*list.add(i))).to_string_lossy().into_owned();
        let names = (0..usize::try_from(count).unwrap_or(0)).map(name).collect();
        ibv_free_device_list(list);
        names
    }
}

/// What each end tells the other while they connect: its window in messages, and the size of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Setup {
    pub slots: u16,
    pub slot_size: u32,
}

impl Setup {
    const MAGIC: [u8; 4] = *b"LVE2";
    const LEN: usize = 10;

    fn encode(self) -> [u8; Setup::LEN] {
        let mut bytes = [0; Setup::LEN];
        bytes[..4].copy_from_slice(&Setup::MAGIC);
        bytes[4..6].copy_from_slice(&self.slots.to_le_bytes());
        bytes[6..].copy_from_slice(&self.slot_size.to_le_bytes());
        bytes
    }

    /// What follows is not looked at: there may be more one day, and the manager fills up with zeros.
    fn decode(bytes: &[u8]) -> Option<Setup> {
        let (magic, rest) = bytes.get(..Setup::LEN)?.split_at(4);
        let (slots, size) = rest.split_at(2);
        let setup = Setup {
            slots: u16::from_le_bytes(slots.try_into().ok()?),
            slot_size: u32::from_le_bytes(size.try_into().ok()?),
        };
        (magic == Setup::MAGIC && setup.slots >= LEAST_WINDOW && setup.slot_size >= LEAST_SLOT_SIZE).then_some(setup)
    }
}

/// What the manager tells.
pub(super) struct Event {
    pub kind: rdma_cm_event_type::Type,
    pub status: i32,
    /// What the peer has told with it.
    pub setup: Option<Setup>,
    /// Somebody wants to connect.
    pub incoming: Option<Id>,
}

impl Event {
    pub fn describe(&self) -> String {
        // SAFETY: it returns a static string for every number.
        let name = unsafe { CStr::from_ptr(rdma_event_str(self.kind)) };
        format!("{}, status {}", name.to_string_lossy(), self.status)
    }
}

struct Channel(NonNull<rdma_event_channel>);

impl Drop for Channel {
    fn drop(&mut self) {
        // SAFETY: its ids have gone: who has one gives it up before its events.
        unsafe { rdma_destroy_event_channel(self.0.as_ptr()) }
    }
}

/// By which the manager tells what happens to ids.
pub(super) struct Events {
    channel: Channel,
    /// A descriptor of our own: the kernel may look at it longer than the channel is there.
    fd: Rc<OwnedFd>,
    ring: Rc<Ring>,
}

/// Makes a descriptor of the libraries one that never blocks, and returns one of our own for it.
pub(super) fn never_blocks(fd: RawFd) -> io::Result<Rc<OwnedFd>> {
    // SAFETY: the caller's object has it open.
    let fd = unsafe { BorrowedFd::borrow_raw(fd) };
    fcntl(fd, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    Ok(Rc::new(fd.try_clone_to_owned()?))
}

impl Events {
    pub fn new() -> io::Result<Events> {
        // SAFETY: it has no conditions.
        let raw = created("rdma_create_event_channel", unsafe { rdma_create_event_channel() })?;
        let channel = Channel(raw);
        // SAFETY: it was just made.
        let fd = never_blocks(unsafe { raw.as_ref() }.fd)?;
        Ok(Events { channel, fd, ring: Ring::of_executor()? })
    }

    pub async fn next(&self) -> io::Result<Event> {
        loop {
            if let Some(event) = self.take()? {
                return Ok(event);
            }
            self.ring.ready(&self.fd, false).await?;
        }
    }

    /// Waits for one kind of event; any other means that there will be no connection.
    pub async fn expect(&self, kind: rdma_cm_event_type::Type) -> io::Result<Event> {
        let event = self.next().await?;
        if event.kind == kind { Ok(event) } else { Err(io::Error::other(event.describe())) }
    }

    fn take(&self) -> io::Result<Option<Event>> {
        let mut raw = ptr::null_mut();
        // SAFETY: the channel is there; an event is read before it is acknowledged, once.
        unsafe {
            if rdma_get_cm_event(self.channel.0.as_ptr(), &mut raw) != 0 {
                let e = io::Error::last_os_error();
                return if e.kind() == io::ErrorKind::WouldBlock {
                    Ok(None)
                } else {
                    Err(named("rdma_get_cm_event", &e))
                };
            }
            let event = &*raw;
            let is_request = event.event == rdma_cm_event_type::RDMA_CM_EVENT_CONNECT_REQUEST;
            let told = event.param.conn;
            let setup = match told.private_data.is_null() {
                true => None,
                false => {
                    Setup::decode(std::slice::from_raw_parts(told.private_data.cast(), told.private_data_len.into()))
                }
            };
            let incoming = NonNull::new(event.id).filter(|_| is_request).map(Id);
            let event = Event { kind: event.event, status: event.status, setup, incoming };
            rdma_ack_cm_event(raw);
            Ok(Some(event))
        }
    }
}

/// One end of a connection, or a listener.
pub(super) struct Id(NonNull<rdma_cm_id>);

impl Id {
    pub fn new(events: &Events) -> io::Result<Id> {
        let id = Id::create(events.channel.0.as_ptr())?;
        RdmaOptions::current().traffic_class.map_or(Ok(()), |class| id.set_option(OPTION_TRAFFIC_CLASS, class))?;
        Ok(id)
    }

    fn create(channel: *mut rdma_event_channel) -> io::Result<Id> {
        let (mut raw, space) = (ptr::null_mut(), rdma_port_space::RDMA_PS_TCP);
        // SAFETY: the channel exists, or is null: then the id has one of its own.
        check("rdma_create_id", unsafe { rdma_create_id(channel, &mut raw, ptr::null_mut(), space) })?;
        created("rdma_create_id", raw).map(Id)
    }

    /// Another id on the same device, which does nothing but keep its context open.
    pub fn pin(&self) -> io::Result<Id> {
        // SAFETY: the id exists.
        let own = unsafe { address_at((&raw const self.0.as_ref().route.addr.src_addr_union).cast()) };
        let mut own = own.ok_or_else(|| io::Error::other("the connection has no address"))?;
        own.set_port(0);
        let pin = Id::create(ptr::null_mut())?;
        pin.bind(own)?;
        if pin.context()? == self.context()? { Ok(pin) } else { Err(io::Error::other("the RDMA device has changed")) }
    }

    fn set_option(&self, option: i32, mut value: u8) -> io::Result<()> {
        // SAFETY: the value is copied.
        check("rdma_set_option", unsafe { rdma_set_option(self.as_ptr(), 0, option, (&raw mut value).cast(), 1) })
    }

    fn bind(&self, address: SocketAddr) -> io::Result<()> {
        let raw = SockaddrStorage::from(address);
        // SAFETY: the address is only read.
        let bound = check("rdma_bind_addr", unsafe { rdma_bind_addr(self.as_ptr(), raw.as_ptr().cast_mut()) });
        bound.map_err(|e| io::Error::new(e.kind(), format!("no RDMA device has the address {}: {e}", address.ip())))
    }

    pub fn as_ptr(&self) -> *mut rdma_cm_id {
        self.0.as_ptr()
    }

    /// The device; none before the id is bound to one.
    pub fn context(&self) -> io::Result<*mut ibv_context> {
        // SAFETY: the id is there.
        let context = unsafe { self.0.as_ref() }.verbs;
        if context.is_null() { Err(io::Error::other("no RDMA device leads there")) } else { Ok(context) }
    }

    /// Has another channel tell of it.
    pub fn migrate(&self, events: &Events) -> io::Result<()> {
        // SAFETY: both are there, and all events were acknowledged.
        check("rdma_migrate_id", unsafe { rdma_migrate_id(self.as_ptr(), events.channel.0.as_ptr()) })
    }

    pub fn listen(&self, address: SocketAddr) -> io::Result<()> {
        self.bind(address)?;
        // SAFETY: the id is there.
        check("rdma_listen", unsafe { rdma_listen(self.as_ptr(), BACKLOG) })
    }

    /// Binds it to the device that has the address `source`, or else to one that leads to `address`.
    pub async fn resolve(&self, events: &Events, source: Option<IpAddr>, address: SocketAddr) -> io::Result<()> {
        if let Some(source) = source.filter(|source| !source.is_unspecified() && source.is_ipv4() == address.is_ipv4())
        {
            self.bind(SocketAddr::new(source, 0))?;
        }
        let to = SockaddrStorage::from(address);
        // SAFETY: the address is read only, and copied.
        let asked = unsafe { rdma_resolve_addr(self.as_ptr(), ptr::null_mut(), to.as_ptr().cast_mut(), RESOLVE_MS) };
        check("rdma_resolve_addr", asked)?;
        events.expect(rdma_cm_event_type::RDMA_CM_EVENT_ADDR_RESOLVED).await?;
        self.context()?;
        // SAFETY: the id is there.
        check("rdma_resolve_route", unsafe { rdma_resolve_route(self.as_ptr(), RESOLVE_MS) })?;
        events.expect(rdma_cm_event_type::RDMA_CM_EVENT_ROUTE_RESOLVED).await.map(|_| ())
    }

    /// Connects the queue pair of a resolved id.
    pub async fn connect(&self, events: &Events, own: Setup) -> io::Result<Setup> {
        self.with_parameters(own, "rdma_connect", rdma_connect)?;
        let event = events.expect(rdma_cm_event_type::RDMA_CM_EVENT_ESTABLISHED).await?;
        event.setup.ok_or_else(|| io::Error::other("who listens there for RDMA is no storage daemon"))
    }

    /// Takes up a connection that somebody asked for.
    pub fn accept(&self, own: Setup) -> io::Result<()> {
        self.with_parameters(own, "rdma_accept", rdma_accept)
    }

    fn with_parameters(
        &self,
        own: Setup,
        verb: &str,
        call: unsafe extern "C" fn(*mut rdma_cm_id, *mut rdma_conn_param) -> i32,
    ) -> io::Result<()> {
        // Kernels before 5.1 lack it, and iWARP ignores it: there it takes longer until a silent peer is noticed.
        let _ = self.set_option(OPTION_ACK_TIMEOUT, ACK_TIMEOUT);
        let told = own.encode();
        // SAFETY: all that is pointed to is there during the calls. Zeros are what the other parameters are by default.
        unsafe {
            let mut parameters: rdma_conn_param = std::mem::zeroed();
            parameters.private_data = told.as_ptr().cast();
            parameters.private_data_len = told.len() as u8;
            parameters.retry_count = RETRIES;
            parameters.rnr_retry_count = ROOM_RETRIES;
            check(verb, call(self.as_ptr(), &mut parameters))
        }
    }

    /// Ends the connection: what was posted comes back.
    pub fn disconnect(&self) {
        // SAFETY: the id is there. It may have ended before.
        let _ = unsafe { rdma_disconnect(self.as_ptr()) };
    }

    /// The other end.
    pub fn peer(&self) -> Option<SocketAddr> {
        // SAFETY: the id exists.
        unsafe { address_at((&raw const self.0.as_ref().route.addr.dst_addr_union).cast()) }
    }
}

/// # Safety
///
/// `address` points to storage for any kind of address.
unsafe fn address_at(address: *const nix::libc::sockaddr) -> Option<SocketAddr> {
    // SAFETY: as the caller promises; the address says which kind it is.
    let address = unsafe { SockaddrStorage::from_raw(address, None) }?;
    let v4 = address.as_sockaddr_in().map(|a| SocketAddr::V4((*a).into()));
    v4.or_else(|| address.as_sockaddr_in6().map(|a| SocketAddr::V6((*a).into())))
}

impl Drop for Id {
    fn drop(&mut self) {
        // SAFETY: its queue pair has gone before, and it is destroyed once.
        released("rdma_destroy_id", unsafe { rdma_destroy_id(self.as_ptr()) });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_ends_tell_each_other_is_checked() {
        let setup = Setup { slots: 16, slot_size: 65536 };
        let told = setup.encode();
        assert_eq!(Setup::decode(&told), Some(setup));
        assert_eq!(Setup::decode(&[&told[..], &[0; 46]].concat()), Some(setup));
        assert_eq!(Setup::decode(&told[..9]), None);
        assert_eq!(Setup::decode(&[0; 56]), None);
        assert_eq!(Setup::decode(&Setup { slots: 1, ..setup }.encode()), None);
        assert_eq!(Setup::decode(&Setup { slot_size: 0, ..setup }.encode()), None);
    }
}
