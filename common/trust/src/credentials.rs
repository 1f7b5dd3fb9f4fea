//! A daemon's credentials on disk.
//!
//! The operator gives a daemon a [`Seed`], which is never written to. The daemon keeps what it has made of it, and
//! renewed since, in its own directory. A seed is used once; a different one replaces the kept credentials.

use crate::certificate::Key;
use crate::error::Error;
use crate::signer::Signer;
use crate::token::{Token, sha256};
use levee_proto::api::{Authority, Principal, Secret, SecurityStage, Trust};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;

const FILE: &str = "credentials.json";
const FORMAT: u32 = 1;

/// Everything with which a daemon proves who it is, and checks who others are.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Credentials {
    pub principal: Principal,
    /// PKCS #8, in PEM format.
    pub key: Secret,
    /// In PEM format.
    pub certificate: String,
    pub trust: Trust,
    /// The version of the trust settings that the daemon has confirmed to the meta servers.
    #[serde(default)]
    pub confirmed: u64,
    /// SHA-256 of the seed that they come from.
    #[serde(default)]
    pub seed: String,
    /// Present for the meta servers of a cluster that has not started yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founding: Option<Founding>,
}

/// What the first leader puts into the replicated state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Founding {
    pub authority: Authority,
    pub key: Secret,
    pub admin_hash: String,
}

impl Credentials {
    pub fn new(principal: Principal, key: Secret, certificate: String, trust: Trust) -> Credentials {
        Credentials { principal, key, certificate, trust, confirmed: 0, seed: String::new(), founding: None }
    }

    /// New credentials, made by somebody who has the private key of the signing authority.
    pub fn issue(
        signer: &Secret,
        trust: Trust,
        principal: Principal,
        hosts: &[String],
        serial: u64,
    ) -> Result<Credentials, Error> {
        let key = Key::generate()?;
        let certificate = Signer::new(signer)?.issue(&principal, &key.public, hosts, serial)?;
        Ok(Credentials::new(principal, key.private, certificate, trust))
    }

    /// Those in a daemon's directory; none if it has never had any.
    pub fn load(dir: &Path) -> Result<Option<Credentials>, Error> {
        let path = dir.join(FILE);
        let loaded = read(&path)?.map(|text| levee_format::from_json(path.display(), text.as_bytes(), FORMAT));
        Ok(loaded.transpose().map_err(|error| error.if_damaged("remove it, and join again with a token"))?)
    }

    pub(crate) fn store(&self, dir: &Path) -> Result<(), Error> {
        write_private(&dir.join(FILE), &self.text().0)
    }

    /// The content of a file with them.
    pub fn text(&self) -> Secret {
        let versioned = levee_format::versioned(self, FORMAT);
        Secret(serde_json::to_string_pretty(&versioned).expect("all keys of its maps are strings") + "\n")
    }
}

/// The content of the file that a daemon's option `--credentials` names.
pub enum Seed {
    Issued(Box<Credentials>),
    Join(Token),
}

impl Seed {
    /// The seed and its SHA-256; none if the file does not exist.
    pub fn load(path: &Path) -> Result<Option<(Seed, String)>, Error> {
        let Some(text) = read(path)? else { return Ok(None) };
        Token::check_version(path.display(), &text)?;
        let seed = match Token::parse(&text) {
            Some(token) => Seed::Join(token),
            None => match levee_format::from_json(path.display(), text.as_bytes(), FORMAT) {
                Err(error) if error.is_damage() => {
                    return Err(Error::file(path, "expected a join token, or credentials made by `levee init`"));
                }
                parsed => Seed::Issued(parsed?),
            },
        };
        Ok(Some((seed, sha256(text.trim().as_bytes()))))
    }
}

/// Makes the credentials of a new cluster.
pub struct Founder {
    pub founding: Founding,
    /// The first token, which has the role `admin`.
    pub admin: Token,
}

impl Founder {
    pub fn new() -> Result<Founder, Error> {
        let (authority, key) = Signer::generate()?;
        let admin = Token::generate(&authority.id);
        Ok(Founder { founding: Founding { authority, key, admin_hash: admin.hash() }, admin })
    }

    /// The seed of one daemon. That of a meta server includes the authority's private key.
    pub fn credentials(&self, principal: Principal, hosts: &[String]) -> Result<Credentials, Error> {
        let trust = Trust::first(self.founding.authority.clone(), SecurityStage::Enforced);
        let founding = matches!(principal, Principal::Meta(_)).then(|| self.founding.clone());
        Ok(Credentials { founding, ..Credentials::issue(&self.founding.key, trust, principal, hosts, 1)? })
    }
}

fn read(path: &Path) -> Result<Option<String>, Error> {
    match levee_file::read_text(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(|e| Error::file(path, e)),
    }
}

/// Replaces a file atomically and durably with one that only its owner can read.
pub fn write_private(path: &Path, text: &str) -> Result<(), Error> {
    levee_file::replace_private(path, text.as_bytes()).map_err(|e| Error::file(path, e))
}
