//! Bearer tokens: `levee_AUTHORITY_SECRET`.
//!
//! A token names the authority that signed when it was made, so that its holder can verify a meta server before
//! sending the secret. The secret has 256 random bits, which makes a plain SHA-256 enough for storing it.
//!
//! A later format has its version in the prefix: `levee2_`.

use levee_proto::api::Secret;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};

const PREFIX: &str = "levee_";
const FORMAT: u32 = 1;

/// A token of an operator, a program or a joining daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// Id of an authority. Servers ignore it, so it may be replaced after a rotation.
    pub authority: String,
    secret: Secret,
}

impl Token {
    pub fn generate(authority: &str) -> Token {
        Token { authority: authority.into(), secret: Secret(hex::encode(random::<32>())) }
    }

    /// None if the text is something else, such as a token of an OIDC provider.
    pub fn parse(text: &str) -> Option<Token> {
        let (authority, secret) = text.trim().strip_prefix(PREFIX)?.split_once('_')?;
        let is_hex = |part: &str, len| part.len() == len && part.bytes().all(|b| b.is_ascii_hexdigit());
        (is_hex(authority, 32) && is_hex(secret, 64))
            .then(|| Token { authority: authority.into(), secret: Secret(secret.into()) })
    }

    /// Refuses a token of a later format. Accepts any other text.
    pub fn check_version(source: impl std::fmt::Display, text: &str) -> Result<(), levee_format::Error> {
        let version = text.trim().strip_prefix("levee").and_then(|rest| rest.split_once('_')?.0.parse().ok());
        version.map_or(Ok(()), |found| levee_format::check_version(source, found, FORMAT))
    }

    pub fn text(&self) -> Secret {
        Secret(format!("{PREFIX}{}_{}", self.authority, self.secret.0))
    }

    /// What the cluster stores.
    pub fn hash(&self) -> String {
        sha256(self.secret.0.as_bytes())
    }
}

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the kernel provides random numbers");
    bytes
}

/// SHA-256, in hexadecimal.
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}
