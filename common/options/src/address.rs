//! Addresses at which daemons listen, and those that they give to other hosts.

use std::net::{IpAddr, SocketAddr, UdpSocket};

pub fn socket_address(text: &str) -> Result<SocketAddr, String> {
    text.trim().parse().map_err(|_| "use an IP address and a port, such as 10.0.0.1:7500 or [fd00::1]:7500".into())
}

/// The address of this host from which it reaches `peers`, for a daemon that listens on the wildcard address `any`.
/// Loopback is the last choice. No packet is sent.
pub fn outward_address(any: IpAddr, peers: impl IntoIterator<Item = SocketAddr>) -> Option<IpAddr> {
    let source = |peer| {
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect(peer).ok()?;
        Some(socket.local_addr().ok()?.ip().to_canonical())
    };
    peers.into_iter().filter_map(source).min_by_key(IpAddr::is_loopback)
}
