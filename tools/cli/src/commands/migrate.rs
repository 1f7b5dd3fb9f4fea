//! `levee volume migrate`: the steps before and after a live migration. The switch-over itself needs no command.

use crate::cli::Migrate;
use crate::output::Output;
use anyhow::{Context, Result};
use levee_api_client::MetaClient;
use levee_host::attachment;
use levee_host::migration::prepare;
use levee_host::nodes::{self, node_here};
use levee_proto::api::MigrationSide;

pub async fn migrate(meta: &MetaClient, args: &Migrate, out: &Output) -> Result<()> {
    let name = &args.name;
    if args.cancel || args.finish {
        let keep = if args.cancel { MigrationSide::Source } else { MigrationSide::Target };
        let volume = meta.end_migration(name, keep, None).await?;
        let place = attachment::user(&volume).map_or("detached".into(), |user| format!("on {}", user.node_name));
        return out.result(&volume, || format!("{name} is {place}, and no migration is pending."));
    }
    let node = match nodes::name_of(meta, args.to.as_deref()).await? {
        Some(node) => node,
        None => node_here(meta).await?.context("no storage daemon was found on this host: name one with --to")?,
    };
    let socket = prepare(meta, name, &node, args.timeout).await?;
    let result = serde_json::json!({ "volume": name, "node": node, "socket": socket });
    out.result(&result, || format!("{node} is ready to take {name} over at\n{socket}"))
}
