//! Which cold policy applies to a volume, and its packs in the API's terms.

use crate::machine::records::volumes::Volume;
use crate::machine::state::State;
use levee_proto::api::{ColdInfo, ColdOrders, ColdPolicy, DiskClass};

impl State {
    /// The volume's own, else that of its type. Mirrors and backups are never packed: they exist to be read quickly.
    pub fn cold_policy(&self, volume: &Volume) -> Option<ColdPolicy> {
        let history = volume.history();
        if volume.read_only || history.mirror.is_some() || history.restore.is_some() {
            return None;
        }
        volume.own_cold_policy().or_else(|| self.tables.qos.cold.get(volume.volume_type()?).copied())
    }

    pub(crate) fn cold_orders(&self, volume: &Volume) -> Option<Box<ColdOrders>> {
        let policy = self.cold_policy(volume);
        let pass = volume.history().pack.is_some();
        // Without a policy, the gateway still has to end a pending pass.
        (policy.is_some() || volume.cold.is_some() || pass).then(|| {
            let reserved = volume.cold.as_ref().and_then(|cold| cold.reserved.as_ref()).map(|one| one.index);
            let frees_all = pass && volume.cold.as_ref().is_some_and(|cold| cold.frees_all);
            Box::new(ColdOrders { policy, class: self.cold_class(volume).or(volume.class), pass, frees_all, reserved })
        })
    }

    /// The class of the volume's packs; `None`: they follow the volume.
    pub(crate) fn cold_class(&self, volume: &Volume) -> Option<DiskClass> {
        self.cold_policy(volume).map_or_else(|| volume.cold.as_ref()?.class, |policy| policy.class)
    }

    pub fn cold_info(&self, volume: &Volume) -> Option<Box<ColdInfo>> {
        let policy = self.cold_policy(volume);
        let from_type = policy.is_some() && volume.own_cold_policy().is_none();
        let packs = volume.cold.as_ref().map(|_| volume.chunks.summary().packs.clone()).unwrap_or_default();
        let problem = volume.cold.as_ref().and_then(|cold| cold.problem.clone());
        let info = ColdInfo { policy, from_type, packing: volume.history().pack.is_some(), problem, ..packs };
        (policy.is_some() || info.packs > 0).then(|| Box::new(info))
    }
}

impl Volume {
    pub(crate) fn own_cold_policy(&self) -> Option<ColdPolicy> {
        self.cold.as_ref()?.policy
    }
}
