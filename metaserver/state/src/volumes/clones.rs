//! Clones: volumes that continue from a snapshot of another.
//!
//! A clone is a record that names its parent; creating one costs no more than that, however large the parent is.
//! The parent's snapshot counts its clones, and is kept for them even when it, or its whole volume, was deleted: such a
//! volume stays as a record without a name that users can see, until the last clone is gone or independent.

use crate::limits::{MAX_COPIES, MAX_FAMILY_PER_COMMAND, VOLUME_WEIGHT};
use crate::machine::{
    Answer, Change, EXACT_EVENTS, LABEL_WEIGHT, MOBILITY, Operation, Parent, RESTORE_SOURCES, RESTORES, State, TENANTS,
    Thing, Volume, invalid, snapshot_thing, validate_failover, validate_full_name, validate_labels,
    validate_same_project,
};
use crate::volumes::create::{validate_copies, validate_size};
use crate::volumes::restore::{RestoreReports, validate_source};
use levee_proto::api::{
    ChangeKind, CreateClones, CreateVolume, CreatedClones, EventKind, Family, Problem, ThingKind, default_min_copies,
};
use serde::{Deserialize, Serialize};

/// At most [`MAX_FAMILY_PER_COMMAND`] at a time; all of them, or none.
impl Change for CreateClones {
    type Answer = CreatedClones;
    const LEVEL: u32 = 1;

    fn level(&self) -> u32 {
        if self.options.failover.is_some() {
            return MOBILITY;
        }
        if !self.options.is_default() || levee_proto::api::project_of(&self.names.name).is_some() {
            return TENANTS;
        }
        if self.restore.is_some() { RESTORES } else { 1 }
    }

    fn validate(&self) -> Result<(), Problem> {
        self.validate_at(crate::LEVEL)
    }

    fn validate_at(&self, level: u32) -> Result<(), Problem> {
        let name = &self.names.name;
        validate_family(&self.names)?;
        validate_labels(&self.options.labels)?;
        validate_failover(self.options.failover.as_deref())?;
        // The number must not be part of the project's name.
        validate_same_project(name, &self.names.name_at(0))?;
        self.restore.as_ref().map_or(Ok(()), validate_source)?;
        self.size.map_or(Ok(()), |size| validate_size(name, size, level))?;
        validate_copies(name, self.copies.unwrap_or(MAX_COPIES), self.min_copies.unwrap_or(1))
    }

    /// The work counts, not the bytes.
    fn weight(&self) -> usize {
        let source = self.restore.as_ref().map_or(0, |source| source.repository.len());
        let labels = LABEL_WEIGHT * self.options.labels.len();
        VOLUME_WEIGHT.saturating_mul(self.names.len() as usize).saturating_add(source + labels)
    }

    fn apply(&self, state: &mut State) -> Result<CreatedClones, Problem> {
        create(self, &RestoreReports::default(), state)
    }

    fn things(&self, _: &Answer, state: &State) -> Vec<Thing> {
        let names = self.names.names().map(|name| (ThingKind::Volume, name, ChangeKind::Created));
        let from = self.restore.is_none().then(|| snapshot_thing(&self.from, state));
        names.chain(from).collect()
    }
}

/// [`CreateClones`] of a backup whose earlier restores are in trouble.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreBackup {
    pub request: CreateClones,
    #[serde(flatten)]
    pub reports: RestoreReports,
}

impl Change for RestoreBackup {
    type Answer = CreatedClones;
    const LEVEL: u32 = RESTORE_SOURCES;

    fn validate(&self) -> Result<(), Problem> {
        self.request.validate()
    }

    fn validate_at(&self, level: u32) -> Result<(), Problem> {
        self.request.validate_at(level)
    }

    fn weight(&self) -> usize {
        self.request.weight().saturating_add((self.reports.damaged.len() + self.reports.stuck.len()) * 6)
    }

    fn apply(&self, state: &mut State) -> Result<CreatedClones, Problem> {
        create(&self.request, &self.reports, state)
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        self.request.things(answer, state)
    }
}

