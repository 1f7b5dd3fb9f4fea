//! Changes of volume types, and of the I/O limits of volumes and projects. Gateways follow them as they follow sizes.

use crate::limits::{
    BANDWIDTH_RANGE, IOPS_RANGE, MAX_BURST_PERCENT, MAX_BURST_SECONDS, MAX_IO_WEIGHT, MAX_VOLUME_TYPES,
};
use crate::machine::{
    Change, EXACT_EVENTS, OnVolume, PACKS, QosChoice, STORAGE_CHANGES, State, TENANTS, Volume, conflict, exists,
    invalid, no_space, validate_name,
};
use crate::volumes::cold::{check_cold_against_type, validate_cold};
use crate::volumes::storage::validate_storage;
use levee_proto::VolumeId;
use levee_proto::api::*;
use serde::{Deserialize, Serialize};

/// Creates a type.
impl Change for VolumeType {
    type Answer = ();
    const LEVEL: u32 = TENANTS;

    fn level(&self) -> u32 {
        if self.cold.is_some() {
            return PACKS;
        }
        if self.storage.is_empty() { TENANTS } else { STORAGE_CHANGES }
    }

    fn validate(&self) -> Result<(), Problem> {
        validate_name("volume type", &self.name)?;
        validate_storage(self.storage)?;
        self.cold.iter().try_for_each(validate_cold)?;
        validate_policy(&self.policy)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let (copies, class) =
            (self.storage.copies.unwrap_or_else(|| state.default_copies()), self.storage.class_or(None));
        self.cold.iter().try_for_each(|policy| state.check_cold(policy, copies, class))?;
        let (name, types) = (&self.name, &mut state.tables.qos.types);
        if types.contains_key(name) {
            return Err(exists(format!(
                "there is a volume type named '{name}' already: `levee type update` changes it"
            )));
        }
        if types.len() >= MAX_VOLUME_TYPES {
            return Err(no_space(format!(
                "type '{name}' cannot be created: delete one of the {MAX_VOLUME_TYPES} types"
            )));
        }
        types.insert(name.clone(), self.policy);
        state.store_type_storage(name, self.storage);
        state.tables.qos.cold.extend(self.cold.map(|policy| (name.clone(), policy)));
        state.tell(EventKind::Cluster, "cluster", format!("volume type '{name}' was created"));
        Ok(())
    }
}

/// Replaces the I/O settings of a type, for all of its volumes. No quota prevents that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateVolumeType(pub VolumeType);

impl Change for UpdateVolumeType {
    type Answer = ();
    const LEVEL: u32 = TENANTS;

    fn validate(&self) -> Result<(), Problem> {
        self.0.validate()
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let VolumeType { name, policy, .. } = &self.0;
        if state.volume_type(name)?.policy != *policy {
            state.tables.qos.types.insert(name.clone(), *policy);
            let typed = state.tables.volumes.iter().filter(|(_, volume)| volume.volume_type() == Some(name));
            let typed: Vec<VolumeId> = typed.map(|(id, _)| *id).collect();
            typed.into_iter().for_each(|id| state.recount(id));
            state.qos_changed(|_, volume| volume.volume_type() == Some(name));
            state.tell(EventKind::Cluster, "cluster", format!("volume type '{name}' was changed"));
        }
        Ok(())
    }
}

/// Deletes a type that nothing uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteVolumeType {
    pub name: String,
}

impl Change for DeleteVolumeType {
    type Answer = ();
    const LEVEL: u32 = TENANTS;

    fn validate(&self) -> Result<(), Problem> {
        validate_name("volume type", &self.name)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let name = &state.volume_type(&self.name)?.name;
        let in_use = |by: String| Err(conflict(format!("volume type '{name}' cannot be deleted: {by}")));
        let mut projects = state.tables.qos.projects.iter();
        if let Some((project, _)) = projects.find(|(_, qos)| qos.default_type.as_ref() == Some(name)) {
            return in_use(format!("it is the default of project '{project}'; `levee qos set-project` changes that"));
        }
        // Volumes that are kept only for their clones do not need it.
        let mut deleted = Vec::new();
        for (id, volume) in state.tables.volumes.iter().filter(|(_, volume)| volume.volume_type() == Some(name)) {
            match (volume.history().deleted, volume.is_hidden()) {
                (true, _) => deleted.push(*id),
                (_, true) => return in_use("a volume in the trash has it; purge that first".into()),
                _ => return in_use(format!("volume '{}' has it; `levee volume retype` changes that", volume.name)),
            }
        }
        deleted.into_iter().for_each(|id| _ = state.update_volume(id, |volume| volume.qos = None));
        state.tables.qos.types.remove(name);
        state.tables.qos.storage.remove(name);
        state.tables.qos.cold.remove(name);
        state.tell(EventKind::Cluster, "cluster", format!("volume type '{name}' was deleted"));
        Ok(())
    }
}

impl Change for OnVolume<RetypeVolume> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = TENANTS;

    fn level(&self) -> u32 {
        if self.request.storage.is_empty() { TENANTS } else { STORAGE_CHANGES }
    }

    fn validate(&self) -> Result<(), Problem> {
        validate_storage(self.request.storage)?;
        validate_name("volume type", &self.request.volume_type)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let new = state.volume_type(&self.request.volume_type)?;
        let id = state.user_volume_id(&self.name)?;
        let volume = &state.tables.volumes[&id];
        check_cold_against_type(&self.name, volume.own_cold_policy(), &new)?;
        let (name, storage, cold) = (new.name, new.storage.or(self.request.storage), new.cold);
        state.check_own_storage(volume, storage, None)?;
        let before = state.cold_policy(volume);
        let after = volume.own_cold_policy().or(cold);
        if after == before {
            state.check_cold_class(volume, storage)?;
        } else if let Some(policy) = after {
            state.check_cold(&policy, storage.copies.unwrap_or(volume.copies), storage.class_or(volume.class))?;
        }
        state.choose_qos(&self.name, &format!("has type {name} now"), |choice| choice.volume_type = Some(name))?;
        state.set_storage(id, storage, None);
        if state.cold_policy(&state.tables.volumes[&id]) != before {
            state.cold_policy_changed(id);
        }
        state.volume_info(id)
    }
}

