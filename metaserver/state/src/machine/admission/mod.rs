//! Decides whether a volume allows an operation: derives its conditions, and looks them up in the [`table`].
//!
//! Commands and dry runs both ask here. Rules that depend on a request's arguments stay with its command.

mod table;

pub use table::{Operation, VolumeCondition};

use crate::machine::level::ADMISSION;
use crate::machine::records::volumes::Volume;
use crate::machine::refusals::conflict;
use crate::machine::state::State;
use levee_probe::mutant;
use levee_proto::VolumeId;
use levee_proto::api::{Encryption, IMAGE_SNAPSHOT, JobKind, Problem, SiteRole};
use table::Rule;

impl State {
    /// Refuses an operation that the volume's conditions rule out.
    pub fn admit(&self, id: VolumeId, operation: Operation) -> Result<(), Problem> {
        self.refuse_in(id, operation, |condition| self.enforces(operation.rule(condition)))
    }

    /// The same for the volume as it will be once it is detached.
    pub(crate) fn admit_once_detached(&self, id: VolumeId, operation: Operation) -> Result<(), Problem> {
        let attachment = self.volume(id).and_then(attachment_condition);
        self.refuse_in(id, operation, |condition| {
            Some(condition) != attachment && self.enforces(operation.rule(condition))
        })
    }

    /// Applies the rules that the operation's command cannot. An unknown name is left to that command.
    pub fn admit_request(&self, name: &str, operation: Operation) -> Result<(), Problem> {
        let Ok(id) = self.user_volume_id(name) else { return Ok(()) };
        self.refuse_in(id, operation, |condition| operation.rule(condition) == Rule::RefusedByApi)
    }

    fn enforces(&self, rule: Rule) -> bool {
        match rule {
            Rule::Allowed | Rule::RefusedByApi => false,
            Rule::Refused => true,
            Rule::RefusedByNewLevels => self.level() >= ADMISSION,
        }
    }

    fn refuse_in(
        &self,
        id: VolumeId,
        operation: Operation,
        is_refused: impl Fn(VolumeCondition) -> bool,
    ) -> Result<(), Problem> {
        let is_ignored = |condition| {
            condition == VolumeCondition::Standby
                && !operation.is_refused_in(VolumeCondition::Primary)
                && mutant!("a standby is attached")
        };
        let mut refused = VolumeCondition::ALL.iter().copied().filter(|it| is_refused(*it) && !is_ignored(*it));
        match refused.find(|condition| self.is_in(id, *condition)) {
            Some(condition) => Err(conflict(self.explain_refusal(id, operation, condition))),
            None => Ok(()),
        }
    }

    pub(crate) fn is_in(&self, id: VolumeId, condition: VolumeCondition) -> bool {
        use VolumeCondition::*;
        let Some(volume) = self.volume(id) else { return false };
        let has_role = |role| self.replication_of(id).is_some_and(|group| group.role == role);
        let has_guest = || matches!(attachment_condition(volume), Some(Attached | Served));
        match condition {
            Primary => has_role(SiteRole::Primary),
            Standby => has_role(SiteRole::Standby),
            Demoted => has_role(SiteRole::Demoted),
            Superseded => has_role(SiteRole::Superseded) && !has_guest(),
            SupersededWithGuest => has_role(SiteRole::Superseded) && has_guest(),
            Image => volume.is_image(),
            KeyDeleted => self.encryption(id) == Some(Encryption::KeyDeleted),
            Protected => volume.protected,
            // Initiators log in again by themselves, with their caches and their reservations.
            Exported => volume.has_initiators(),
            Migrating => volume.migration.is_some() && !volume.is_borrowed(),
            Borrowed => volume.is_borrowed(),
            Importing => self.is_importing(id),
            InJob => self.job(id).is_some_and(|job| job.kind != JobKind::Import),
            Flattening => volume.history().flatten,
            Attached | Served | HeldByCommand | OpenedByCommand | Receiving => {
                attachment_condition(volume) == Some(condition)
            }
        }
    }

