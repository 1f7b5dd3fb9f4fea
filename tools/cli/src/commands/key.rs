//! `levee key`.

use super::lists::shown;
use crate::cli::{Encrypt, Key};
use crate::output::{Output, local};
use crate::table::Columns;
use anyhow::Context;
use levee_api_client::{MetaClient, wait_for};
use levee_proto::api::KeyInfo;
use levee_proto::units::counted;
use serde_json::json;

const COLUMNS: Columns<'_> =
    Columns { always: &["PROJECT", "PROVIDER", "STATE", "ENCRYPT", "VOLUMES", "CREATED"], wide: &["FINGERPRINT"] };

pub async fn run(command: &Key, meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    match command {
        Key::Create { name, provider } => {
            let key = meta.create_key(name, provider.clone()).await?;
            out.result(&key, || format!("Project {name} has a key, which provider {} protects.", key.provider))
        }
        Key::List(how) => {
            let nothing = "There are no keys; `levee volume create NAME --size SIZE --encrypt` makes the first.";
            shown(how, async || out.list(how, &meta.keys().await?, &COLUMNS, row, nothing)).await
        }
        Key::Set { name, encrypt } => {
            let key = meta.update_key(name, *encrypt == Encrypt::Always).await?;
            let when = if key.encrypt_by_default { "always encrypted" } else { "encrypted on request" };
            out.result(&key, || format!("New volumes of project {name} are {when}."))
        }
        Key::Rotate { name, provider, timeout } => {
            meta.rotate_key(name, provider.clone()).await?;
            let done = wait_for(*timeout, async || anyhow::Ok(Some(meta.key(name).await?).filter(|key| !key.rotating)));
            let key = done.await?.context("the rotation continues in the background: `levee key list` shows it")?;
            out.result(&key, || format!("Project {name} has a new key, which provider {} protects.", key.provider))
        }
        Key::Delete { name } => delete(meta, name, out).await,
    }
}

async fn delete(meta: &MetaClient, name: &str, out: &Output) -> anyhow::Result<()> {
    let KeyInfo { volumes, provider, .. } = meta.key(name).await?;
    if volumes > 0 {
        let volumes = counted(volumes, "encrypted volume", "encrypted volumes");
        let loss = format!("This destroys all data and snapshots of {volumes} of project {name}, for good");
        out.confirm(async { Ok(loss) }).await?;
    }
    meta.delete_key(name, volumes > 0).await?;
    out.result(&json!({ "project": name, "deleted": true, "volumes": volumes }), || {
        format!(
            "The key of project {name} is deleted. The meta servers' files and their backups may still hold it in \
             wrapped form: to make those useless too, destroy the master key at provider {provider} once no other \
             project needs it."
        )
    })
}

fn row(key: &KeyInfo) -> Vec<String> {
    let state = match (key.provider_failing, key.rotating) {
        (true, _) => "provider failing",
        (_, true) => "rotating",
        _ => "ready",
    };
    let encrypt = if key.encrypt_by_default { "always" } else { "on request" };
    let (volumes, created) = (key.volumes.to_string(), local(key.created_ms));
    [&key.project, &key.provider, state, encrypt, &volumes, &created, &key.fingerprint].map(String::from).into()
}
