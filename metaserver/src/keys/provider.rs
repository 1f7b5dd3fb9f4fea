//! Key providers. They are named only in a member's configuration, so that no caller of the API can make it read a
//! file, contact a server or run a program.

use super::{command, vault};
use crate::files;
use crate::limits::{PROVIDER_CALLS, PROVIDER_WAIT};
use anyhow::{Context, Result, ensure};
use levee_meta_state::ProviderKey;
use levee_proto::api::is_valid_name;
use levee_trust::WrappingKey;
use reqwest::Url;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::Semaphore;
use uuid::Uuid;

/// Version 1 of a master key file is 64 hexadecimal digits. A later version is a JSON object with the field `format`.
const KEY_FILE_FORMAT: u32 = 1;

#[derive(Clone, Debug, clap::Args)]
pub struct ProviderArgs {
    /// What protects the keys of encrypted volumes: NAME=file:PATH, NAME=vault:URL or NAME=command:PATH
    ///
    /// It can be repeated; the first is the default. All members need the same providers. The URL is that of a transit
    /// engine, such as https://vault:8200/v1/transit.
    #[arg(long, value_name = "NAME=KIND:PLACE", value_parser = parse)]
    key_provider: Vec<Provider>,

    /// File with the token for Vault; it is read for each request
    #[arg(long, value_name = "FILE")]
    vault_token_file: Option<PathBuf>,

    /// CA certificates of Vault in PEM format [default: those of the system]
    #[arg(long, value_name = "FILE")]
    vault_ca_file: Option<PathBuf>,
}

#[derive(Clone, Debug)]
struct Provider {
    name: String,
    kind: Kind,
    calls: Arc<Semaphore>,
}

#[derive(Clone, Debug)]
enum Kind {
    File(PathBuf),
    Vault(Url),
    Command(PathBuf),
}

#[derive(Clone, Copy)]
enum Operation {
    /// For the cluster with this id.
    Wrap(Uuid),
    Unwrap,
}

fn parse(text: &str) -> Result<Provider, String> {
    const FORMS: &str = "use NAME=file:PATH, NAME=vault:URL or NAME=command:PATH";
    let (name, rest) = text.split_once('=').filter(|(name, _)| is_valid_name(name)).ok_or(FORMS)?;
    let kind = match rest.split_once(':').filter(|(_, place)| !place.is_empty()) {
        Some(("file", path)) => Kind::File(path.into()),
        Some(("command", path)) => Kind::Command(path.into()),
        Some(("vault", url)) => {
            Kind::Vault(Url::parse(url).ok().filter(vault::is_private).ok_or("Vault needs an https URL")?)
        }
        _ => return Err(FORMS.into()),
    };
    Ok(Provider { name: name.into(), kind, calls: Arc::new(Semaphore::new(PROVIDER_CALLS)) })
}

impl ProviderArgs {
    pub fn names(&self) -> Vec<&str> {
        self.key_provider.iter().map(|provider| provider.name.as_str()).collect()
    }

    /// The local files that the providers need.
    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        let own = self.key_provider.iter().filter_map(|provider| match &provider.kind {
            Kind::File(path) => Some(path),
            // A command may be found in PATH.
            Kind::Command(path) => Some(path).filter(|path| path.is_absolute()),
            Kind::Vault(_) => None,
        });
        own.chain(&self.vault_token_file).chain(&self.vault_ca_file)
    }

    /// Makes a key. Nothing may depend on it before the provider has shown that it can give it back.
    pub async fn generate(&self, provider: &str, cluster: Uuid, project: &str) -> Result<ProviderKey> {
        let plain = WrappingKey::generate();
        let wrapped = self.call(provider, Operation::Wrap(cluster), project, &plain.text().0).await?;
        ensure!(!wrapped.contains(&plain.text().0), "it has returned the key without wrapping it");
        let key = ProviderKey { fingerprint: plain.fingerprint(), provider: provider.into(), wrapped };
        self.unwrap_key(project, &key).await.map(|_| key)
    }

    pub async fn unwrap_key(&self, project: &str, key: &ProviderKey) -> Result<WrappingKey> {
        let text = self.call(&key.provider, Operation::Unwrap, project, &key.wrapped).await?;
        let plain = WrappingKey::parse(&text).filter(|plain| plain.fingerprint() == key.fingerprint);
        plain.context("it has returned a wrong key")
    }

    async fn call(&self, provider: &str, operation: Operation, project: &str, input: &str) -> Result<String> {
        let provider = self.key_provider.iter().find(|one| one.name == provider);
        let provider = provider.context("it is missing from this meta server's option key-provider")?;
        let vault = |url| vault::Transit {
            url,
            token_file: self.vault_token_file.as_deref(),
            ca_file: self.vault_ca_file.as_deref(),
        };
        let call = async {
            let _turn = provider.calls.acquire().await?;
            match (&provider.kind, operation) {
                (Kind::File(path), _) => with_file(path, operation, project, input).await,
                (Kind::Vault(url), Operation::Wrap(cluster)) => vault(url).encrypt(cluster, project, input).await,
                (Kind::Vault(url), Operation::Unwrap) => vault(url).decrypt(project, input).await,
                (Kind::Command(path), Operation::Wrap(_)) => command::run(path, ["wrap", project], input).await,
                (Kind::Command(path), Operation::Unwrap) => command::run(path, ["unwrap", project], input).await,
            }
        };
        tokio::time::timeout(PROVIDER_WAIT, call).await.ok().context("it has not answered in time")?
    }
}

async fn with_file(path: &Path, operation: Operation, project: &str, input: &str) -> Result<String> {
    let name = path.display();
    let text = files::read_text(path).await?;
    levee_format::check_json(&name, text.as_bytes(), KEY_FILE_FORMAT)?;
    let master = WrappingKey::parse(&text).with_context(|| format!("{name} does not hold 64 hexadecimal digits"))?;
    match operation {
        Operation::Wrap(_) => Ok(master.wrap_for(project, input.as_bytes())),
        Operation::Unwrap => {
            let plain =
                master.unwrap_for(project, input).with_context(|| format!("{name} holds another master key"))?;
            Ok(String::from_utf8(plain)?)
        }
    }
}