    /// The volume must be in the condition.
    fn explain_refusal(&self, id: VolumeId, operation: Operation, condition: VolumeCondition) -> String {
        use VolumeCondition::*;
        let (volume, what) = (&self.tables.volumes[&id], operation.participle());
        let name = &volume.name;
        match condition {
            Primary | Standby | Demoted | Superseded | SupersededWithGuest => self.explain_role(id, operation),
            Image => format!(
                "'{name}' is an image, which is read-only: clone it with `levee volume create NAME --from {name}`, \
                 attach {name}@{IMAGE_SNAPSHOT} to read it, or delete it with `levee image delete {name}`"
            ),
            KeyDeleted => format!("volume '{name}' cannot be read, because its key was deleted: delete the volume"),
            Protected => format!(
                "volume '{name}' is protected, so it cannot be {what}: run `levee volume unprotect {name}` first"
            ),
            Exported if operation == Operation::Migrate => {
                format!("volume '{name}' is used over iSCSI: to move it, drain its node and restart the target there")
            }
            Exported => format!(
                "volume '{name}' is used over iSCSI, so it cannot be {what}: stop its initiators, and remove them with \
                 `levee volume disallow {name} --all`"
            ),
            Migrating | Borrowed => format!(
                "volume '{name}' cannot be {what} while it is migrated to node '{}': wait, or run `levee volume \
                 migrate {name} --cancel`",
                self.node_name(volume.migration.as_ref().expect("it is migrating").target.node)
            ),
            Importing => match self.explain_blocking_import(id) {
                Some((why, advice)) => format!("{why}; {advice}"),
                None => format!(
                    "volume '{name}' is incomplete: an import by {} has not finished. If that command is gone, {}",
                    self.tables.jobs[&id].by,
                    volume.remedy_for_import()
                ),
            },
            InJob => format!("volume '{name}' is in use by {}: wait until that has finished", self.tables.jobs[&id].by),
            Flattening if volume.is_hidden() => {
                format!("volume '{name}' is being mirrored or restored: wait for that, or purge its clones")
            }
            Flattening => format!("volume '{name}' is being flattened: it can be {what} when that is done"),
            Attached | Served | HeldByCommand | OpenedByCommand | Receiving => {
                let node = self.node_name(volume.user().expect("it is attached").node);
                let advice = match operation {
                    Operation::Delete | Operation::DeleteImage | Operation::BeginJob => "detach it first".into(),
                    _ => format!("it can be {what} when it is detached"),
                };
                format!("volume '{name}' is attached to node '{node}': {advice}")
            }
        }
    }

    fn explain_role(&self, id: VolumeId, operation: Operation) -> String {
        let (name, what) = (&self.tables.volumes[&id].name, operation.participle());
        let group = self.replication_of(id).expect("it is replicated");
        let (role, group) = (group.role, &group.name);
        let leave = |remove: &str| {
            format!(
                "volume '{name}' belongs to replication group '{group}', so it cannot be {what}: {remove}, or run \
                 `levee replication delete {group}`"
            )
        };
        let why = match role {
            SiteRole::Primary => return leave(&format!("run `levee replication remove {group} {name}`")),
            // A promotion would not help.
            _ if operation.is_refused_in(VolumeCondition::Primary) => {
                return leave("remove it from the group at the primary site");
            }
            SiteRole::Standby => format!(
                "it is a standby; use `levee replication test {group}` for a copy, or `levee replication promote \
                 {group}`"
            ),
            SiteRole::Demoted => format!(
                "this site was demoted; promote the other site, or undo that with `levee replication promote {group} \
                 --force`"
            ),
            SiteRole::Superseded => format!("the other site was promoted; see `levee replication show {group}`"),
        };
        format!("volume '{name}' of replication group '{group}' cannot be {what}: {why}")
    }
}

/// The condition that its attachment puts the volume in. An attachment for repair gives way to every operation.
fn attachment_condition(volume: &Volume) -> Option<VolumeCondition> {
    volume.user().map(|_| match volume.temporary_use() {
        None if volume.target_attachment().is_some() => VolumeCondition::Served,
        None => VolumeCondition::Attached,
        Some(_) if volume.is_receiving() => VolumeCondition::Receiving,
        Some(used) if used.movable => VolumeCondition::OpenedByCommand,
        Some(_) => VolumeCondition::HeldByCommand,
    })
}
