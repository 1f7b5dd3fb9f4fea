//! What other daemons reach of a core: its replicas, and volumes that are being restored.

use crate::disks::DaemonDisk;
use crate::ports::GlommioRuntime;
use crate::volume::Volumes;
use levee_buffer::Bytes;
use levee_core::replica::ReplicaService;
use levee_proto::NodeId;
use levee_proto::wire::Request;
use levee_rdma::{Responder, Service};

pub type Replicas = ReplicaService<DaemonDisk, GlommioRuntime>;

/// Answers requests with this core's replicas and gateways.
pub struct CoreLink {
    pub replicas: Replicas,
    pub volumes: Volumes,
}

impl Service for CoreLink {
    fn handle(&self, _from: NodeId, request: Request, data: Bytes, reply: Responder) {
        if let Request::ReadRestoring { volume, index, block, count } = request
            && let Some(volume) = self.volumes.borrow().get(&volume).cloned()
        {
            let read = async move {
                let (answer, data) = volume.read_for_clone(index, block..block + count).await;
                reply.send(answer, data);
            };
            levee_reactor::spawn_local(read).detach();
            return;
        }
        self.replicas.handle(request, data, move |answer, data| reply.send(answer, data));
    }
}
