//! Which operations a project's token may use, and where their requests name volumes and schedules.
//!
//! An operation that is not listed is closed to such tokens, so one that is added and forgotten tells them nothing.
//! The OpenAPI document marks the open ones with `x-project`.

/// How an operation is confined to a project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// It is about one project. `{name}` in its path and these fields of its body are names in that project, where `*`
    /// stands for each item of a list. A handler that lists something filters by the call's scope.
    Names(&'static [&'static str]),
    /// The same, but only cluster-wide callers may use it.
    Reserved,
    /// `{name}` in its path is a project, which has to be the token's own.
    OwnProject,
    /// It is about the cluster. Its handler leaves out what a project's token must not see.
    Reduced,
    Closed,
}

/// Operations whose bodies have no such names.
const WITHIN_PROJECT: &[&str] = &[
    "list_volumes",
    "get_volume",
    "delete_volume",
    "attach_volume",
    "detach_volume",
    "migrate_volume",
    "end_migration",
    "resume_volume",
    "resize_volume",
    "retype_volume",
    "flatten_volume",
    "set_volume_cold_policy",
    "pack_volume",
    "roll_back_volume",
    "check_rollback",
    "begin_job",
    "end_job",
    "list_snapshots",
    "list_volume_snapshots",
    "get_snapshot",
    "delete_snapshot",
    "update_snapshot",
    "rename_snapshot",
    "list_trash",
    "purge_volumes",
    "get_trash_policy",
    "update_volume",
    "list_images",
    "get_image",
    "delete_image",
    "list_schedules",
    "get_schedule",
    "delete_schedule",
    "run_schedule",
    "report_backups",
    "record_backup",
    "allow_initiator",
    "disallow_initiator",
    "disallow_initiators",
    "set_volume_sharing",
    "list_events",
    "watch_changes",
    "get_load",
    "get_load_history",
    "list_projects",
    "list_keys",
];

impl Rule {
    pub fn of(operation: &str) -> Rule {
        match operation {
            _ if WITHIN_PROJECT.contains(&operation) => Rule::Names(&[]),
            "create_volume" | "rename_volume" | "undelete_volume" => Rule::Names(&["name"]),
            "create_volumes" | "delete_volumes" => Rule::Names(&["volumes/*/name"]),
            "create_clones" => Rule::Names(&["name", "from/volume"]),
            "create_snapshots" => Rule::Names(&["snapshots/*/volume"]),
            "create_schedule" => Rule::Names(&["name", "volumes/*"]),
            "accept_loss" | "set_volume_qos" | "recover_epochs" => Rule::Reserved,
            "plan_salvage" | "salvage_volume" | "get_salvage_status" => Rule::Reserved,
            "claim_for_target" | "release_from_target" | "set_reservations" => Rule::Reserved,
            "get_project" | "get_project_qos" | "get_key" => Rule::OwnProject,
            "get_session" | "get_cluster" | "get_security" | "get_health" | "list_nodes" => Rule::Reduced,
            "list_volume_types" | "get_volume_type" => Rule::Reduced,
            _ => Rule::Closed,
        }
    }

    /// Whether a project's token may use the operation, given the role for it.
    pub fn is_open(self) -> bool {
        !matches!(self, Rule::Reserved | Rule::Closed)
    }

    /// Whether cluster-wide callers can confine it with the parameter `project`.
    pub fn takes_project(self) -> bool {
        matches!(self, Rule::Names(_) | Rule::Reserved)
    }
}
