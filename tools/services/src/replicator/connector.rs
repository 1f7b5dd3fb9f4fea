//! Connecting to the other site.

use super::link::TlsLink;
use crate::limits::REPLICATION_CONNECT;
use anyhow::Context;
use levee_export::nbd::{Reloading, tune};
use levee_proto::api::split_peer;
use levee_replication::{Connector, Error, Result};
use std::cell::Cell;
use std::rc::Rc;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

pub struct Dialer {
    pub tls: Reloading<TlsConnector>,
    /// Of this site.
    pub addresses: Vec<String>,
}

impl Dialer {
    async fn dial(&self, peer: &str) -> anyhow::Result<TlsLink> {
        let (host, port) = split_peer(peer).context("it is not HOST:PORT")?;
        let connect = async {
            let stream = TcpStream::connect((host, port)).await?;
            tune(&stream)?;
            Ok(TlsLink::new(self.tls.current().connect(ServerName::try_from(host.to_string())?, stream).await?))
        };
        tokio::time::timeout(REPLICATION_CONNECT, connect).await.context("timed out")?
    }
}

pub struct GroupConnector {
    dialer: Rc<Dialer>,
    pub wake: Notify,
    /// Each session tries the next peer first, since one may accept connections and then fail.
    turn: Cell<usize>,
}

impl GroupConnector {
    pub fn new(dialer: Rc<Dialer>) -> GroupConnector {
        GroupConnector { dialer, wake: Notify::new(), turn: Cell::new(0) }
    }
}

impl Connector for GroupConnector {
    type Link = TlsLink;

    fn addresses(&self) -> Vec<String> {
        self.dialer.addresses.clone()
    }

    async fn connect(&self, peers: &[String]) -> Result<TlsLink> {
        let mut reasons = Vec::new();
        for _ in peers {
            let peer = &peers[self.turn.replace(self.turn.get().wrapping_add(1)) % peers.len()];
            match self.dialer.dial(peer).await {
                Ok(link) => return Ok(link),
                Err(error) if format!("{error:#}").contains("invalid peer certificate") => {
                    reasons.push(format!("{peer}: {error:#} (it must name this address, and be of this site's CA)"));
                }
                Err(error) => reasons.push(format!("{peer}: {error:#}")),
            }
        }
        reasons.sort();
        Err(Error::failed(format!("cannot reach the other site at {}", reasons.join(", "))))
    }

    async fn woken(&self) {
        self.wake.notified().await;
    }
}
