//! How much can still be provisioned. Volumes are thin, so a new one may be larger than the free space.

use super::call::Driver;
use crate::capability::Capability;
use crate::parameters::Parameters;
use crate::topology;
use crate::v1::volume_capability::access_mode::Mode;
use crate::v1::{GetCapacityRequest, GetCapacityResponse};
use anyhow::Result;
use levee_api_client::MetaClient;
use levee_proto::api::{
    CapacityLevel, DEFAULT_PROJECT, DiskClass, DiskInfo, DiskState, ProblemKind, Resource, default_copies,
};
use levee_proto::units::{BLOCK_SIZE, CHUNK_SIZE, MAX_VOLUME_SIZE};
use std::collections::BTreeSet;
use tonic::Code;

/// Bytes in all copies; `None` stands for no known limit.
#[derive(Default)]
struct Room {
    free: Option<u64>,
    provisionable: Option<u64>,
}

const NO_ROOM: Room = Room { free: Some(0), provisionable: Some(0) };

pub async fn get(driver: &Driver, request: GetCapacityRequest) -> Result<GetCapacityResponse> {
    let Parameters { copies, class, .. } = Parameters::parse(&request.parameters)?;
    let meta = driver.connect()?;
    let (nodes, place) = (meta.nodes().await?, request.accessible_topology.unwrap_or_default());
    // A project's token does not see which nodes have disks.
    let storing = nodes.iter().filter(|node| !node.removed && !node.disks.is_empty()).count();
    let copies = copies.unwrap_or(default_copies(if storing == 0 { nodes.len() } else { storing }));
    // Kubernetes sends a capability without an access mode.
    let mut wanted =
        request.volume_capabilities.iter().filter(|it| it.access_mode.unwrap_or_default().mode() != Mode::Unknown);
    let is_possible = wanted
        .all(|one| Capability::parse(Some(one), &request.parameters, Code::InvalidArgument).is_ok())
        && nodes.iter().any(|node| topology::contains(&place, node))
        && nodes.len() >= copies.into();
    let rooms = match is_possible {
        true => vec![in_project(&meta).await?, in_cluster(&meta.in_project(None), class, copies).await?],
        false => vec![NO_ROOM],
    };
    let provisionable = rooms.iter().filter_map(|room| room.provisionable).min();
    let free = rooms.iter().filter_map(|room| room.free).chain(provisionable).min();
    let block = BLOCK_SIZE as u64;
    let size = |bytes: Option<u64>| bytes.map_or(MAX_VOLUME_SIZE, |bytes| bytes / u64::from(copies) / block * block);
    Ok(GetCapacityResponse {
        available_capacity: size(free).try_into().unwrap_or(i64::MAX),
        maximum_volume_size: Some(size(provisionable).min(MAX_VOLUME_SIZE).cast_signed()),
    })
}

async fn in_project(meta: &MetaClient) -> Result<Room> {
    let project = meta.project_named(meta.project().unwrap_or(DEFAULT_PROJECT)).await?;
    let left = |what| Some(project.quotas.get(&what)?.saturating_sub(*project.used.get(&what).unwrap_or(&0)));
    let room = Room { free: left(Resource::StoredBytes), provisionable: left(Resource::ProvisionedBytes) };
    Ok(if left(Resource::Volumes) == Some(0) || room.free == Some(0) { NO_ROOM } else { room })
}

async fn in_cluster(meta: &MetaClient, class: Option<DiskClass>, copies: u8) -> Result<Room> {
    let cluster = match meta.capacity().await {
        // A project's token sees only its quotas.
        Err(error) if error.is(ProblemKind::Forbidden) => return Ok(Room::default()),
        answer => answer?,
    };
    let mut disks = meta.disks().await?;
    disks.retain(|disk| disk.state != DiskState::Draining && class.is_none_or(|class| class == disk.class));
    // Volumes can be created while a node is dead.
    let nodes: BTreeSet<_> = disks.iter().map(|disk| disk.node).collect();
    disks.retain(|disk| disk.state == DiskState::InService);
    if cluster.level == CapacityLevel::Full || nodes.len() < copies.into() {
        return Ok(NO_ROOM);
    }
    // A chunk reserves its whole size, however little of it is written. Fragments and successors are much smaller, and
    // a disk's count does not tell them apart.
    let has_packs = meta.volumes().await?.iter().any(|volume| volume.cold.as_ref().is_some_and(|cold| cold.packs > 0));
    let reserved = if has_packs { 0 } else { CHUNK_SIZE };
    let taken = |disk: &DiskInfo| disk.replicas.saturating_mul(reserved).max(disk.used.unwrap_or(0));
    Ok(Room {
        free: Some(disks.iter().map(|disk| disk.capacity.saturating_sub(taken(disk))).sum()),
        provisionable: cluster.provisionable.map(|limit| limit.saturating_sub(cluster.provisioned)),
    })
}
