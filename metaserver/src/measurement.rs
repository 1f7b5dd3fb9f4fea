//! What volumes and projects took when this member last measured them.

use levee_meta_state::Reading;
use levee_proto::VolumeId;
use levee_proto::api::VolumeSpace;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{Mutex, watch};

#[derive(Default)]
pub struct Measurement {
    /// A volume with a chunk that could not be measured keeps its earlier figures, if it has any.
    pub volumes: BTreeMap<VolumeId, VolumeSpace>,
    /// Those with data that have metrics, since there may be a million volumes.
    pub largest: Vec<VolumeId>,
    /// Bytes on disks.
    pub deleted_parents: Option<u64>,
    pub projects: Vec<(String, Reading)>,
    pub reused_until: Option<Instant>,
}

#[derive(Default)]
pub struct Meter {
    pub last: watch::Sender<Arc<Measurement>>,
    /// Held by the one task that measures.
    pub measuring: Arc<Mutex<()>>,
}
