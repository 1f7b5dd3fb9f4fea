//! Bearer tokens of an OpenID Connect provider: JWTs (RFC 7519), verified with the provider's JWK set (RFC 7517).

mod verifier;

use crate::args::Args;
use crate::limits::{FORWARD_WAIT, JWKS_AGE};
use anyhow::{Context, Result, anyhow, ensure};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk};
use jsonwebtoken::{DecodingKey, Validation};
use levee_proto::api::{Role, Session, is_valid_project, shown_name};
use serde_json::Value;
use std::sync::Arc;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

/// Public keys with their ids.
type KeySet = Vec<(Option<String>, DecodingKey)>;

pub struct Provider {
    issuer: String,
    audience: String,
    jwks: String,
    role_claim: String,
    keys: watch::Sender<KeySet>,
    /// No known key has verified a token: the provider may have a new one.
    outdated: Notify,
}

impl Provider {
    pub async fn start(args: &Args) -> Result<Option<Arc<Provider>>> {
        Ok(Provider::configured(args).await?.inspect(|provider| drop(tokio::spawn(provider.clone().keep_loaded()))))
    }

    /// None if no provider is configured. A file has to be readable now; a URL may begin to answer later.
    pub async fn configured(args: &Args) -> Result<Option<Arc<Provider>>> {
        let Args { oidc_issuer: Some(issuer), oidc_audience: Some(audience), oidc_jwks: Some(jwks), .. } = args.clone()
        else {
            return Ok(None);
        };
        verifier::install();
        let (role_claim, keys) = (args.oidc_role_claim.clone(), watch::Sender::default());
        let provider = Arc::new(Provider { issuer, audience, jwks, role_claim, keys, outdated: Notify::new() });
        match reqwest::Url::parse(&provider.jwks) {
            Ok(url) => {
                let is_local = url.scheme() == "http" && url.host_str() == Some("127.0.0.1");
                ensure!(url.scheme() == "https" || is_local, "--oidc-jwks needs a file or an https URL");
            }
            Err(_) => provider.load().await.with_context(|| format!("--oidc-jwks {}", provider.jwks))?,
        }
        Ok(Some(provider))
    }

    async fn keep_loaded(self: Arc<Self>) {
        loop {
            if let Err(e) = self.load().await {
                tracing::warn!("the OIDC keys cannot be loaded from {}: {e:#}", self.jwks);
            }
            sleep(JWKS_AGE.0).await;
            let _ = timeout(JWKS_AGE.1, self.outdated.notified()).await;
        }
    }

    async fn load(&self) -> Result<()> {
        let text = match reqwest::Url::parse(&self.jwks) {
            Ok(url) => {
                levee_trust::tls::install_provider();
                let client = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none());
                let client = if url.scheme() == "http" { client.no_proxy() } else { client };
                levee_client::ask(client.build()?.get(url).timeout(FORWARD_WAIT)).await?
            }
            Err(_) => crate::files::read_text(self.jwks.as_ref()).await?.into_bytes(),
        };
        let set: Value = serde_json::from_slice(&text)?;
        let keys = set["keys"].as_array().context("it is not a JWK set")?;
        self.keys.send_replace(keys.iter().filter_map(public_key).collect());
        Ok(())
    }

    /// Who the token says that its bearer is; an error says why it is not believed.
    /// `asked`: the project that the request names.
    pub fn verify(&self, token: &str, asked: Option<&str>) -> Result<Session> {
        let header = jsonwebtoken::decode_header(token).ok().context("it is malformed")?;
        // The verifier refuses an algorithm that does not fit the kind of the key.
        let mut rules = Validation::new(header.alg);
        rules.set_issuer(&[&self.issuer]);
        rules.set_audience(&[&self.audience]);
        rules.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        (rules.validate_nbf, rules.leeway) = (true, 5);
        let claims = self.decode(token, header.kid.as_deref(), &rules)?;
        let (role, project) = choose(&self.roles(&claims), asked)?;
        Ok(Session { name: format!("oidc/{}", shown_name(claims["sub"].as_str().unwrap_or_default())), role, project })
    }

    /// The token's claims. Every key with the id `kid` is tried, or every key if the token names none.
    fn decode(&self, token: &str, kid: Option<&str>, rules: &Validation) -> Result<Value> {
        use ErrorKind::{ExpiredSignature, ImmatureSignature, InvalidAudience, InvalidIssuer, MissingRequiredClaim};
        let mut failure = anyhow!("its key is unknown");
        for (_, key) in self.keys.borrow().iter().filter(|(id, _)| kid.is_none() || id.as_deref() == kid) {
            let error = match jsonwebtoken::decode(token, key, rules) {
                Ok(decoded) => return Ok(decoded.claims),
                Err(error) => error,
            };
            // Claims are checked after the signature, so this was the right key.
            if let ExpiredSignature | ImmatureSignature | InvalidAudience | InvalidIssuer | MissingRequiredClaim(_) =
                error.kind()
            {
                return Err(error.into());
            }
            failure = error.into();
        }
        self.outdated.notify_one();
        Err(failure)
    }

    /// The roles of the groups `levee-ROLE` and `levee-ROLE:PROJECT`.
    fn roles<'c>(&self, claims: &'c Value) -> Vec<(Role, Option<&'c str>)> {
        let nested = || self.role_claim.split('.').fold(claims, |outer, name| &outer[name]);
        let claim = claims.get(&self.role_claim).unwrap_or_else(nested);
        let names = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
        let names = names.iter().filter_map(|name| name.as_str()?.strip_prefix("levee-"));
        names.filter_map(parse_role).collect()
    }
}

fn parse_role(text: &str) -> Option<(Role, Option<&str>)> {
    let (name, project) = text.split_once(':').map_or((text, None), |(name, project)| (name, Some(project)));
    let role = Role::ALL.into_iter().find(|role| role.name() == name)?;
    project.is_none_or(|project| is_valid_project(project) && role < Role::Admin).then_some((role, project))
}

/// The highest role in the cluster or in the project that is asked for; else that in the bearer's only project.
fn choose(roles: &[(Role, Option<&str>)], asked: Option<&str>) -> Result<(Role, Option<String>)> {
    let fitting = roles.iter().filter(|(_, project)| project.is_none() || *project == asked);
    let best = fitting.max_by_key(|(role, project)| (*role, project.is_none()));
    let (role, project) =
        best.or(roles.iter().max()).context("it names none of levee-viewer, levee-operator and levee-admin")?;
    let is_clear = best.is_some() || roles.iter().all(|(_, other)| other == project);
    ensure!(is_clear, "it has roles in several projects: choose one of them with --project, or `?project=NAME`");
    Ok((*role, project.map(String::from)))
}

/// Keys of unknown kinds are skipped, and so are symmetric ones, with which every reader of the set could sign.
fn public_key(key: &Value) -> Option<(Option<String>, DecodingKey)> {
    let key: Jwk = serde_json::from_value(key.clone()).ok()?;
    let is_public = !matches!(key.algorithm, AlgorithmParameters::OctetKey(_));
    Some((key.common.key_id.clone(), DecodingKey::from_jwk(&key).ok().filter(|_| is_public)?))
}
