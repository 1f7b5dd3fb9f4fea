//! TLS with certificates on both sides, from files that have the names that QEMU and nbdkit use.

use anyhow::{Context, Result, ensure};
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tracing::warn;

fn provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms, which SECURITY.md says")]
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The text of the CA's file, and of the certificate and the key of one side.
type Files = [String; 3];

/// TLS settings that follow their files. While a replacement is incomplete or wrong, the last good settings stay.
#[derive(Clone)]
pub struct Reloading<T> {
    paths: [PathBuf; 3],
    build: fn(&Files) -> Result<T>,
    last: Arc<Mutex<(Files, T)>>,
}

impl<T: Clone> Reloading<T> {
    fn new(dir: &Path, side: &str, build: fn(&Files) -> Result<T>) -> Result<Self> {
        let dir = std::path::absolute(dir)?;
        let paths =
            ["ca-cert.pem".into(), format!("{side}-cert.pem"), format!("{side}-key.pem")].map(|name| dir.join(name));
        let files = read(&paths)?;
        let settings = build(&files).with_context(|| format!("cannot use the certificates in {}", dir.display()))?;
        Ok(Reloading { paths, build, last: Arc::new(Mutex::new((files, settings))) })
    }

    pub fn current(&self) -> T {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(files) = read(&self.paths).ok().filter(|files| *files != last.0) {
            match (self.build)(&files) {
                Ok(settings) => last.1 = settings,
                Err(error) => {
                    warn!("the certificates have changed, but the old ones stay in use: {error:#}")
                }
            }
            last.0 = files;
        }
        last.1.clone()
    }
}

fn read(paths: &[PathBuf; 3]) -> Result<Files> {
    let one = |path: &PathBuf| levee_file::read_text(path).with_context(|| format!("cannot read {}", path.display()));
    Ok([one(&paths[0])?, one(&paths[1])?, one(&paths[2])?])
}

fn parse(
    [authority, chain, key]: &Files,
    side: &str,
) -> Result<(RootCertStore, Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
    let certificates = |text: &str| CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(authority).context("cannot read ca-cert.pem")?);
    ensure!(!roots.is_empty(), "cannot read ca-cert.pem: it has no certificate");
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).with_context(|| format!("cannot read {side}-key.pem"))?;
    Ok((roots, certificates(chain).with_context(|| format!("cannot read {side}-cert.pem"))?, key))
}

pub fn acceptor(dir: &Path) -> Result<Reloading<TlsAcceptor>> {
    Reloading::new(dir, "server", build_acceptor)
}

pub fn connector(dir: &Path) -> Result<Reloading<TlsConnector>> {
    Reloading::new(dir, "client", build_connector)
}

fn build_acceptor(files: &Files) -> Result<TlsAcceptor> {
    let (roots, chain, key) = parse(files, "server")?;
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

fn build_connector(files: &Files) -> Result<TlsConnector> {
    let (roots, chain, key) = parse(files, "client")?;
    let config = rustls::ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)
        .context("client-cert.pem and client-key.pem are not a valid pair")?;
    Ok(Arc::new(config).into())
}
