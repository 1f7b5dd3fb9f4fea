//! TLS 1.3 between the parts of a cluster.
//!
//! Peers are known by the principal in their certificate, never by their address. Sessions are not resumed, so that
//! every connection shows a certificate that is valid now.

use crate::certificate::{Peer, der, id_of, nearest_valid_time, roots};
use crate::clock;
use crate::credentials::Credentials;
use crate::error::Error;
use levee_proto::api::{Authority, Principal, Trust};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme};
use std::sync::{Arc, LazyLock};

#[expect(deprecated, reason = "ring lacks post-quantum algorithms, which SECURITY.md says")]
pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(ring::default_provider()));

/// Lets clients of servers outside the cluster, which are verified by the host's authorities, use the same algorithms.
pub fn install_provider() {
    // This only fails if it was done before.
    let _ = CryptoProvider::clone(&PROVIDER).install_default();
}

/// A certificate chain with its key.
pub(crate) type Own = Arc<SingleCertAndKey>;

/// Whether a client checks the validity period of the server's certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Dates {
    #[default]
    Checked,
    Ignored,
}

/// Whom a client believes.
#[derive(Debug, Default)]
struct Verifier {
    /// Ids of authorities. Servers send the certificates of their authorities along with their own.
    authorities: Vec<String>,
    /// The server that is expected; none: any meta server.
    expected: Option<Principal>,
    trust: Option<Trust>,
    dates: Dates,
}

impl Verifier {
    fn verify(&self, own: &CertificateDer<'_>, others: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Error> {
        let roots: Vec<_> = others.iter().filter(|root| self.authorities.contains(&id_of(root))).cloned().collect();
        let now = if self.dates == Dates::Ignored { nearest_valid_time(own, now) } else { now };
        let peer = Peer::verify(own, &roots, now)?;
        self.trust.iter().try_for_each(|trust| peer.check(trust))?;
        match (&self.expected, &peer.principal) {
            (None, Principal::Meta(_)) => Ok(()),
            (Some(expected), found) if expected == found => Ok(()),
            (_, found) => Err(Error::Invalid(format!("the certificate belongs to another daemon, {found}"))),
        }
    }

    fn config(self, own: Option<&Own>) -> ClientConfig {
        let builder = ClientConfig::builder_with_details(PROVIDER.clone(), Arc::new(clock::Provider));
        let builder = builder.with_protocol_versions(&[&TLS13]);
        let builder =
            builder.expect("ring provides TLS 1.3").dangerous().with_custom_certificate_verifier(Arc::new(self));
        let mut config = match own {
            Some(own) => builder.with_client_cert_resolver(own.clone()),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        config
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify(own, others, now).map_err(|e| rustls::Error::Other(rustls::OtherError(Arc::new(e))))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &PROVIDER.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

/// For callers without a certificate: accepts any meta server that one of the authorities with these ids has signed
/// for. With an empty list it accepts nobody.
pub fn to_meta_servers(authorities: Vec<String>) -> ClientConfig {
    Verifier { authorities, ..Verifier::default() }.config(None)
}

pub(crate) fn client(own: &Own, trust: &Trust, expected: Option<Principal>, dates: Dates) -> ClientConfig {
    let authorities = trust.authorities.iter().map(|authority| authority.id.clone()).collect();
    Verifier { authorities, expected, trust: Some(trust.clone()), dates }.config(Some(own))
}

/// What a server asks of its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCertificate {
    /// Browsers would ask their user to choose one.
    NotAsked,
    /// Daemons that join have none yet.
    Optional,
    Required,
}

pub(crate) fn server(own: &Own, authorities: &[Authority], clients: ClientCertificate) -> Result<ServerConfig, Error> {
    let mut store = RootCertStore::empty();
    roots(authorities)?.into_iter().try_for_each(|root| store.add(root))?;
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(store), PROVIDER.clone());
    let verifier = match clients {
        ClientCertificate::NotAsked => WebPkiClientVerifier::no_client_auth(),
        ClientCertificate::Optional => verifier.allow_unauthenticated().build().map_err(Error::invalid)?,
        ClientCertificate::Required => verifier.build().map_err(Error::invalid)?,
    };
    let builder = ServerConfig::builder_with_details(PROVIDER.clone(), Arc::new(clock::Provider));
    let builder = builder.with_protocol_versions(&[&TLS13])?;
    let mut config = builder.with_client_cert_verifier(verifier).with_cert_resolver(own.clone());
    // The default is a cache, which every unfinished handshake would hold.
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

pub(crate) fn own(credentials: &Credentials) -> Result<Own, Error> {
    let chain = [vec![der(&credentials.certificate)?], roots(&credentials.trust.authorities)?].concat();
    let key = PrivateKeyDer::from_pem_slice(credentials.key.0.as_bytes())
        .map_err(|_| Error::invalid("expected a key in PEM format"))?;
    Ok(Arc::new(CertifiedKey::from_der(chain, key, &PROVIDER)?.into()))
}
