//! Where a command comes from. Whoever proposes one says so: requests of the API, gateways among them, and this member
//! itself.

use levee_meta_state::{Audited, Change, Command, Key, Keyed, Of};
use levee_proto::api::{AttachmentId, AuditedRequest, Principal, Session};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// What is known of whoever asks; by default this member itself. A cheap handle.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The request's id, which is in the logs of every process that touched it; empty: there is no request.
    pub id: Arc<str>,
    pub client: IpAddr,
    /// The request's idempotency key, if it was given one and changes something.
    pub key: Option<Arc<RequestKey>>,
    /// The attachment whose gateway asks.
    pub gateway: Option<AttachmentId>,
    pub actor: Actor,
    /// The project that the request is confined to.
    pub project: Option<String>,
    /// Present if the request belongs into the audit log.
    pub audit: Option<Arc<AuditDue>>,
}

/// Who a caller has proven to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Actor {
    /// A caller without a credential, in a secured cluster.
    Stranger,
    /// A caller of an open cluster.
    Anyone,
    User(Session),
    /// With the serial number of its certificate.
    Daemon(Principal, u64),
}

impl Actor {
    pub fn name(&self) -> String {
        match self {
            Actor::Stranger | Actor::Anyone => "anonymous".into(),
            Actor::User(session) => session.name.clone(),
            Actor::Daemon(principal, _) => principal.to_string(),
        }
    }

    /// The project to which its role is limited.
    pub fn project(&self) -> Option<&str> {
        if let Actor::User(session) = self { session.project.as_deref() } else { None }
    }

    /// The name of the storage daemon that it is.
    pub fn node(&self) -> Option<&str> {
        if let Actor::Daemon(Principal::Node(name), _) = self { Some(name) } else { None }
    }

    /// Whether it may do everything, including speaking for others.
    pub fn is_unrestricted(&self) -> bool {
        matches!(self, Actor::Anyone | Actor::Daemon(Principal::Meta(_), _))
    }
}

/// A request on its way into the audit log.
#[derive(Debug)]
pub struct AuditDue {
    pub request: AuditedRequest,
    /// A command has taken effect, and recorded it.
    pub is_recorded: AtomicBool,
}

/// An idempotency key, and how far it is used.
#[derive(Debug)]
pub struct RequestKey {
    key: String,
    fingerprint: String,
    /// Whether the request was answered before: what it is answered now is what it was then, so nothing is to be
    /// refused.
    repeated: bool,
    /// Commands that the request has proposed.
    parts: AtomicU32,
}

impl RequestKey {
    pub fn new(key: String, fingerprint: String, repeated: bool) -> RequestKey {
        RequestKey { key, fingerprint, repeated, parts: AtomicU32::new(0) }
    }
}

impl Default for Origin {
    fn default() -> Origin {
        Origin {
            id: "".into(),
            client: Ipv4Addr::UNSPECIFIED.into(),
            key: None,
            gateway: None,
            actor: Actor::Stranger,
            project: None,
            audit: None,
        }
    }
}

impl Origin {
    /// Whether this request was answered before.
    pub fn is_repeated(&self) -> bool {
        self.key.as_ref().is_some_and(|key| key.repeated)
    }

    /// The command as it is to be proposed. The first one of a request that takes effect brings its audit record.
    pub fn command(&self, command: Command) -> Command {
        let command = self.attributed(command);
        match self.audit.as_ref().filter(|audit| !audit.is_recorded.load(Ordering::Relaxed)) {
            Some(audit) => Audited { request: audit.request.clone(), command: Box::new(command) }.into(),
            None => command,
        }
    }

    /// A command has taken effect.
    pub fn took_effect(&self) {
        self.audit.iter().for_each(|audit| audit.is_recorded.store(true, Ordering::Relaxed));
    }

    /// The command as the gateway's, or with the request's key, if there is one.
    fn attributed(&self, command: Command) -> Command {
        if let Some(caller) = self.gateway {
            return Of { caller, command: Box::new(command) }.into();
        }
        let Some(key) = self.key.as_ref().filter(|_| command.takes_key()) else { return command };
        let RequestKey { key, fingerprint, parts, .. } = &**key;
        let part = parts.fetch_add(1, Ordering::Relaxed);
        let key = Key { key: key.clone(), part, fingerprint: fingerprint.clone() };
        Keyed { key, command: Box::new(command) }.into()
    }
}

/// Tells requests apart: FNV-1a, 128 bits. The same on all members and in all versions, for it is compared with what is
/// in the replicated state; no defence against somebody who wants two of his own requests to look alike.
pub fn fingerprint(parts: &[&[u8]]) -> String {
    const OFFSET: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    let step = |hash: u128, byte: u8| (hash ^ u128::from(byte)).wrapping_mul(PRIME);
    let hash = parts.iter().fold(OFFSET, |hash, part| {
        let length = (part.len() as u64).to_le_bytes();
        part.iter().fold(length.iter().fold(hash, |h, b| step(h, *b)), |h, b| step(h, *b))
    });
    format!("{hash:032x}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_meta_state::{DeleteVolume, SetBackgroundRate};

    #[test]
    fn fingerprints_tell_requests_apart_and_stay_as_they_are() {
        let one = fingerprint(&[b"POST", b"/v1/volumes", b"{}"]);
        assert_eq!(one, fingerprint(&[b"POST", b"/v1/volumes", b"{}"]));
        assert_ne!(one, fingerprint(&[b"POST", b"/v1/volume", b"s{}"]));
        assert_ne!(one, fingerprint(&[b"POST", b"/v1/volumes", b"{ }"]));
        assert_eq!(one.len(), 32);
    }

    #[test]
    fn each_command_of_a_request_is_a_part_of_its_own() {
        let delete = || Command::from(DeleteVolume { name: "v".into() });
        assert_eq!(Origin::default().command(delete()), delete(), "outside of a request");
        let key = RequestKey::new("k".into(), "f".into(), true);
        let request = Origin { key: Some(Arc::new(key)), ..Origin::default() };
        assert!(request.is_repeated());
        for expected in 0..2 {
            let Command::Keyed(Keyed { key, .. }) = request.command(delete()) else { panic!("no key") };
            assert_eq!((key.key.as_str(), key.part), ("k", expected));
        }
        let rate = Command::from(SetBackgroundRate { rate: None });
        assert_eq!(request.command(rate.clone()), rate);
        assert!(!Origin::default().is_repeated());
    }
}
