//! Reading and verifying X.509 certificates (RFC 5280). A daemon's name is the URI `levee://meta/ID` or
//! `levee://node/NAME` among the subject's alternative names.

use crate::error::Error;
use crate::token::sha256;
use levee_proto::api::{Authority, Principal, Secret, Trust};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::time::Duration;
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

pub(crate) const URI_PREFIX: &str = "levee://";
const PEM_END: &str = "-----END CERTIFICATE-----";

/// A P-256 key pair: browsers accept no faster kind.
pub struct Key {
    /// PKCS #8, in PEM format.
    pub private: Secret,
    /// The uncompressed point, in hexadecimal.
    pub public: String,
}

impl Key {
    pub fn generate() -> Result<Key, Error> {
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        Ok(Key { private: Secret(pair.serialize_pem()), public: hex::encode(pair.public_key_raw()) })
    }
}

/// What a verified certificate says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub principal: Principal,
    /// The time of its issue in milliseconds since 1970; 1 if it was made before its cluster.
    pub serial: u64,
    /// Id of the authority that signed it.
    pub authority: String,
}

impl Peer {
    /// Checks the signature and the period of validity, but not revocation.
    pub(crate) fn verify(
        certificate: &CertificateDer<'_>,
        roots: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Peer, Error> {
        let certificate = EndEntityCert::try_from(certificate).map_err(Error::invalid)?;
        let anchors = roots.iter().filter_map(|root| Some((root, anchor_from_trusted_cert(root).ok()?)));
        let issuer = { anchors }.find(|(_, anchor)| anchor.subject.as_ref() == certificate.issuer());
        let (root, anchor) = issuer.ok_or_else(|| Error::invalid("the certificate is not signed by a trusted CA"))?;
        let algorithms = [webpki::ring::ECDSA_P256_SHA256];
        certificate
            .verify_for_usage(&algorithms, &[anchor], &[], now, KeyUsage::client_auth(), None, None)
            .map_err(|e| Error::Invalid(format!("the certificate is not valid: {e}")))?;
        let name = certificate.valid_uri_names().find_map(|uri| uri.strip_prefix(URI_PREFIX)).unwrap_or_default();
        Ok(Peer {
            principal: name.to_string().try_into().map_err(Error::invalid)?,
            serial: certificate.serial().iter().fold(0, |serial, byte| serial << 8 | u64::from(*byte)),
            authority: id_of(root),
        })
    }

    /// Whether it is still to be believed: connections outlive revocations and rotations.
    pub fn check(&self, trust: &Trust) -> Result<(), Error> {
        let why = if trust.is_revoked(&self.principal, self.serial) {
            "was revoked"
        } else if trust.authorities.iter().all(|authority| authority.id != self.authority) {
            "is signed by a retired CA"
        } else {
            return Ok(());
        };
        Err(Error::Invalid(format!("the certificate of {} {why}", self.principal)))
    }
}

/// The first and the last second of the validity period. This verifies nothing.
fn validity(certificate: &CertificateDer<'_>) -> Option<[u64; 2]> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let period = certificate.validity();
    Some([period.not_before, period.not_after].map(|time| time.timestamp().try_into().unwrap_or(0)))
}

/// The time in the certificate's validity period that is closest to `now`.
pub(crate) fn nearest_valid_time(certificate: &CertificateDer<'_>, now: UnixTime) -> UnixTime {
    let Some([first, last]) = validity(certificate) else { return now };
    UnixTime::since_unix_epoch(Duration::from_secs(now.as_secs().max(first).min(last)))
}

/// When each certificate in the text of a PEM file expires, in milliseconds since 1970. Skips malformed ones.
pub fn expiries_ms(pem: &str) -> impl Iterator<Item = u64> {
    let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok);
    certificates.filter_map(|certificate| validity(&certificate)?[1].checked_mul(1000))
}

pub(crate) fn der(pem: &str) -> Result<CertificateDer<'static>, Error> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| Error::invalid("expected a certificate in PEM format"))
}

pub(crate) fn roots(authorities: &[Authority]) -> Result<Vec<CertificateDer<'static>>, Error> {
    authorities.iter().map(|authority| der(&authority.certificate)).collect()
}

pub(crate) fn id_of(certificate: &CertificateDer<'_>) -> String {
    sha256(certificate)[..32].into()
}

/// The authorities in the text of a PEM file; an error if there is none.
pub fn authorities_in(pem: &str) -> Result<Vec<Authority>, Error> {
    der(pem)?;
    let blocks = pem.split_inclusive(PEM_END).filter(|block| block.ends_with(PEM_END));
    blocks.map(|block| Ok(Authority { id: id_of(&der(block)?), certificate: format!("{}\n", block.trim()) })).collect()
}
