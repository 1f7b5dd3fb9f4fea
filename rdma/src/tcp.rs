//! The only file that touches a socket: connecting, listening, gathered sends, reads.
//!
//! glommio connects and accepts. What comes after is waited for in the executor's [`Ring`], and sends gather their
//! pieces. glommio's listener would share ports silently: so the listening socket is made by the standard library.

use crate::frame::Batch;
use crate::limits::{MAX_ADDRESSES, MAX_PIECES, TCP_USER_TIMEOUT};
use glommio::net::{TcpListener, TcpStream};
use levee_reactor::Ring;
use nix::errno::Errno;
use nix::sys::socket::{self, MsgFlags, Shutdown, sockopt};
use std::io::{self, IoSlice};
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, IntoRawFd, OwnedFd, RawFd};
use std::rc::Rc;

/// A connected socket, shared by the task that reads and the task that writes.
pub(crate) struct Stream {
    socket: Rc<OwnedFd>,
    ring: Rc<Ring>,
    /// Asked for at the start: a connection that has ended no longer tells.
    peer: Option<SocketAddr>,
}

/// The addresses that `address` (`HOST:PORT`) stands for. Names are looked up on another thread.
pub(crate) async fn resolve(address: String) -> io::Result<Vec<SocketAddr>> {
    if let Ok(addr) = address.parse() {
        return Ok(vec![addr]);
    }
    let look_up = move || address.to_socket_addrs().map(|all| all.take(MAX_ADDRESSES).collect());
    glommio::executor().spawn_blocking(look_up).await
}

impl Stream {
    /// Connects to the first of `addresses` that answers.
    pub async fn connect(addresses: &[SocketAddr]) -> io::Result<Stream> {
        let mut error = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
        for address in addresses {
            match TcpStream::connect(address).await {
                Ok(socket) => return Stream::new(socket),
                Err(e) => error = e.into(),
            }
        }
        Err(error)
    }

    pub fn new(socket: TcpStream) -> io::Result<Stream> {
        socket.set_nodelay(true)?;
        let peer = socket.peer_addr().ok();
        // SAFETY: the descriptor is open as long as `socket` is there.
        let socket = unsafe { BorrowedFd::borrow_raw(socket.as_raw_fd()) }.try_clone_to_owned()?;
        socket::setsockopt(&socket, sockopt::TcpUserTimeout, &(TCP_USER_TIMEOUT.as_millis() as u32))?;
        Ok(Stream { socket: Rc::new(socket), ring: Ring::of_executor()?, peer })
    }

    /// Reads what is there into `room`; 0 at the end of the stream.
    pub async fn read(&self, room: &mut [u8]) -> io::Result<usize> {
        self.ring.ready(&self.socket, false).await?;
        self.read_expected(room).await
    }

    /// The same where something has probably come already: it only waits if nothing has.
    pub async fn read_expected(&self, room: &mut [u8]) -> io::Result<usize> {
        loop {
            match socket::recv(self.socket.as_raw_fd(), room, MsgFlags::MSG_DONTWAIT) {
                Err(Errno::EAGAIN | Errno::EINTR) => self.ring.ready(&self.socket, false).await?,
                read => return Ok(read?),
            }
        }
    }

    /// Sends the whole batch, in as few system calls as its pieces and the socket's buffer allow.
    pub async fn send(&self, batch: &mut Batch) -> io::Result<()> {
        while !batch.is_sent() {
            let sent = match self.send_now(batch) {
                Ok(n) => n,
                Err(Errno::EINTR) => 0,
                Err(Errno::EAGAIN) => {
                    self.ring.ready(&self.socket, true).await?;
                    0
                }
                Err(e) => return Err(e.into()),
            };
            batch.advance(sent);
        }
        Ok(())
    }

    fn send_now(&self, batch: &Batch) -> nix::Result<usize> {
        let mut pieces = [IoSlice::new(&[]); MAX_PIECES];
        let n = batch.pieces(&mut pieces);
        socket::sendmsg::<()>(
            self.socket.as_raw_fd(),
            &pieces[..n],
            &[],
            MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL,
            None,
        )
    }

    /// Ends the connection both ways; whoever waits on it wakes up with an error or the end.
    pub fn shutdown(&self) {
        // It may have ended by itself already.
        let _ = socket::shutdown(self.socket.as_raw_fd(), Shutdown::Both);
    }

    /// Ends the own direction, once what was sent is delivered.
    pub fn finish(&self) {
        let _ = socket::shutdown(self.socket.as_raw_fd(), Shutdown::Write);
    }

    /// The other end, for a person.
    pub fn peer(&self) -> String {
        self.peer.map_or_else(|| "unknown address".into(), |a| a.to_string())
    }
}

/// A listening socket.
pub(crate) struct Listener {
    socket: TcpListener,
    fd: RawFd,
    pub address: SocketAddr,
}

impl Listener {
    pub fn bind(address: SocketAddr) -> io::Result<Listener> {
        let listener = std::net::TcpListener::bind(address)?;
        let address = listener.local_addr()?;
        let fd = listener.into_raw_fd();
        // SAFETY: `fd` is an open listening socket that nobody else owns any more.
        let socket = unsafe { TcpListener::from_raw_fd(fd) };
        Ok(Listener { socket, fd, address })
    }

    pub async fn accept(&self) -> io::Result<TcpStream> {
        Ok(self.socket.accept().await?)
    }

    /// Stops listening, so that the port is free even while an `accept` is pending in the kernel.
    pub fn shutdown(&self) {
        let _ = socket::shutdown(self.fd, Shutdown::Both);
    }
}