/// Replaces a volume's own settings.
impl Change for OnVolume<IoPolicy> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = TENANTS;

    fn validate(&self) -> Result<(), Problem> {
        validate_policy(&self.request)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let event = match state.level() >= EXACT_EVENTS {
            true => format!("has new I/O limits of its own: {}", self.request.describe()),
            false => "has other I/O limits now".into(),
        };
        state.choose_qos(&self.name, &event, |choice| choice.own = self.request)
    }
}

/// Replaces a project's settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetProjectQos {
    pub name: String,
    pub qos: ProjectQos,
}

impl Change for SetProjectQos {
    type Answer = ();
    const LEVEL: u32 = TENANTS;

    fn validate(&self) -> Result<(), Problem> {
        let ProjectQos { limits, burst, default_type } = &self.qos;
        validate_name("project", &self.name)?;
        default_type.iter().try_for_each(|name| validate_name("volume type", name))?;
        validate_policy(&IoPolicy { limits: *limits, burst: *burst, ..IoPolicy::default() })
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let SetProjectQos { name, qos } = self;
        if state.project_qos(name)? == *qos {
            return Ok(());
        }
        qos.default_type.as_deref().map(|name| state.volume_type(name)).transpose()?;
        if *qos == ProjectQos::default() {
            state.tables.qos.projects.remove(name);
        } else {
            state.tables.qos.projects.insert(name.clone(), qos.clone());
        }
        state.qos_changed(|_, volume| volume.owner() == name);
        state.tell(EventKind::Cluster, "cluster", format!("project '{name}' has other I/O settings now"));
        Ok(())
    }
}

impl State {
    pub fn project_qos(&self, name: &str) -> Result<ProjectQos, Problem> {
        self.check_project(name)?;
        Ok(self.tables.qos.projects.get(name).cloned().unwrap_or_default())
    }

    /// The settings of a new volume. A clone inherits from its parent, so it is no way around limits.
    pub(crate) fn qos_of_new(
        &self,
        name: &str,
        options: &VolumeOptions,
        parent: Option<&Volume>,
    ) -> Result<Option<Box<QosChoice>>, Problem> {
        let inherited = parent.and_then(|parent| parent.qos.as_deref().cloned()).unwrap_or_default();
        let asked = options.volume_type.as_deref().map(|name| self.volume_type(name)).transpose()?;
        let default = || self.tables.qos.projects.get(owner_of(name))?.default_type.clone();
        let volume_type = asked.map(|asked| asked.name).or(inherited.volume_type).or_else(default);
        Ok(QosChoice { volume_type, own: inherited.own }.stored())
    }

    fn choose_qos(
        &mut self,
        name: &str,
        event: &str,
        change: impl FnOnce(&mut QosChoice),
    ) -> Result<VolumeInfo, Problem> {
        let id = self.user_volume_id(name)?;
        let volume = &self.tables.volumes[&id];
        let mut choice = volume.qos.as_deref().cloned().unwrap_or_default();
        change(&mut choice);
        let choice = choice.stored();
        if choice != volume.qos {
            self.check_quota(&Volume { qos: choice.clone(), ..volume.clone() }, Some(id))?;
            self.update_volume(id, |volume| volume.qos = choice);
            self.qos_changed(|source, _| source == id);
            self.tell(EventKind::Volume, name, event);
        }
        self.volume_info(id)
    }

    /// Tells the gateways of the affected volumes and of their attached snapshots.
    fn qos_changed(&mut self, is_affected: impl Fn(VolumeId, &Volume) -> bool) {
        let mut attached: Vec<VolumeId> = self.index.attached.values().flatten().copied().collect();
        attached.retain(|id| {
            let source = self.qos_source(*id);
            is_affected(source, &self.tables.volumes[&source])
        });
        attached.into_iter().for_each(|id| self.versions_moved(id));
    }
}

fn validate_policy(policy: &IoPolicy) -> Result<(), Problem> {
    let check = |name: &str, value: Option<u64>, (least, most): (u64, u64)| match value {
        Some(value) if !(least..=most).contains(&value) => {
            Err(invalid(format!("{name} must be between {least} and {most}, not {value}")))
        }
        _ => Ok(()),
    };
    for (name, rate) in MEASURE_NAMES.into_iter().zip(policy.limits.each()) {
        check(name, rate, if name.ends_with("iops") { IOPS_RANGE } else { BANDWIDTH_RANGE })?;
    }
    check("iops_per_gib", policy.iops_per_gib, (1, IOPS_RANGE.1))?;
    check("bandwidth_per_gib", policy.bandwidth_per_gib, (1, BANDWIDTH_RANGE.1))?;
    check("the percentage of a burst", policy.burst.map(|burst| burst.percent.into()), (101, MAX_BURST_PERCENT))?;
    check("the seconds of a burst", policy.burst.map(|burst| burst.seconds.into()), (1, MAX_BURST_SECONDS))?;
    check("the weight", policy.weight.map(u64::from), (1, MAX_IO_WEIGHT))
}
