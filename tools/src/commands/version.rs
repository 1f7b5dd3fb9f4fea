//! `levee version`.

use crate::client::MetaClient;
use crate::output::Output;
use levee_proto::api::NodeState;
use serde::Serialize;

#[derive(Serialize)]
struct Version {
    name: String,
    /// Absent: it is of a time when programs did not tell, or cannot be reached.
    version: Option<String>,
}

/// That of this program, and, if there is a cluster, those of its daemons.
pub async fn show(meta: anyhow::Result<MetaClient>, out: &Output) -> anyhow::Result<()> {
    let mut all = vec![Version { name: "levee".into(), version: Some(env!("CARGO_PKG_VERSION").into()) }];
    if let Ok(meta) = meta {
        for member in meta.survey().await.members {
            let Ok(info) = member.answer else { continue };
            all.push(Version { name: format!("meta server {}", info.member), version: info.version });
        }
        for node in meta.nodes().await.unwrap_or_default() {
            let is_up = node.state == NodeState::Up;
            let status = if is_up { meta.admin(&node).status().await.ok() } else { None };
            all.push(Version { name: node.name, version: status.and_then(|status| status.version) });
        }
    }
    out.result(&all, || {
        let row = |one: &Version| vec![one.name.clone(), one.version.clone().unwrap_or_else(|| "unknown".into())];
        out.table(&["PROGRAM", "VERSION"], all.iter().map(row))
    })
}
