//! The addresses that the node listens on and registers. To another host, a wildcard address would mean that host
//! itself.

use crate::args::RunArgs;
use anyhow::{Result, bail};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, Instant};
use tracing::warn;

/// How long a port may stay in use. The kernel closes a killed daemon's listeners only with its rings, after its exit.
const PORT_TIMEOUT: Duration = Duration::from_secs(5);
const PORT_RETRY: Duration = Duration::from_millis(20);

pub fn wait_until_free(address: SocketAddr) -> Result<()> {
    let (deadline, mut has_warned) = (Instant::now() + PORT_TIMEOUT, false);
    while let Err(e) = TcpListener::bind(address) {
        if e.kind() != ErrorKind::AddrInUse || Instant::now() >= deadline {
            bail!("cannot listen on {address}: {e}; stop the process that uses it or choose another port");
        }
        if !std::mem::replace(&mut has_warned, true) {
            warn!("{address} is still in use: waiting for it");
            // The rings last as long as a thread that hangs on a disk. A connection ends their wait for one.
            drop(std::net::TcpStream::connect_timeout(&address, PORT_RETRY));
        }
        std::thread::sleep(PORT_RETRY);
    }
    Ok(())
}

fn is_wildcard(address: &SocketAddr) -> bool {
    address.ip().to_canonical().is_unspecified()
}

/// Replaces a wildcard by the address from which this host reaches the meta servers, or else by another address of the
/// node. Without either, it stays: a cluster on one host works with it. This may block on name lookups.
pub fn announced(args: &RunArgs, listen: SocketAddr) -> SocketAddr {
    if !is_wildcard(&listen) {
        return listen;
    }
    let (any, urls) = (listen.ip().to_canonical(), args.meta.iter().filter_map(|url| reqwest::Url::parse(url).ok()));
    let servers = urls.flat_map(|url| url.socket_addrs(|| None).unwrap_or_default());
    let mut others = args.data.iter().chain([&args.admin]).filter(|other| !is_wildcard(other)).map(SocketAddr::ip);
    let found =
        levee_options::outward_address(any, servers).or_else(|| others.find(|ip| ip.is_ipv4() == any.is_ipv4()));
    found.map_or(listen, |ip| SocketAddr::new(ip, listen.port()))
}

/// One warning, if other hosts cannot use an address as it is.
pub fn warning(args: &RunArgs) -> Option<String> {
    let listen = args.data.iter().chain([&args.admin]).find(|address| is_wildcard(address) || address.port() == 0)?;
    let effect = match announced(args, *listen) {
        _ if listen.port() == 0 => ", which has port 0".into(),
        address if address == *listen => String::new(),
        address => format!(", so it registers {address}"),
    };
    Some(format!(
        "other hosts cannot reach this node at {listen}{effect}: set --data and --admin to addresses that they can use"
    ))
}
