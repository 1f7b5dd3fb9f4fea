//! Requests about iSCSI initiators, and those of targets.

use super::{MetaClient, Result};
use levee_proto::api::*;
use reqwest::Method;

impl MetaClient {
    pub async fn allow_initiator(&self, name: &str, initiator: &str, request: &AllowInitiator) -> Result<IscsiLogin> {
        self.call(Method::PUT, &format!("/v1/volumes/{name}/initiators/{initiator}"), Some(request)).await
    }

    /// The same for an operator, whose command also confirms the initiator after a recovery.
    pub async fn confirm_initiator(&self, name: &str, initiator: &str, request: &AllowInitiator) -> Result<IscsiLogin> {
        self.call(Method::PUT, &format!("/v1/volumes/{name}/initiators/{initiator}?confirm=true"), Some(request)).await
    }

    /// `None`: all of them.
    pub async fn disallow_initiator(&self, name: &str, initiator: Option<&str>) -> Result<VolumeInfo> {
        let one = initiator.map(|initiator| format!("/{initiator}")).unwrap_or_default();
        self.call(Method::DELETE, &format!("/v1/volumes/{name}/initiators{one}"), None::<&()>).await
    }

    pub async fn set_sharing(&self, name: &str, shared: bool) -> Result<VolumeInfo> {
        self.call(Method::PUT, &format!("/v1/volumes/{name}/sharing"), Some(&SetSharing { shared })).await
    }

    pub async fn target_directory(&self, node: &str, tag: &str, load: TargetLoad) -> Result<TargetDirectory> {
        let load = match load {
            TargetLoad::Low => "",
            TargetLoad::High => "&load=high",
            TargetLoad::Full => "&load=full",
        };
        self.call(Method::GET, &format!("/v1/targets/{node}?tag={tag}{load}"), None::<&()>).await
    }

    pub async fn set_portal(&self, node: &str, addresses: &[String]) -> Result<SetPortal> {
        let (address, other_addresses) = (addresses.first().cloned(), addresses.iter().skip(1).cloned().collect());
        self.call(Method::PUT, &format!("/v1/targets/{node}"), Some(&SetPortal { address, other_addresses })).await
    }

    /// Returns the node that was proposed first.
    pub async fn choose_target(&self, name: &str, node: &str) -> Result<String> {
        let (path, request) = (format!("/v1/volumes/{name}/target/choose"), TargetChoice { node: node.into() });
        self.call(Method::POST, &path, Some(&request)).await.map(|chosen: TargetChoice| chosen.node)
    }

    pub async fn claim_for_target(&self, name: &str, request: &ClaimForTarget) -> Result<VolumeInfo> {
        self.call_conditional(Method::POST, &format!("/v1/volumes/{name}/target/claim"), request).await
    }

    pub async fn release_from_target(&self, name: &str, tenure: u64) -> Result<VolumeInfo> {
        let path = format!("/v1/volumes/{name}/target/release");
        self.call_conditional(Method::POST, &path, &ReleaseFromTarget { tenure }).await
    }

    pub async fn set_reservations(&self, name: &str, request: &SetReservations) -> Result<Reservations> {
        self.call(Method::PUT, &format!("/v1/volumes/{name}/target/reservations"), Some(request)).await
    }
}