fn create(request: &CreateClones, reports: &RestoreReports, state: &mut State) -> Result<CreatedClones, Problem> {
    let (mut pattern, parent) = state.pattern(request, reports)?;
    let family = &request.names;
    family.names().try_for_each(|name| state.check_name_is_free(&name))?;
    state.check_room_for_clones(request, &pattern)?;
    let parent = parent.unwrap_or_else(|| state.add_backup(request, &pattern));
    if let Some(source) = &request.restore {
        state.redirect_restores(source, &pattern, reports);
    }
    pattern.parent = Some(parent);
    for name in family.names() {
        let id = state.tables.last.next_volume();
        state.insert_volume(id, Volume { name, ..pattern.clone() });
    }
    state.update_snapshot(parent, |snapshot| snapshot.children += u64::from(family.len()));
    state.adjust_mirrors(parent);
    let text = match family.count {
        Some(count) if state.level() >= EXACT_EVENTS => {
            let last = family.name_at(count - 1);
            format!("was created as a clone of {}, the first of {count} up to '{last}'", request.from)
        }
        // Replaying an older log must give the same events.
        Some(count) => {
            format!(
                "was created as a clone of {}, with {count} others up to '{}'",
                request.from,
                family.name_at(count - 1)
            )
        }
        None => format!("was created as a clone of {}", request.from),
    };
    state.tell(EventKind::Volume, family.name_at(0), text);
    Ok(CreatedClones {
        from: request.from.clone(),
        count: family.len(),
        first: family.name_at(0),
        last: family.name_at(family.len() - 1),
        size: pattern.size,
        restore: state.restore_of(parent),
    })
}

fn cannot_be_cloned(request: &CreateClones) -> String {
    let Family { count, .. } = request.names;
    match count {
        Some(count) => format!("{count} clones of {} cannot be created", request.from),
        None => format!("clone '{}' of {} cannot be created", request.names.name, request.from),
    }
}

impl State {
    /// Refuses clones that are more than may be promised: for requests that take several commands.
    pub fn check_room_for(&self, request: &CreateClones) -> Result<(), Problem> {
        self.check_room_for_clones(request, &self.pattern(request, &RestoreReports::default())?.0)
    }

    fn check_room_for_clones(&self, request: &CreateClones, pattern: &Volume) -> Result<(), Problem> {
        self.check_growth(pattern.owner(), self.growth_of(pattern, None).times(request.names.len()))?;
        let all = pattern.promised().saturating_mul(u128::from(request.names.len()));
        self.check_cluster_has_room(|| cannot_be_cloned(request), request.names.len() as usize, all)
    }

    /// What all of the clones are but for their names and their parent, and what they continue from; none: it is a
    /// backup that the cluster does not have.
    fn pattern(&self, request: &CreateClones, reports: &RestoreReports) -> Result<(Volume, Option<Parent>), Problem> {
        let from = &request.from;
        if let Some(source) = &request.restore {
            let copies = self.default_copies();
            let creation = creation_of(self, request, source.size, (copies, default_min_copies(copies)))?;
            let pattern = self.new_volume(&creation, None)?;
            let parent = self.find_backup(source, &pattern, reports);
            return Ok((pattern, parent));
        }
        let id = self.user_volume_id(&from.volume)?;
        validate_same_project(&from.volume, &request.names.name)?;
        let (version, snapshot) = self.snapshot(id, from)?;
        self.check_usable(from, snapshot)?;
        let volume = &self.tables.volumes[&id];
        self.check_depth(volume)?;
        self.admit(id, Operation::Clone)?;
        let creation = creation_of(self, request, snapshot.size, (volume.copies, volume.min_copies))?;
        let pattern = self.new_volume(&CreateVolume { class: volume.class, ..creation }, Some(volume))?;
        Ok((pattern, Some(Parent { volume: id, version })))
    }
}

/// The request for the first clone, given the size of its source and the default copies and `min_copies`.
fn creation_of(state: &State, request: &CreateClones, size: u64, before: (u8, u8)) -> Result<CreateVolume, Problem> {
    let name = request.names.name_at(0);
    if request.size.is_some_and(|wanted| wanted < size) {
        return Err(invalid(format!("volume '{name}' is too small for {}, which has {size} bytes", request.from)));
    }
    let (size, copies) = (request.size.unwrap_or(size), request.copies.unwrap_or(before.0));
    let min_copies = request.min_copies.unwrap_or(state.min_copies_after(before, copies));
    validate_copies(&name, copies, min_copies)?;
    Ok(CreateVolume { name, size, copies: Some(copies), min_copies, class: None, options: request.options.clone() })
}

/// The longest names are the last ones.
pub(crate) fn validate_family(family: &Family) -> Result<(), Problem> {
    let count = family.len();
    if count == 0 || count > MAX_FAMILY_PER_COMMAND {
        return Err(invalid(format!("{count} volumes in one command: 1 to {MAX_FAMILY_PER_COMMAND} are allowed")));
    }
    if family.first.checked_add(count - 1).is_none() {
        return Err(invalid(format!(
            "volumes cannot be numbered from {} on: the numbers end at {}",
            family.first,
            u32::MAX
        )));
    }
    validate_full_name("volume", &family.name_at(count - 1))
}
