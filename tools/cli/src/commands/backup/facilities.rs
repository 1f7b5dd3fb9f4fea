//! What a cluster can provide for a restored volume, as far as the token may see it.

use anyhow::Result;
use levee_api_client::{ClientError, MetaClient};
use levee_proto::api::*;
use std::collections::BTreeSet;

/// A project may have no key, and a token may not see everything.
pub fn if_visible<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(error) if error.is(ProblemKind::NotFound) || error.is(ProblemKind::Forbidden) => Ok(None),
        result => result.map(Some),
    }
}

/// The disks in service. Absent if the token may not see them; the cluster then decides.
pub struct Disks(Option<Vec<DiskInfo>>);

impl Disks {
    pub async fn of(meta: &MetaClient) -> Result<Disks> {
        let Some(mut disks) = if_visible(meta.disks().await)? else { return Ok(Disks(None)) };
        disks.retain(|disk| disk.state != DiskState::Draining);
        if disks.iter().any(|disk| disk.state == DiskState::Dead) {
            let nodes = meta.nodes().await?;
            disks.retain(|disk| nodes.iter().any(|node| node.id == disk.node && !node.removed && !node.draining));
        }
        Ok(Disks(Some(disks)))
    }

    pub fn default_copies(&self) -> u8 {
        levee_proto::api::default_copies(self.nodes_with(None).into())
    }

    /// Dead nodes count, since a volume gets their copies when they return or are replaced.
    pub fn nodes_with(&self, class: Option<DiskClass>) -> u8 {
        let Some(disks) = &self.0 else { return u8::MAX };
        let nodes = disks.iter().filter(|disk| class.is_none_or(|class| disk.class == class)).map(|disk| disk.node);
        nodes.collect::<BTreeSet<_>>().len().try_into().unwrap_or(u8::MAX)
    }
}

/// Why no volume of this type can be created.
pub async fn type_obstacle(meta: &MetaClient, name: &str) -> Result<Option<&'static str>> {
    let (types, disks) = (if_visible(meta.volume_types().await)?.unwrap_or_default(), Disks::of(meta).await?);
    let Some(found) = types.iter().find(|found| found.name == name) else { return Ok(Some("this cluster lacks it")) };
    let (class, copies) = (found.storage.class_or(None), found.storage.copies.unwrap_or(1));
    let has_room = |cold: ColdPolicy| disks.nodes_with(cold.class.or(class)) >= cold.code.width();
    let is_met = disks.nodes_with(class) >= copies && found.cold.is_none_or(has_room);
    Ok((!is_met).then_some("this cluster has too few nodes for it"))
}
