//! Vault's transit engine as a key provider. Each project has a key of its own there, which Vault creates at its first
//! use.
//!
//! The transit key is `levee-CLUSTER-PROJECT`, so that clusters can share an engine, and the wrapped key is
//! `CLUSTER/CIPHERTEXT`. A bare ciphertext is from release 0.2.0, and belongs to the transit key `levee-PROJECT`.

use crate::files::read_text;
use crate::limits::{MAX_ANSWER, VAULT_REDIRECTS};
use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use levee_client::reason_of;
use reqwest::header::LOCATION;
use reqwest::{Certificate, Client, Response, StatusCode, Url, redirect};
use serde_json::{Value, json};
use std::path::Path;
use uuid::Uuid;

pub struct Transit<'a> {
    pub url: &'a Url,
    /// None if a proxy adds the token.
    pub token_file: Option<&'a Path>,
    pub ca_file: Option<&'a Path>,
}

/// Whether a request to this URL is encrypted or stays on this host.
pub fn is_private(url: &Url) -> bool {
    url.scheme() == "https" || (url.scheme(), url.host_str()) == ("http", Some("127.0.0.1"))
}

impl Transit<'_> {
    pub async fn encrypt(&self, cluster: Uuid, project: &str, plain: &str) -> Result<String> {
        let body = json!({ "plaintext": BASE64_STANDARD.encode(plain) });
        let ciphertext = self.post(&format!("encrypt/levee-{cluster}-{project}"), body, "ciphertext").await?;
        Ok(format!("{cluster}/{ciphertext}"))
    }

    pub async fn decrypt(&self, project: &str, wrapped: &str) -> Result<String> {
        let (path, ciphertext) = match wrapped.split_once('/').map(|(id, rest)| (Uuid::try_parse(id), rest)) {
            Some((Ok(cluster), ciphertext)) => (format!("decrypt/levee-{cluster}-{project}"), ciphertext),
            _ => (format!("decrypt/levee-{project}"), wrapped),
        };
        let plain = self.post(&path, json!({ "ciphertext": ciphertext }), "plaintext").await?;
        Ok(String::from_utf8(BASE64_STANDARD.decode(plain)?)?)
    }

    /// Returns one field of the response. A standby server redirects to the active one.
    async fn post(&self, path: &str, body: Value, field: &str) -> Result<String> {
        let mut url = Url::parse(&format!("{}/{path}", self.url.as_str().trim_end_matches('/')))?;
        for _ in 0..=VAULT_REDIRECTS {
            let context = || format!("POST {url}");
            let response = self.send(&url, &body).await.with_context(context)?;
            if !matches!(response.status(), StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT) {
                return field_of(response, field).await.with_context(context);
            }
            url = redirect_target(&url, &response).with_context(context)?;
        }
        bail!("{} redirects more than {VAULT_REDIRECTS} times", self.url)
    }

    async fn send(&self, url: &Url, body: &Value) -> Result<Response> {
        let mut request = self.client(url).await?.post(url.clone()).json(body);
        if let Some(path) = self.token_file {
            request = request.bearer_auth(read_text(path).await?.trim());
        }
        request.send().await.map_err(|e| anyhow!(reason_of(&e)))
    }

    async fn client(&self, url: &Url) -> Result<Client> {
        levee_trust::tls::install_provider();
        // Neither a proxy from the environment nor an unchecked redirect may lead a key elsewhere.
        let client = Client::builder().no_proxy().redirect(redirect::Policy::none());
        let client = match self.ca_file {
            Some(path) => client.tls_certs_only(Certificate::from_pem_bundle(read_text(path).await?.as_bytes())?),
            None if url.scheme() == "http" => client.tls_certs_only([]),
            None => client,
        };
        Ok(client.build()?)
    }
}

/// The token and the key are sent again, so a redirect must not weaken their protection.
fn redirect_target(from: &Url, response: &Response) -> Result<Url> {
    let location = response.headers().get(LOCATION).and_then(|location| from.join(location.to_str().ok()?).ok());
    let to = location.context("the redirect has no valid location")?;
    ensure!(
        is_private(&to) && (to.scheme() == "https" || from.scheme() == "http"),
        "the redirect to {} is refused: set api_addr of Vault's servers to an https URL",
        to.origin().ascii_serialization()
    );
    Ok(to)
}

async fn field_of(mut response: Response, field: &str) -> Result<String> {
    ensure!(response.status().is_success(), "status {}", response.status());
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|e| anyhow!(reason_of(&e)))? {
        ensure!(body.len() + chunk.len() <= MAX_ANSWER, "the response has more than {MAX_ANSWER} bytes");
        body.extend_from_slice(&chunk);
    }
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    body["data"][field].as_str().map(String::from).with_context(|| format!("the response has no {field}"))
}
