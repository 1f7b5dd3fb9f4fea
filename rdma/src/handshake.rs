//! The beginning of a secured link, over TCP or RDMA.
//!
//! The caller sends a preface, and both make a TLS 1.3 handshake with certificates. TLS carries no data: the keys of
//! the frames are exported from it (RFC 8446, section 7.5), so that frames are batched and received in place as before.
//!
//! The preface has the cluster's id. That is no credential, but strangers cannot ask anybody for it, and without it
//! they cannot make a core spend its guests' time on signatures.

use crate::errors::Reason;
use crate::frame::Batch;
use crate::limits::MAX_HANDSHAKE;
use crate::seal::Seal;
use crate::stream::Stream;
use levee_proto::NodeId;
use levee_proto::api::SecurityStage;
use levee_trust::tls::ClientCertificate;
use levee_trust::{Keyring, Keys, Peer};
use rustls::{ClientConnection, Connection, ServerConnection};
use std::net::Ipv4Addr;

/// The first bytes of a secured link. Those of an open one are a frame's magic number.
const PREFACE: [u8; 4] = *b"LVTS";
/// Application protocols (RFC 7301).
const ENCRYPTED: &[u8] = b"levee-encrypted";
const AUTHENTICATED: &[u8] = b"levee-authenticated";
const EXPORTER_LABEL: &[u8] = b"EXPERIMENTAL levee link 1";
/// Bytes in front of a TLS record; the last two are its length.
const RECORD_HEADER: usize = 5;

/// How a process secures its links. The default does not, as in an open cluster.
#[derive(Clone, Debug, Default)]
pub struct Security {
    pub keyring: Keyring,
    /// Frames are authenticated but not encrypted, if the other end says so too.
    pub trusted_network: bool,
}

/// What a handshake leaves.
pub(crate) struct Secured {
    pub peer: Peer,
    pub sending: Seal,
    pub receiving: Seal,
}

/// How a caller begins.
pub(crate) enum Opening {
    /// With a frame, whose first bytes these are.
    Plain([u8; 4]),
    Secured,
}

impl Security {
    fn protocols(&self) -> Vec<Vec<u8>> {
        self.trusted_network.then_some(AUTHENTICATED).into_iter().chain([ENCRYPTED]).map(Vec::from).collect()
    }

    /// The caller's part; none in an open cluster.
    pub(crate) async fn call(&self, stream: &Stream, cluster: [u8; 16], to: NodeId) -> Result<Option<Secured>, Reason> {
        let Some(keys) = self.keyring.calling_keys() else { return Ok(None) };
        let name = self.keyring.grants(|grants| grants.nodes.get(&to).cloned()).ok_or("its name is not known")?;
        let mut config = keys.client(Some(name));
        config.alpn_protocols = self.protocols();
        let tls = ClientConnection::new(config.into(), Ipv4Addr::UNSPECIFIED.into()).map_err(failed)?;
        shake(stream, tls.into(), &keys, [&PREFACE[..], &cluster].concat()).await.map(Some)
    }

    /// Reads the preface. Until then, a connection has no buffer.
    pub(crate) async fn hear(&self, stream: &Stream, cluster: [u8; 16]) -> Result<Opening, Reason> {
        let (mut first, mut named) = ([0; 4], [0; 16]);
        read_exactly(stream, &mut first).await?;
        if first != PREFACE {
            return self.check(None).map(|()| Opening::Plain(first));
        }
        read_exactly(stream, &mut named).await?;
        if named == cluster { Ok(Opening::Secured) } else { Err("the caller belongs to another cluster".into()) }
    }

    /// The answering part, after the preface.
    pub(crate) async fn answer(&self, stream: &Stream) -> Result<Secured, Reason> {
        let keys = self.keyring.keys().ok_or("this daemon has no certificate")?;
        let mut config = keys.server(ClientCertificate::Required).map_err(failed)?;
        config.alpn_protocols = self.protocols();
        shake(stream, ServerConnection::new(config.into()).map_err(failed)?.into(), &keys, Vec::new()).await
    }

    /// Whether a link may go on whose other end has shown this certificate, or none.
    pub(crate) fn check(&self, peer: Option<&Peer>) -> Result<(), Reason> {
        match (self.keyring.keys(), peer) {
            (Some(keys), Some(peer)) => peer.check(keys.trust()).map_err(|why| why.to_string().into()),
            (Some(keys), None) if keys.trust().stage == SecurityStage::Enforced => {
                Err("the cluster is secured, and the link is not".into())
            }
            _ => Ok(()),
        }
    }
}

/// `out`: what is sent first. Reads record by record, so that the frames behind the handshake stay in the stream.
async fn shake(stream: &Stream, mut tls: Connection, keys: &Keys, mut out: Vec<u8>) -> Result<Secured, Reason> {
    let mut allowed = MAX_HANDSHAKE;
    loop {
        while tls.wants_write() {
            tls.write_tls(&mut out).map_err(failed)?;
        }
        stream.send(&mut Batch::raw(std::mem::take(&mut out))).await.map_err(failed)?;
        if !tls.is_handshaking() {
            return export(&tls, keys);
        }
        let mut record = vec![0; RECORD_HEADER];
        read_exactly(stream, &mut record).await?;
        let len = RECORD_HEADER + usize::from(u16::from_be_bytes([record[3], record[4]]));
        allowed = allowed.checked_sub(len).ok_or("the handshake is too long")?;
        record.resize(len, 0);
        read_exactly(stream, &mut record[RECORD_HEADER..]).await?;
        let mut rest = &record[..];
        while !rest.is_empty() && tls.read_tls(&mut rest).map_err(failed)? > 0 {}
        tls.process_new_packets().map_err(failed)?;
    }
}

fn export(tls: &Connection, keys: &Keys) -> Result<Secured, Reason> {
    let peer = keys.peer(tls).ok_or("the peer's certificate names no daemon")?;
    peer.check(keys.trust()).map_err(failed)?;
    let encrypts = tls.alpn_protocol().ok_or("the peer is not a link")? == ENCRYPTED;
    let secrets = tls.export_keying_material([0; 64], EXPORTER_LABEL, None).map_err(failed)?;
    let (requests, replies) = (Seal::new(&secrets[..32], encrypts), Seal::new(&secrets[32..], encrypts));
    Ok(match tls {
        Connection::Client(_) => Secured { peer, sending: requests, receiving: replies },
        Connection::Server(_) => Secured { peer, sending: replies, receiving: requests },
    })
}

async fn read_exactly(stream: &Stream, mut room: &mut [u8]) -> Result<(), Reason> {
    while !room.is_empty() {
        match stream.read(room).await.map_err(failed)? {
            0 => return Err("the peer closed the connection before the greeting was over".into()),
            len => room = &mut room[len..],
        }
    }
    Ok(())
}

fn failed(why: impl std::fmt::Display) -> Reason {
    format!("the handshake failed: {why}").into()
}
