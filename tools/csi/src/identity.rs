//! The driver's name, and what its services can do.

use crate::v1::*;
use tonic::{Request, Response, Result};

/// It answers without the cluster, because restarting the driver would not end an outage.
pub struct Identity;

#[tonic::async_trait]
impl identity_server::Identity for Identity {
    async fn get_plugin_info(&self, _: Request<GetPluginInfoRequest>) -> Result<Response<GetPluginInfoResponse>> {
        let vendor_version = env!("CARGO_PKG_VERSION").into();
        Ok(Response::new(GetPluginInfoResponse { name: "block.csi.levee".into(), vendor_version }))
    }

    async fn get_plugin_capabilities(
        &self,
        _: Request<GetPluginCapabilitiesRequest>,
    ) -> Result<Response<GetPluginCapabilitiesResponse>> {
        use plugin_capability::{Service, Type, VolumeExpansion, service::Type::*, volume_expansion::Type::Online};
        let all = [
            Type::Service(Service { r#type: ControllerService.into() }),
            Type::Service(Service { r#type: GroupControllerService.into() }),
            Type::Service(Service { r#type: VolumeAccessibilityConstraints.into() }),
            Type::VolumeExpansion(VolumeExpansion { r#type: Online.into() }),
        ];
        let capabilities = all.map(|one| PluginCapability { r#type: Some(one) }).into();
        Ok(Response::new(GetPluginCapabilitiesResponse { capabilities }))
    }

    async fn probe(&self, _: Request<ProbeRequest>) -> Result<Response<ProbeResponse>> {
        Ok(Response::new(ProbeResponse { ready: Some(true) }))
    }
}

pub fn controller() -> ControllerGetCapabilitiesResponse {
    use controller_service_capability::{Rpc, rpc::Type::*};
    let all = [
        CreateDeleteVolume,
        PublishUnpublishVolume,
        ListVolumes,
        ListVolumesPublishedNodes,
        GetCapacity,
        CreateDeleteSnapshot,
        ListSnapshots,
        CloneVolume,
        ExpandVolume,
        SingleNodeMultiWriter,
        ModifyVolume,
        GetSnapshot,
    ];
    let capabilities = all.map(|one| ControllerServiceCapability { rpc: Some(Rpc { r#type: one.into() }) }).into();
    ControllerGetCapabilitiesResponse { capabilities }
}

pub fn group_controller() -> GroupControllerGetCapabilitiesResponse {
    use group_controller_service_capability::{Rpc, rpc::Type::*};
    let rpc = Some(Rpc { r#type: CreateDeleteGetVolumeGroupSnapshot.into() });
    GroupControllerGetCapabilitiesResponse { capabilities: vec![GroupControllerServiceCapability { rpc }] }
}

pub fn node() -> NodeGetCapabilitiesResponse {
    use node_service_capability::{Rpc, rpc::Type::*};
    let all = [StageUnstageVolume, GetVolumeStats, ExpandVolume, SingleNodeMultiWriter];
    let capabilities = all.map(|one| NodeServiceCapability { rpc: Some(Rpc { r#type: one.into() }) }).into();
    NodeGetCapabilitiesResponse { capabilities }
}
