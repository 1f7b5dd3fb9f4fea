//! Where clients connect. A unix socket is guarded by its permissions, and a TCP port by client certificates.

use super::handshake::Stream;
use super::tls::{Reloading, acceptor};
use crate::limits::{KEEPALIVE, MAX_STRANGERS};
use anyhow::Result;
use socket2::{Domain, SockAddr, SockRef, Socket, TcpKeepalive, Type};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio_rustls::TlsAcceptor;

pub enum Listener {
    Unix(UnixListener, PathBuf),
    Tcp(TcpListener, Reloading<TlsAcceptor>),
}

pub(super) struct Accepted {
    pub stream: Box<dyn Stream>,
    pub address: Option<IpAddr>,
    pub tls: Option<TlsAcceptor>,
}

impl Listener {
    /// Creates a socket that only its owner can use. It replaces one that a dead server has left.
    pub async fn unix(path: &Path) -> Result<Listener> {
        if path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket())
            && UnixStream::connect(path).await.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        {
            std::fs::remove_file(path)?;
        }
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.bind(&SockAddr::unix(path)?)?;
        // Nobody can connect before `listen`.
        std::fs::set_permissions(path, PermissionsExt::from_mode(0o600))?;
        socket.listen(MAX_STRANGERS as i32)?;
        socket.set_nonblocking(true)?;
        Ok(Listener::Unix(UnixListener::from_std(socket.into())?, path.into()))
    }

    /// The files in `certificates` have the names that QEMU and nbdkit use.
    pub async fn tcp(address: SocketAddr, certificates: &Path) -> Result<Listener> {
        let tls = acceptor(certificates)?;
        Ok(Listener::Tcp(TcpListener::bind(address).await?, tls))
    }

    pub(super) async fn accept(&self) -> io::Result<Accepted> {
        match self {
            Listener::Unix(listener, _) => {
                Ok(Accepted { stream: Box::new(listener.accept().await?.0), address: None, tls: None })
            }
            Listener::Tcp(listener, tls) => {
                let (stream, peer) = listener.accept().await?;
                tune(&stream)?;
                Ok(Accepted { stream: Box::new(stream), address: Some(peer.ip()), tls: Some(tls.current()) })
            }
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Listener::Unix(_, path) = self {
            let _ = std::fs::remove_file(path);
        }
    }
}

/// Sends at once, and notices a dead peer.
pub fn tune(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))
}
