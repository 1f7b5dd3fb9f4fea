//! The addresses that the node registers. To another host, a wildcard address would mean that host itself.

use crate::args::RunArgs;
use anyhow::{Context, Result};
use std::net::SocketAddr;

/// Replaces a wildcard by the address from which this host reaches the meta servers. It may block on name lookups.
pub fn announced(args: &RunArgs, listen: SocketAddr) -> Result<SocketAddr> {
    if !listen.ip().is_unspecified() {
        return Ok(listen);
    }
    let urls = args.meta.iter().filter_map(|url| reqwest::Url::parse(url).ok());
    let servers = urls.flat_map(|url| url.socket_addrs(|| None).unwrap_or_default());
    let found = levee_options::outward_address(listen.ip(), servers);
    let missing = || format!("no meta server has a route from {listen}: name an address of this host instead");
    Ok(SocketAddr::new(found.with_context(missing)?, listen.port()))
}

/// One warning, if any address is a wildcard.
pub fn warning(args: &RunArgs) -> Option<String> {
    let listen = args.data.iter().chain([&args.admin]).find(|address| address.ip().is_unspecified())?;
    Some(match announced(args, *listen) {
        Ok(address) => format!(
            "other hosts cannot reach this node at {listen}, so it registers {address}: set --data and --admin to the \
             address that they should use"
        ),
        Err(error) => error.to_string(),
    })
}
