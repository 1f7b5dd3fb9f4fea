//! The credentials of a process, shared by its threads.
//!
//! The data path must not take a lock for each request. It remembers what it has looked up, and compares
//! [`Keyring::generation`] to learn when it has to look again.

use crate::certificate::{Peer, der, roots};
use crate::clock;
use crate::credentials::Credentials;
use crate::error::Error;
use crate::grants::Grants;
use crate::tls::{self, ClientCertificate, Dates, Own};
use levee_proto::api::{Principal, SecurityStage, Trust};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, CommonState, ServerConfig};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// A certificate is renewed at this age, which leaves a host eleven months in which it may be switched off.
const RENEWAL_AGE_S: u64 = 30 * 86_400;

/// Credentials, ready for use.
pub struct Keys {
    pub credentials: Credentials,
    own: Own,
    roots: Vec<CertificateDer<'static>>,
}

impl Keys {
    /// Fails if the credentials are malformed, or the key does not belong to the certificate.
    pub fn new(credentials: Credentials) -> Result<Keys, Error> {
        Ok(Keys { own: tls::own(&credentials)?, roots: roots(&credentials.trust.authorities)?, credentials })
    }

    pub fn trust(&self) -> &Trust {
        &self.credentials.trust
    }

    /// For connections to this daemon; none: to any meta server.
    pub fn client(&self, to: Option<Principal>) -> ClientConfig {
        tls::client(&self.own, self.trust(), to, Dates::Checked)
    }

    /// For reading this daemon's clock, and nothing else: its certificate may be expired or not yet valid, since the
    /// caller's time is what is in question.
    pub fn clock_client(&self, to: Principal) -> ClientConfig {
        tls::client(&self.own, self.trust(), Some(to), Dates::Ignored)
    }

    pub fn server(&self, clients: ClientCertificate) -> Result<ServerConfig, Error> {
        tls::server(&self.own, &self.trust().authorities, clients)
    }

    /// The other end of a completed handshake, if it has shown a valid certificate. See also [`Peer::check`].
    pub fn peer(&self, connection: &CommonState) -> Option<Peer> {
        Peer::verify(connection.peer_certificates()?.first()?, &self.roots, clock::now()).ok()
    }

    /// What others make of this daemon's certificate.
    pub fn myself(&self) -> Result<Peer, Error> {
        Peer::verify(&der(&self.credentials.certificate)?, &self.roots, clock::now())
    }

    /// Whether the certificate is old, or the meta servers have not been told that these trust settings are in effect.
    pub fn is_due(&self) -> bool {
        let is_young = |me: Peer| me.serial / 1000 + RENEWAL_AGE_S > clock::now().as_secs();
        self.credentials.confirmed < self.trust().version || !self.myself().is_ok_and(is_young)
    }
}

/// A cheap handle. The default is empty, as in an open cluster, and stores nothing.
#[derive(Clone, Default)]
pub struct Keyring(Arc<Shared>);

#[derive(Default)]
struct Shared {
    dir: Option<PathBuf>,
    keys: Mutex<Option<Arc<Keys>>>,
    grants: Mutex<Grants>,
    generation: AtomicU64,
}

impl Keyring {
    /// With the credentials in a daemon's directory, if there are any. New ones are stored there.
    pub fn open(dir: &Path) -> Result<Keyring, Error> {
        let keys = Credentials::load(dir)?.map(Keys::new).transpose()?.map(Arc::new);
        Ok(Keyring(Arc::new(Shared { dir: Some(dir.into()), keys: Mutex::new(keys), ..Shared::default() })))
    }

    /// None in an open cluster.
    pub fn keys(&self) -> Option<Arc<Keys>> {
        self.0.keys.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn stage(&self) -> SecurityStage {
        self.keys().map_or(SecurityStage::Open, |keys| keys.trust().stage)
    }

    /// The keys for calls; none as long as other daemons may not accept TLS.
    pub fn calling_keys(&self) -> Option<Arc<Keys>> {
        self.keys().filter(|keys| keys.trust().stage >= SecurityStage::Switching)
    }

    /// Puts credentials into effect, and stores them. If storing fails they are in effect all the same, since a
    /// revocation must not wait for a full disk.
    pub fn install(&self, credentials: Credentials) -> Result<(), Error> {
        let mut keys = Keys::new(credentials)?;
        let stored = self.0.dir.as_ref().map_or(Ok(()), |dir| keys.credentials.store(dir));
        if stored.is_err() {
            keys.credentials.confirmed = 0;
        }
        *self.0.keys.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(keys));
        self.0.generation.fetch_add(1, Ordering::Release);
        stored
    }

    /// Installs trust settings, unless the present ones are at least as new.
    pub fn follow(&self, trust: &Trust) -> Result<(), Error> {
        let Some(keys) = self.keys().filter(|keys| keys.trust().version < trust.version) else { return Ok(()) };
        self.install(Credentials { trust: trust.clone(), ..keys.credentials.clone() })
    }

    pub fn grants<T>(&self, look: impl FnOnce(&Grants) -> T) -> T {
        look(&self.0.grants.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn change_grants(&self, change: impl FnOnce(&mut Grants)) {
        change(&mut self.0.grants.lock().unwrap_or_else(PoisonError::into_inner));
        self.0.generation.fetch_add(1, Ordering::Release);
    }

    /// Changes after the keys or the grants have.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.0.generation.load(Ordering::Acquire)
    }
}

impl std::fmt::Debug for Keyring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Keyring").field(&self.stage()).finish()
    }
}
