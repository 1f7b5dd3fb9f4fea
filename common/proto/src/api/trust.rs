//! The identities of daemons: certificate authorities, certificates, and joining.

use super::is_valid_name;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use utoipa::ToSchema;

/// A secured meta server listens for daemons and other members this many ports above the port of its URL.
pub const INTERNAL_PORT_OFFSET: u16 = 10;
/// How long a daemon's certificate is valid, in milliseconds.
pub const CERTIFICATE_LIFE_MS: u64 = 365 * 86_400_000;

/// A daemon, as its certificate names it: `meta/ID` or `node/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum Principal {
    Meta(u64),
    Node(String),
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Principal::Meta(id) => write!(f, "meta/{id}"),
            Principal::Node(name) => write!(f, "node/{name}"),
        }
    }
}

impl From<Principal> for String {
    fn from(principal: Principal) -> String {
        principal.to_string()
    }
}

impl TryFrom<String> for Principal {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Principal, Self::Error> {
        let parsed = match text.split_once('/') {
            Some(("meta", id)) => id.parse().ok().map(Principal::Meta),
            Some(("node", name)) => is_valid_name(name).then(|| Principal::Node(name.into())),
            _ => None,
        };
        parsed.ok_or("expected meta/ID or node/NAME")
    }
}

/// Text that must stay out of logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// How far a cluster is secured. A new cluster begins as `enforced`; an open one passes through all stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SecurityStage {
    /// Nothing is authenticated.
    Open,
    /// Daemons get certificates and accept TLS, but call without it.
    Preparing,
    /// Daemons call with TLS, and still accept callers without it.
    Switching,
    /// Callers without a credential are refused.
    Enforced,
}

/// A certificate authority (CA) of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Authority {
    /// The first 16 bytes of the SHA-256 of the certificate, in hexadecimal.
    pub id: String,
    /// In PEM format.
    pub certificate: String,
}

/// A replicator's report of when the first of its certificates expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReportSiteCertificate {
    /// The name of the replicator's node.
    pub node: String,
    /// Milliseconds since 1970.
    pub expires_ms: u64,
}

/// What every daemon needs in order to check the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Trust {
    /// Grows with each change.
    pub version: u64,
    pub stage: SecurityStage,
    /// One, or two during a rotation, the older one first.
    pub authorities: Vec<Authority>,
    /// Id of the authority that signs certificates and grants.
    pub signer: String,
    /// For each daemon, the serial number up to which its certificates are revoked.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub revoked: BTreeMap<Principal, u64>,
}

impl Trust {
    /// That of a cluster with its first authority.
    pub fn first(authority: Authority, stage: SecurityStage) -> Trust {
        Trust {
            version: 1,
            stage,
            signer: authority.id.clone(),
            authorities: vec![authority],
            revoked: BTreeMap::new(),
        }
    }

    pub fn is_revoked(&self, principal: &Principal, serial: u64) -> bool {
        self.revoked.get(principal).is_some_and(|last| serial <= *last)
    }
}

/// A daemon asks for a certificate: with a join token, or over a connection that its present one authenticates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CertificateRequest {
    #[schema(value_type = String)]
    pub principal: Principal,
    /// An uncompressed P-256 point, in hexadecimal.
    pub public_key: String,
    /// Names and addresses of a meta server's host, for browsers and other general clients.
    pub hosts: Vec<String>,
    /// The version of the trust settings that the daemon has put into effect; 0 if it has none.
    pub trust: u64,
    pub join_token: Option<Secret>,
}

/// Answer to a certificate request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IssuedCertificate {
    /// In PEM format.
    pub certificate: String,
    pub trust: Trust,
}

/// Asks for a token with which one daemon can get its first certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreateJoinToken {
    /// `meta/ID` or `node/NAME`.
    #[schema(value_type = String, example = "node/host-4")]
    pub principal: Principal,
    /// How long it can be used; the default is an hour, the limit a week.
    #[serde(default)]
    pub seconds: Option<u64>,
}

/// A token that can be used once. It is shown only here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinToken {
    pub token: Secret,
    #[serde(rename = "expires", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub expires_ms: u64,
}

/// Creates the first authority of an open cluster, which enters the stage `preparing`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EnableSecurity {
    /// SHA-256 of the secret of the first token, `admin`, in hexadecimal. The secret itself is not sent.
    pub admin_hash: String,
}

/// A change that is safe only when every daemon has followed the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SecurityStep {
    /// From the stage `preparing` to `switching`.
    UseTls,
    /// From the stage `switching` to `enforced`.
    Enforce,
    /// Create a second authority, and trust both.
    AddAuthority,
    /// Sign with the newer authority.
    SwitchAuthority,
    /// Stop trusting the older authority.
    RetireAuthority,
}

/// Asks for a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TakeStep {
    pub step: SecurityStep,
    /// Take it although some daemons are behind. They may have to join again with a token.
    #[serde(default)]
    pub force: bool,
}

/// Revokes all certificates and join tokens that a daemon has been given.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RevokeCertificates {
    /// `meta/ID` or `node/NAME`.
    #[schema(value_type = String, example = "node/host-4")]
    pub principal: Principal,
}

/// How the cluster is secured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SecurityInfo {
    pub stage: SecurityStage,
    /// The older one first.
    pub authorities: Vec<Authority>,
    /// Id of the authority that signs; absent in an open cluster.
    pub signer: Option<String>,
    pub daemons: Vec<DaemonSecurity>,
}

/// The certificate of one daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DaemonSecurity {
    #[schema(value_type = String)]
    pub principal: Principal,
    pub state: CertificateState,
    /// When its newest certificate expires; absent if it has not asked for one yet.
    #[serde(rename = "expires", default, with = "super::rfc3339::option")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub expires_ms: Option<u64>,
}

/// Whether a daemon has followed the last change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CertificateState {
    Current,
    Behind,
    Revoked,
}
