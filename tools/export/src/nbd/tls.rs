//! TLS with certificates on both sides, from files that have the names that QEMU and nbdkit use.

use anyhow::{Context, Result, ensure};
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use std::path::Path;
use std::sync::Arc;
use tokio_rustls::{TlsAcceptor, TlsConnector};

fn provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms, which SECURITY.md says")]
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The CA, and the certificate and key of the "server" or the "client".
fn read(dir: &Path, side: &str) -> Result<(RootCertStore, Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
    let unreadable = |name: &str| format!("cannot read {}", dir.join(name).display());
    let certificates = |name: &str| -> Result<Vec<_>> {
        CertificateDer::pem_file_iter(dir.join(name)).and_then(Iterator::collect).with_context(|| unreadable(name))
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates("ca-cert.pem")?);
    ensure!(!roots.is_empty(), "{}: it has no certificate", unreadable("ca-cert.pem"));
    let name = format!("{side}-key.pem");
    let key = PrivateKeyDer::from_pem_file(dir.join(&name)).with_context(|| unreadable(&name))?;
    Ok((roots, certificates(&format!("{side}-cert.pem"))?, key))
}

pub fn acceptor(dir: &Path) -> Result<TlsAcceptor> {
    let (roots, chain, key) = read(dir, "server")?;
    let mut config = rustls::ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(WebPkiClientVerifier::builder_with_provider(roots.into(), provider()).build()?)
        .with_single_cert(chain, key)
        .context("server-cert.pem and server-key.pem are not a valid pair")?;
    // A resumed session would outlive the expiry of its certificate.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config).into())
}

pub fn connector(dir: &Path) -> Result<TlsConnector> {
    let (roots, chain, key) = read(dir, "client")?;
    let config = rustls::ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)
        .context("client-cert.pem and client-key.pem are not a valid pair")?;
    Ok(Arc::new(config).into())
}
