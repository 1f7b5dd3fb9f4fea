//! A certificate from outside the cluster, which browsers trust already.

use crate::error::Error;
use crate::tls::PROVIDER;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;

/// Reads a certificate with its chain, and its key, in PEM format.
pub fn site_config(certificate: &Path, key: &Path) -> Result<ServerConfig, Error> {
    let read = |path| levee_file::read_text(path).map_err(|cause| Error::file(path, cause));
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(read(certificate)?.as_bytes()).collect();
    let chain = chain.ok().filter(|chain| !chain.is_empty());
    let chain = chain.ok_or_else(|| Error::file(certificate, "expected certificates in PEM format"))?;
    let private = PrivateKeyDer::from_pem_slice(read(key)?.as_bytes());
    let private = private.map_err(|_| Error::file(key, "expected a key in PEM format, without a password"))?;
    let builder = ServerConfig::builder_with_provider(PROVIDER.clone());
    let builder = builder.with_protocol_versions(&[&rustls::version::TLS13])?.with_no_client_auth();
    let unfit = |cause| Error::file(key, format!("it cannot be used with {}: {cause}", certificate.display()));
    builder.with_single_cert(chain, private).map_err(unfit)
}
