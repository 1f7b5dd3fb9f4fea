//! Vault's transit engine as a key provider. Each project has a key of its own there, `levee-PROJECT`, which Vault
//! creates at its first use.

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use reqwest::{Certificate, Client, Url, redirect};
use serde_json::{Value, json};
use std::path::Path;

pub struct Transit<'a> {
    pub url: &'a Url,
    /// None if a proxy adds the token.
    pub token_file: Option<&'a Path>,
    pub ca_file: Option<&'a Path>,
}

impl Transit<'_> {
    pub async fn encrypt(&self, project: &str, plain: &str) -> Result<String> {
        self.post("encrypt", project, json!({ "plaintext": BASE64_STANDARD.encode(plain) }), "ciphertext").await
    }

    pub async fn decrypt(&self, project: &str, wrapped: &str) -> Result<String> {
        let plain = self.post("decrypt", project, json!({ "ciphertext": wrapped }), "plaintext").await?;
        Ok(String::from_utf8(BASE64_STANDARD.decode(plain)?)?)
    }

    /// Returns one field of the answer.
    async fn post(&self, verb: &str, project: &str, body: Value, field: &str) -> Result<String> {
        let url = format!("{}/{verb}/levee-{project}", self.url.as_str().trim_end_matches('/'));
        let mut request = self.client().await?.post(&url).json(&body);
        if let Some(path) = self.token_file {
            request = request.bearer_auth(read(path).await?.trim());
        }
        let answer = levee_client::ask(request).await.with_context(|| format!("POST {url}"))?;
        let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
        answer["data"][field].as_str().map(String::from).with_context(|| format!("{url} has returned no {field}"))
    }

    async fn client(&self) -> Result<Client> {
        levee_trust::tls::install_provider();
        // Neither a proxy from the environment nor a redirection may lead a key elsewhere.
        let client = Client::builder().no_proxy().redirect(redirect::Policy::none());
        let client = match self.ca_file {
            Some(path) => client.tls_certs_only(Certificate::from_pem_bundle(read(path).await?.as_bytes())?),
            None if self.url.scheme() == "http" => client.tls_certs_only([]),
            None => client,
        };
        Ok(client.build()?)
    }
}

async fn read(path: &Path) -> Result<String> {
    tokio::fs::read_to_string(path).await.with_context(|| format!("cannot read {}", path.display()))
}
