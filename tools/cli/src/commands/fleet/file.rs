//! The file that lists the clusters of a fleet.

use crate::login::files::{read_authorities, read_token};
use crate::values;
use anyhow::{Context, Result, anyhow, ensure};
use levee_api_client::{Access, MetaClient};
use levee_trust::Token;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FleetFile {
    cluster: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Entry {
    name: String,
    meta: Vec<String>,
    token_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    #[serde(default)]
    replicators: Vec<String>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
}

pub struct Cluster {
    pub name: String,
    pub meta: MetaClient,
    pub urls: Vec<String>,
    pub replicators: Vec<String>,
    pub labels: BTreeMap<String, String>,
}

/// Paths in the file are relative to its directory. Tokens of the command line and the environment are not used, so no
/// cluster sees another one's.
pub fn load(path: &Path) -> Result<Vec<Cluster>> {
    let read = || {
        let text = levee_file::read_text(path)?;
        let file: FleetFile = toml::from_str(&text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            anyhow!("line {}: {}", 1 + before.filter(|byte| *byte == b'\n').count(), error.message())
        })?;
        let names: BTreeSet<&String> = file.cluster.iter().map(|entry| &entry.name).collect();
        ensure!(!names.is_empty() && names.len() == file.cluster.len(), "it needs clusters with different names");
        let directory = path.parent().unwrap_or(Path::new(""));
        let connect = |entry: &Entry| entry.connect(directory).with_context(|| format!("cluster '{}'", entry.name));
        file.cluster.iter().map(connect).collect::<Result<Vec<_>>>()
    };
    read().with_context(|| format!("cannot use the fleet in {}", path.display()))
}

impl Entry {
    fn connect(&self, directory: &Path) -> Result<Cluster> {
        let all = |texts: &[String], parse: fn(&str) -> Result<String, String>| {
            texts.iter().map(|text| parse(text).map_err(anyhow::Error::msg)).collect::<Result<Vec<_>>>()
        };
        let (name, urls) = (values::name(&self.name).map_err(anyhow::Error::msg)?, all(&self.meta, values::url)?);
        ensure!(!urls.is_empty(), "meta lists no server");
        let access = self.token_file.as_ref().map(|file| self.access(directory, file)).transpose()?;
        ensure!(access.is_some() || !urls.iter().any(|url| url.starts_with("https:")), "https needs a token-file");
        let meta = MetaClient::new(&urls, "the addresses are from the fleet's file", access.as_ref());
        Ok(Cluster {
            name,
            meta,
            urls,
            replicators: all(&self.replicators, values::peer)?,
            labels: self.labels.clone(),
        })
    }

    fn access(&self, directory: &Path, token_file: &Path) -> Result<Access> {
        let token = read_token(&directory.join(token_file))?;
        if let Some(file) = &self.ca_file {
            return Ok(Access::new(token, &read_authorities(&directory.join(file))?));
        }
        Ok(Access {
            authorities: vec![Token::parse(&token.0).context("an OIDC token needs a ca-file")?.authority],
            token,
        })
    }
}
