//! A certificate authority with its private key.

use crate::certificate::{URI_PREFIX, id_of};
use crate::clock;
use crate::error::Error;
use crate::grants::signed_bytes;
use crate::token::sha256;
use levee_proto::api::{Authority, CERTIFICATE_LIFE_MS, Grant, Principal, Secret, SignedGrant};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PublicKeyData, SanType, SignatureAlgorithm, SigningKey,
};
use std::time::{Duration, UNIX_EPOCH};

/// Certificates are dated back by this much, for hosts whose clocks are behind.
const CLOCK_SKEW: Duration = Duration::from_secs(86_400);
const AUTHORITY_LIFE: Duration = Duration::from_secs(30 * 365 * 86_400);
/// Bytes of an uncompressed P-256 point.
const POINT_LEN: usize = 65;

/// Signs certificates and grants.
pub struct Signer(KeyPair);

struct PublicKey(Vec<u8>);

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &rcgen::PKCS_ECDSA_P256_SHA256
    }
}

impl Signer {
    /// A new authority and its private key.
    pub fn generate() -> Result<(Authority, Secret), Error> {
        let signer = Signer(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?);
        let certificate = signer.own_parameters().self_signed(&signer.0)?;
        let authority = Authority { id: id_of(certificate.der()), certificate: certificate.pem() };
        Ok((authority, Secret(signer.0.serialize_pem())))
    }

    pub fn new(key: &Secret) -> Result<Signer, Error> {
        Ok(Signer(KeyPair::from_pem(&key.0)?))
    }

    /// The name follows from the key, so that signing needs nothing else.
    fn own_parameters(&self) -> CertificateParams {
        let mut params = parameters(&format!("Levee CA {}", &sha256(self.0.public_key_raw())[..16]), AUTHORITY_LIFE);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages.push(KeyUsagePurpose::KeyCertSign);
        params
    }

    /// A certificate in PEM format for a [`Key::public`](crate::Key::public). Only those of meta servers name `hosts`:
    /// a node must not be able to pose as the API to a browser.
    pub fn issue(
        &self,
        principal: &Principal,
        public_key: &str,
        hosts: &[String],
        serial: u64,
    ) -> Result<String, Error> {
        let key = hex::decode(public_key).ok().filter(|key| key.len() == POINT_LEN);
        let key = PublicKey(key.ok_or_else(|| Error::invalid("the public key is not a P-256 point"))?);
        let mut params = parameters(&principal.to_string(), Duration::from_millis(CERTIFICATE_LIFE_MS));
        if let Principal::Meta(_) = principal {
            params.subject_alt_names = CertificateParams::new(hosts)?.subject_alt_names;
        }
        params.subject_alt_names.push(SanType::URI(format!("{URI_PREFIX}{principal}").try_into()?));
        // Serial numbers have to be unique for an issuer. Levee reads only the last eight bytes.
        params.serial_number = Some([&key.0[..8], &serial.to_be_bytes()].concat().into());
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(&key, &Issuer::new(self.own_parameters(), &self.0))?.pem())
    }

    pub fn grant(&self, grant: &Grant) -> Result<SignedGrant, Error> {
        let json = serde_json::to_string(grant).map_err(Error::invalid)?;
        let signature = hex::encode(self.0.sign(&signed_bytes(&json))?);
        Ok(SignedGrant { volume: grant.volume, order: grant.last.1.0, text: Secret(format!("{signature} {json}")) })
    }
}

fn parameters(name: &str, life: Duration) -> CertificateParams {
    let (mut params, now) = (CertificateParams::default(), clock::estimate());
    let [earliest, latest] = [now.earliest_ms, now.latest_ms].map(|ms| UNIX_EPOCH + Duration::from_millis(ms));
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = ((earliest - CLOCK_SKEW).into(), (latest + life).into());
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params
}
