//! The ports of a cluster, the ways in which a stranger connects to them, and what it must never hear from them.

use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use levee_harness::cluster::Cluster;
use levee_harness::http::{self, Stream};
use levee_proto::api::{INTERNAL_PORT_OFFSET, NodeInfo, Principal, SecurityInfo};
use levee_proto::wire::{Hello, Versions};
use levee_proto::{Caller, NodeId};
use levee_trust::{Founder, Keys, tls};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// The name of a volume that no attack mentions, so that no answer can have it from the request.
pub const SECRET: &str = "secret-of-the-cluster";
/// How a secured link begins, and its application protocol: see `rdma/src/handshake.rs`.
const LINK_PREFACE: &[u8] = b"LVTS";
const LINK_PROTOCOL: &[u8] = b"levee-encrypted";
/// The first byte of a TLS record (RFC 8446, section 5.1).
const RECORD_TYPES: std::ops::RangeInclusive<u8> = 20..=23;

/// How a stranger connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guise {
    Plain,
    Tls,
    /// With a certificate that names a real daemon, but was signed by another authority.
    ForeignCertificate,
}

pub const GUISES: [Guise; 3] = [Guise::Plain, Guise::Tls, Guise::ForeignCertificate];

/// One port of one daemon.
pub struct Target {
    pub owner: Principal,
    pub address: String,
    /// What another node would say first, if this is a link port. All others speak HTTP.
    pub link: Option<Hello>,
    anonymous: Arc<ClientConfig>,
    foreign: Arc<ClientConfig>,
}

impl Target {
    /// All ports of a cluster. `forger` is the foreign authority.
    pub fn all(cluster: &Cluster, forger: &Founder) -> Result<Vec<Target>> {
        let (api, id) = (cluster.api()?, cluster.id()?);
        let security: SecurityInfo = serde_json::from_value(api.get("/v1/security")?)?;
        let nodes: Vec<NodeInfo> = serde_json::from_value(api.list("/v1/nodes")?.into())?;
        let forge = |name: Principal| -> Result<Keys> {
            let mut credentials = forger.credentials(name, &[])?;
            // The stranger must accept the servers, or it would be the one who ends the handshake.
            credentials.trust.authorities.extend(security.authorities.clone());
            Ok(Keys::new(credentials)?)
        };
        let (mut all, as_meta) = (Vec::new(), forge(Principal::Meta(1))?);
        for (member, port) in (1..).zip(cluster.meta_ports()?) {
            let at = |port| Target::new(Principal::Meta(member), &format!("127.0.0.1:{port}"), None, &as_meta);
            all.push(at(port));
            all.extend(security.signer.is_some().then(|| at(port + INTERNAL_PORT_OFFSET)));
        }
        for (node, other) in nodes.iter().zip(nodes.iter().cycle().skip(1)) {
            let (owner, as_node) = (Principal::Node(node.name.clone()), forge(Principal::Node(other.name.clone()))?);
            all.push(Target::new(owner.clone(), http::address_of(&node.admin_url)?, None, &as_meta));
            for (core, address) in (0..).zip(&node.cores) {
                all.push(Target::new(owner.clone(), address, Some(hello(id, other.id, node.id, core)), &as_node));
            }
        }
        Ok(all)
    }

    fn new(owner: Principal, address: &str, link: Option<Hello>, forged: &Keys) -> Target {
        let mut foreign = forged.client(Some(owner.clone()));
        foreign.alpn_protocols.extend(link.is_some().then(|| LINK_PROTOCOL.to_vec()));
        let mut anonymous = foreign.clone();
        anonymous.client_auth_cert_resolver = tls::to_meta_servers(Vec::new()).client_auth_cert_resolver;
        Target { owner, address: address.into(), link, anonymous: anonymous.into(), foreign: foreign.into() }
    }

    /// The client's side of a handshake, and the bytes with which it begins.
    pub fn begin_handshake(&self, guise: Guise) -> Result<(ClientConnection, Vec<u8>)> {
        let config = if guise == Guise::ForeignCertificate { &self.foreign } else { &self.anonymous };
        let mut tls = ClientConnection::new(config.clone(), Ipv4Addr::LOCALHOST.into())?;
        let mut bytes = self.link.as_ref().map(|hello| [LINK_PREFACE, &hello.cluster].concat()).unwrap_or_default();
        tls.write_tls(&mut bytes)?;
        Ok((tls, bytes))
    }

    /// Makes the handshake, if the guise has one. In TLS 1.3 a client finishes before its certificate is judged, so an
    /// error is not a refusal. `then` is applied to the socket afterwards.
    pub fn enter(
        &self,
        mut socket: TcpStream,
        guise: Guise,
        then: impl FnOnce(&TcpStream) -> std::io::Result<()>,
    ) -> Result<Box<dyn Stream>> {
        if guise == Guise::Plain {
            then(&socket)?;
            return Ok(Box::new(socket));
        }
        let (mut tls, first) = self.begin_handshake(guise)?;
        socket.write_all(&first)?;
        while tls.is_handshaking() {
            tls.complete_io(&mut socket).context("the handshake failed")?;
        }
        then(&socket)?;
        // On a link, frames follow the handshake outside of TLS.
        Ok(if self.link.is_some() { Box::new(socket) } else { Box::new(StreamOwned::new(tls, socket)) })
    }

    /// A stranger may hear a handshake, an HTTP error, or the dashboard's login page, and nothing else.
    pub fn check_answer(&self, answer: &[u8]) -> Result<()> {
        if answer.first().is_none_or(|first| RECORD_TYPES.contains(first)) {
            return Ok(());
        }
        ensure!(self.link.is_none(), "it answered with a frame");
        let text = String::from_utf8_lossy(answer);
        ensure!(!text.contains(SECRET), "it revealed the name of a volume");
        let success = http::parse(answer).ok().filter(|answer| (200..300).contains(&answer.status));
        ensure!(success.is_none() || text.contains("content-type: text/html"), "it accepted the request");
        Ok(())
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {}", self.owner, self.address)
    }
}

fn hello(cluster: [u8; 16], from: NodeId, to: NodeId, core: u16) -> Hello {
    Hello {
        cluster,
        caller: Caller { node: from, core: 0, incarnation: [9; 16] },
        to,
        core,
        versions: Versions::SUPPORTED,
    }
}
