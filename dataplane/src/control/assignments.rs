//! Which core serves which volume.
//!
//! A volume gets the least loaded core, and keeps it until it is closed: the standby socket of a migration, and a
//! stopped gateway that has to be replaced, exist only on that core.

use levee_proto::VolumeId;
use levee_proto::api::Load;
use std::collections::BTreeMap;

/// Load added for every volume, in requests per second. It spreads volumes that have no measured load yet.
const BASE_LOAD: u64 = 5000;
/// Transferring this many bytes counts as one more request.
const BYTES_PER_REQUEST: u64 = 32 << 10;

struct Assignment {
    core: usize,
    load: u64,
}

pub struct Assignments {
    cores: usize,
    volumes: BTreeMap<VolumeId, Assignment>,
}

impl Assignments {
    pub fn new(cores: usize) -> Assignments {
        Assignments { cores, volumes: BTreeMap::new() }
    }

    pub fn core_of(&self, volume: VolumeId) -> Option<usize> {
        self.volumes.get(&volume).map(|assignment| assignment.core)
    }

    /// The core to which all daemons send `ReadRestoring` for this volume.
    pub fn default_core(&self, volume: VolumeId) -> usize {
        usize::from(volume.core(self.cores as u16))
    }

    /// The core that a volume should use: its current one, or else the least loaded. Ties go to the default core.
    pub fn choose(&self, volume: VolumeId) -> usize {
        self.core_of(volume).unwrap_or_else(|| {
            let (mut loads, default) = (vec![0; self.cores], self.default_core(volume));
            self.volumes.values().for_each(|assignment| loads[assignment.core] += BASE_LOAD + assignment.load);
            (0..self.cores).min_by_key(|core| (loads[*core], *core != default)).unwrap_or(default)
        })
    }

    pub fn assign(&mut self, volume: VolumeId, core: usize) {
        self.volumes.insert(volume, Assignment { core, load: 0 });
    }

    pub fn release(&mut self, volume: VolumeId) {
        self.volumes.remove(&volume);
    }

    /// Records a measurement, unless the volume has been closed since.
    pub fn set_load(&mut self, volume: VolumeId, load: &Load) {
        if let Some(assignment) = self.volumes.get_mut(&volume) {
            assignment.load = load.requests() + load.bytes() / BYTES_PER_REQUEST;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(assignments: &mut Assignments, id: u64) -> usize {
        let core = assignments.choose(VolumeId(id));
        assignments.assign(VolumeId(id), core);
        core
    }

    #[test]
    fn volumes_with_congruent_ids_are_spread_evenly() {
        let mut assignments = Assignments::new(3);
        assert_eq!([1, 4, 7, 10, 13, 16].map(|id| open(&mut assignments, id)), [1, 0, 2, 1, 0, 2]);
    }

    #[test]
    fn a_busy_volume_outweighs_several_idle_ones() {
        let requests = Load { reads: 12_000, ..Load::default() };
        let bytes = Load { write_bytes: 400 << 20, ..Load::default() };
        for load in [requests, bytes] {
            let mut assignments = Assignments::new(2);
            open(&mut assignments, 2);
            assignments.set_load(VolumeId(2), &load);
            assert_eq!([3, 4, 5, 6, 7].map(|id| open(&mut assignments, id)), [1, 1, 1, 1, 0]);
        }
    }

    #[test]
    fn a_volume_keeps_its_core_until_it_is_released() {
        let mut assignments = Assignments::new(2);
        assert_eq!([2, 4, 6].map(|id| open(&mut assignments, id)), [0, 1, 0]);
        assignments.release(VolumeId(4));
        assignments.set_load(VolumeId(4), &Load::default());
        assert_eq!((assignments.core_of(VolumeId(4)), open(&mut assignments, 6)), (None, 0));
        assignments.release(VolumeId(6));
        assert_eq!(open(&mut assignments, 6), 1);
    }
}
