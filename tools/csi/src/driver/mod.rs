//! `levee csi`: the services of the Container Storage Interface, and which function answers each call.
//!
//! The controller has no state: ids are names, and all else is in labels.

mod attachments;
mod call;
mod capacity;
mod create;
mod groups;
mod initiators;
mod modify;
mod node;
mod snapshots;
mod volumes;
mod watch;

use crate::host::Host;
use crate::identity::{self, Identity};
use crate::v1::*;
use anyhow::{Context, Result, ensure};
use call::Driver;
use futures_lite::stream;
use levee_export::nbd::Listener;
use levee_host::nodes::local_node;
use levee_host::service::{ClusterConfig, notify_ready};
use levee_host::signals::Signals;
use levee_mount::Levee;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tonic::{Request, Response};

pub struct Options {
    pub endpoint: PathBuf,
    pub has_controller: bool,
    pub has_node: bool,
    pub node: Option<String>,
    pub map_cgroup: Vec<PathBuf>,
    pub socket_owner: u32,
    pub iscsi_portal: SocketAddr,
}

/// `ready` gets the address.
pub async fn serve(
    args: &Options,
    config: Box<dyn ClusterConfig>,
    ready: impl FnOnce(&str) -> Result<()>,
) -> Result<()> {
    let Options { has_controller, has_node, .. } = *args;
    let driver = Arc::new(start(args, config).await?);
    let mut signals = Signals::install()?;
    let address = args.endpoint.display().to_string();
    let listener = Listener::unix(&args.endpoint).await.with_context(|| format!("cannot listen on {address}"))?;
    let Listener::Unix(socket, _) = &listener else { unreachable!("it was created as a unix socket") };
    let connections = stream::poll_fn(|context| socket.poll_accept(context).map_ok(|(stream, _)| stream).map(Some));
    let services = || Services(driver.clone());
    let server = tonic::transport::Server::builder()
        .add_service(identity_server::IdentityServer::new(Identity))
        .add_optional_service(has_controller.then(|| controller_server::ControllerServer::new(services())))
        .add_optional_service(has_controller.then(|| group_controller_server::GroupControllerServer::new(services())))
        .add_optional_service(has_node.then(|| node_server::NodeServer::new(services())));
    ready(&address)?;
    if has_node {
        watch::recover_devices(driver.clone())?;
    }
    notify_ready()?;
    let serving = async {
        tokio::select! {
            served = server.serve_with_incoming(connections) => served?,
            () = signals.next() => {}
        }
        driver.finish().await
    };
    tokio::select! {
        served = serving => served,
        never = watch::watch(&driver), if has_node => match never {},
    }
}

/// A wrong token or node is told now, and not to the first caller.
async fn start(args: &Options, config: Box<dyn ClusterConfig>) -> Result<Driver> {
    let meta = config.connect()?;
    let nodes = meta.nodes().await?;
    // Devices get the project in their names, so that they cannot be taken for those of another one.
    let levee = Levee { project: meta.own_project().await?, ..config.program(args.node.as_deref())? };
    let mut host = Host {
        endpoint: args.endpoint.clone(),
        levee,
        cgroups: args.map_cgroup.clone(),
        socket_owner: args.socket_owner,
        iscsi_portal: args.iscsi_portal,
    };
    if args.has_node {
        ensure!(nix::unistd::geteuid().is_root(), "only root can mount volumes: use sudo, or --mode controller");
        let name = local_node(&meta, args.node.as_deref()).await?;
        ensure!(nodes.iter().any(|node| node.name == name), "there is no node '{name}': see `levee node list`");
        host.levee.node = Some(name);
        host.create_cgroups()?;
    }
    Ok(Driver::new(config, host))
}

struct Services(Arc<Driver>);

macro_rules! service {
    ($service:path: $($call:ident($request:ty) -> $response:ty = $answer:expr;)*) => {
        #[tonic::async_trait]
        impl $service for Services {
            $(async fn $call(&self, request: Request<$request>) -> tonic::Result<Response<$response>> {
                self.0.clone().run(stringify!($call), request.into_inner(), $answer).await.map(Response::new)
            })*
        }
    };
}

service! { controller_server::Controller:
    controller_get_capabilities(ControllerGetCapabilitiesRequest) -> ControllerGetCapabilitiesResponse
        = async |_, _| Ok(identity::controller());
    create_volume(CreateVolumeRequest) -> CreateVolumeResponse = create::create;
    delete_volume(DeleteVolumeRequest) -> DeleteVolumeResponse = volumes::delete;
    controller_expand_volume(ControllerExpandVolumeRequest) -> ControllerExpandVolumeResponse = volumes::expand;
    validate_volume_capabilities(ValidateVolumeCapabilitiesRequest) -> ValidateVolumeCapabilitiesResponse
        = volumes::validate;
    list_volumes(ListVolumesRequest) -> ListVolumesResponse = volumes::list;
    get_capacity(GetCapacityRequest) -> GetCapacityResponse = capacity::get;
    controller_publish_volume(ControllerPublishVolumeRequest) -> ControllerPublishVolumeResponse = attachments::publish;
    controller_unpublish_volume(ControllerUnpublishVolumeRequest) -> ControllerUnpublishVolumeResponse
        = attachments::unpublish;
    create_snapshot(CreateSnapshotRequest) -> CreateSnapshotResponse = snapshots::create;
    delete_snapshot(DeleteSnapshotRequest) -> DeleteSnapshotResponse = snapshots::delete;
    list_snapshots(ListSnapshotsRequest) -> ListSnapshotsResponse = snapshots::list;
    get_snapshot(GetSnapshotRequest) -> GetSnapshotResponse = snapshots::get;
    controller_modify_volume(ControllerModifyVolumeRequest) -> ControllerModifyVolumeResponse = modify::modify;
}

service! { group_controller_server::GroupController:
    group_controller_get_capabilities(GroupControllerGetCapabilitiesRequest) -> GroupControllerGetCapabilitiesResponse
        = async |_, _| Ok(identity::group_controller());
    create_volume_group_snapshot(CreateVolumeGroupSnapshotRequest) -> CreateVolumeGroupSnapshotResponse
        = groups::create;
    get_volume_group_snapshot(GetVolumeGroupSnapshotRequest) -> GetVolumeGroupSnapshotResponse = groups::get;
    delete_volume_group_snapshot(DeleteVolumeGroupSnapshotRequest) -> DeleteVolumeGroupSnapshotResponse
        = groups::delete;
}

service! { node_server::Node:
    node_get_capabilities(NodeGetCapabilitiesRequest) -> NodeGetCapabilitiesResponse
        = async |_, _| Ok(identity::node());
    node_get_info(NodeGetInfoRequest) -> NodeGetInfoResponse = node::info;
    node_stage_volume(NodeStageVolumeRequest) -> NodeStageVolumeResponse = node::stage;
    node_unstage_volume(NodeUnstageVolumeRequest) -> NodeUnstageVolumeResponse = node::unstage;
    node_publish_volume(NodePublishVolumeRequest) -> NodePublishVolumeResponse = node::publish;
    node_unpublish_volume(NodeUnpublishVolumeRequest) -> NodeUnpublishVolumeResponse = node::unpublish;
    node_get_volume_stats(NodeGetVolumeStatsRequest) -> NodeGetVolumeStatsResponse = node::stats;
    node_expand_volume(NodeExpandVolumeRequest) -> NodeExpandVolumeResponse = node::expand;
}
