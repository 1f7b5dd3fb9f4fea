//! How a daemon gets its first certificate, and new ones. Its private keys never leave it.

use crate::daemon_http::{DaemonHttp, internal_url};
use crate::request::{Failure, ask, https_client};
use levee_proto::api::{CertificateRequest, IssuedCertificate, Principal, ProblemKind};
use levee_trust::{Credentials, Error, Key, Keys, Seed, Token, tls};
use reqwest::{Method, RequestBuilder};
use std::path::Path;
use std::time::Duration;

const PATH: &str = "/v1/certificates";
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(250);

/// A daemon that needs certificates.
pub struct Applicant {
    http: DaemonHttp,
    principal: Principal,
    hosts: Vec<String>,
    /// The key of its next certificate. A request that is repeated with the same key can use its join token again.
    key: Key,
}

impl Applicant {
    /// `hosts`: the names and addresses under which clients reach a meta server.
    pub fn new(http: DaemonHttp, principal: Principal, hosts: Vec<String>) -> Result<Applicant, Error> {
        Ok(Applicant { http, principal, hosts, key: Key::generate()? })
    }

    /// Fills the keyring from the file `seed`, unless that was done before. With a join token, it waits until one of
    /// the meta servers at `urls` answers.
    pub async fn start(&mut self, seed: Option<&Path>, urls: &[String]) -> Result<(), Error> {
        let used = self.http.keyring.keys().map(|keys| keys.credentials.seed.clone());
        let new = seed.map(Seed::load).transpose()?.flatten().filter(|(_, hash)| Some(hash) != used.as_ref());
        if let Some((new, seed)) = new {
            let credentials = match new {
                Seed::Issued(credentials) => *credentials,
                Seed::Join(token) => self.join(&token, urls).await?,
            };
            self.check_owner(&credentials)?;
            self.http.keyring.install(Credentials { seed, ..credentials })?;
        }
        match (self.http.keyring.keys(), seed) {
            (Some(keys), _) => self.check_owner(&keys.credentials),
            (None, Some(path)) => {
                Err(Error::File { path: path.into(), cause: "the credentials file is missing".into() })
            }
            (None, None) => {
                tracing::warn!(
                    "this daemon has no credentials, so whoever reaches its ports controls it: \
                     `levee security enable` secures the cluster"
                );
                Ok(())
            }
        }
    }

    fn check_owner(&self, credentials: &Credentials) -> Result<(), Error> {
        let (owner, me) = (&credentials.principal, &self.principal);
        if owner != me {
            return Err(Error::Invalid(format!("the credentials belong to {owner}, but this daemon is {me}")));
        }
        Ok(())
    }

    async fn join(&mut self, token: &Token, urls: &[String]) -> Result<Credentials, Error> {
        let client = https_client(TIMEOUT, Default::default(), tls::to_meta_servers(vec![token.authority.clone()]));
        for (attempt, url) in urls.iter().cycle().enumerate() {
            match self.request(client.post(internal_url(url) + PATH), 0, Some(token)).await {
                Ok(issued) => return self.accept(issued),
                Err(Failure::Refused(problem, _)) if problem.kind != ProblemKind::Unavailable => {
                    return Err(Error::Invalid(format!("the cluster refuses this daemon: {problem}")));
                }
                Err(why) if attempt < urls.len() => tracing::warn!("waiting to join through {url}: {why}"),
                Err(_) => {}
            }
            tokio::time::sleep(RETRY).await;
        }
        Err(Error::Invalid("a join token needs the URL of a running meta server: add --join".into()))
    }

    /// Gets a new certificate, and thereby confirms the trust settings that are in effect. A node without any gets its
    /// first one this way while an open cluster is being secured.
    pub async fn renew(&mut self, urls: &[String]) -> Result<(), Error> {
        let keys = self.http.keyring.keys();
        let mut failure = String::new();
        for url in urls {
            let request = self.http.meta_with(keys.clone(), Method::POST, url, PATH);
            let confirmed = keys.as_ref().map_or(0, |keys| keys.trust().version);
            match self.request(request, confirmed, None).await {
                Ok(issued) => {
                    let mut new = Credentials { confirmed, ..self.accept(issued)? };
                    if let Some(old) = keys {
                        new.seed.clone_from(&old.credentials.seed);
                        new.trust = std::cmp::max_by_key(old.trust().clone(), new.trust, |trust| trust.version);
                    }
                    return self.http.keyring.install(new);
                }
                Err(why) => failure = format!("{}: {why}", internal_url(url)),
            }
        }
        Err(Error::Invalid(format!("the certificate is not renewed yet: {failure}")))
    }

    async fn request(
        &self,
        to: RequestBuilder,
        trust: u64,
        token: Option<&Token>,
    ) -> Result<IssuedCertificate, Failure> {
        let request = CertificateRequest {
            principal: self.principal.clone(),
            public_key: self.key.public.clone(),
            hosts: self.hosts.clone(),
            trust,
            join_token: token.map(Token::text),
        };
        let answer = ask(to.timeout(TIMEOUT).json(&request)).await?;
        serde_json::from_slice(&answer).map_err(|e| Failure::Unexpected(e.to_string()))
    }

    fn accept(&mut self, issued: IssuedCertificate) -> Result<Credentials, Error> {
        let key = std::mem::replace(&mut self.key, Key::generate()?);
        let keys = Keys::new(Credentials::new(self.principal.clone(), key.private, issued.certificate, issued.trust))?;
        // A leader with a wrong clock must not replace a certificate that works.
        keys.myself().map_err(|why| Error::Invalid(format!("{why}: compare this host's clock with the leader's")))?;
        Ok(keys.credentials)
    }
}
