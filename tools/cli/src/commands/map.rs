//! `levee map`, `unmap` and `mapped`.

use crate::cli::{Global, Map, Unmap};
use crate::output::{Output, word};
use crate::{cluster, local};
use anyhow::Result;
use levee_services::map::{self, Mapping};

pub async fn map(args: &Map, global: &Global, out: &Output) -> Result<()> {
    let Map { read_only, exclusive, reuse, restart, migratable, .. } = *args;
    let (volume, backend, place) = (args.volume.clone(), args.backend.map(|it| it.backend()), (&args.place).into());
    let options = &map::Options { volume, backend, read_only, exclusive, reuse, restart, migratable, place };
    let announce = |mapping: &Mapping| {
        let way = if mapping.read_only { ", read-only" } else { "" };
        out.result(mapping, || format!("{} is mapped at {} ({}{way}).", mapping.name, mapping.path, mapping.device))
    };
    if !args.foreground {
        return announce(&map::map(options, global, |log| local::rerun_detached(Map::FOREGROUND, log)).await?);
    }
    if !map::is_needed(options, global)? {
        return Ok(());
    }
    let global = &cluster::anchored(global)?;
    let (meta, peers) = (cluster::connect_service(global)?, (args.peers.load()?, args.peers.arguments()?));
    map::serve(meta, options, global, peers, announce).await
}

pub async fn unmap(args: &Unmap, global: &Global, out: &Output) -> Result<()> {
    let (name, state) = match args.fence {
        Some(tenure) => (map::fence(&args.volume, tenure, global).await?, "fenced"),
        None => (map::unmap(&args.volume, args.force, global).await?, "unmapped"),
    };
    out.result(&serde_json::json!({ "name": name }), || format!("{name} is {state}."))
}

pub fn mapped(out: &Output) -> Result<()> {
    let mappings = map::mapped()?;
    // Only a warning: integrations run this command for every volume, and stop if it fails.
    for error in mappings.iter().filter_map(|mapping| mapping.error.as_ref()) {
        out.note(&format!("warning: {error}"));
    }
    let row = |mapping: &Mapping| {
        let access = if mapping.read_only { "read-only" } else { "read-write" };
        let process =
            mapping.pid.map_or(if mapping.recoverable { "waiting" } else { "dead" }.into(), |pid| pid.to_string());
        let backend = mapping.backend.as_ref().map_or("unknown".into(), word);
        vec![mapping.name.clone(), mapping.device.clone(), backend, access.into(), process]
    };
    out.result(&mappings, || out.table(&["NAME", "DEVICE", "BACKEND", "ACCESS", "PROCESS"], mappings.iter().map(row)))
}
