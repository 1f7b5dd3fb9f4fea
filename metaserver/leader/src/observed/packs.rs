//! A summary of all packs, which the leader renews with each sweep over the volumes.

/// The result of the last complete sweep. It is a few seconds old in a large cluster.
#[derive(Default)]
pub struct PackSurvey {
    pub packs: u64,
    /// Before compression.
    pub data_bytes: u64,
    pub disk_bytes: u64,
    /// Against the copies of their volumes.
    pub saved_bytes: u64,
    /// The volumes whose cold policy the cluster cannot satisfy.
    pub unsatisfied: Affected,
    /// The volumes whose last pass has failed.
    pub failed: Affected,
}

/// The number of volumes with some problem, and one example.
#[derive(Clone, Default)]
pub struct Affected {
    pub volumes: u64,
    /// The name of the volume, and the reason.
    pub first: Option<(String, String)>,
}

impl Affected {
    pub fn add(&mut self, name: &str, reason: &str) {
        self.volumes += 1;
        self.first.get_or_insert_with(|| (name.into(), reason.into()));
    }
}
