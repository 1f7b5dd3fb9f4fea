//! `levee volume attach`: asks for an attachment and waits until the gateway serves it.

use crate::output::{Output, shown_on};
use levee_api_client::MetaClient;
use levee_host::served::{Stage, Unserved, wait_until};
use levee_proto::api::AttachVolume;
use std::time::Duration;

pub async fn attach(
    meta: &MetaClient,
    name: &str,
    node: Option<&str>,
    timeout: Duration,
    out: &Output,
) -> anyhow::Result<()> {
    let volume = meta.attach(name, &AttachVolume::to(node)).await?;
    let bar = out.spinner(format!("attaching {name}"));
    let served = wait_until(meta, &volume, Stage::Usable, timeout, &shown_on(&bar), Unserved::StaysAttached).await?;
    bar.finish_and_clear();
    if let Some(why) = &served.waits_for {
        out.note(&format!("Parts of {name} cannot be used yet: {why}"));
    }
    out.result(&served, || {
        let (what, way) = if served.read_only { ("Snapshot", ", read-only") } else { ("Volume", "") };
        format!(
            "{what} {name} is served by {} at {}{way} (epoch {}); `levee qemu {name}` shows how to use it.",
            served.node, served.socket, served.epoch
        )
    })
}
