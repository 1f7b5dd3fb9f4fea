//! Checks of names and texts that commands bring.

use crate::limits::{MAX_ADDRESS, MAX_REASON};
use crate::machine::refusals::invalid;
use levee_proto::api::{
    DEFAULT_PROJECT, MAX_NAME, Problem, is_valid_full_name, is_valid_name, plain_name, project_of, shown_name,
};

pub(crate) fn validate_name(what: &str, name: &str) -> Result<(), Problem> {
    if is_valid_name(name) {
        return Ok(());
    }
    let shown = shown_name(name);
    Err(invalid(format!(
        "'{shown}' cannot name a {what}: use at most {MAX_NAME} letters, digits, '.', '_' and '-', the first a letter \
         or digit"
    )))
}

/// For what belongs to a project: `NAME` or `PROJECT:NAME`.
pub(crate) fn validate_full_name(what: &str, name: &str) -> Result<(), Problem> {
    validate_name(what, plain_name(name))?;
    if is_valid_full_name(name) && project_of(name) != Some(DEFAULT_PROJECT) {
        return Ok(());
    }
    Err(invalid(format!(
        "'{}' cannot name a {what}: use PROJECT:NAME of at most {MAX_NAME} characters together, or NAME alone in the \
         default project",
        shown_name(name)
    )))
}

/// Nothing refers to something in another project, whose users would see its name.
pub(crate) fn validate_same_project(one: &str, other: &str) -> Result<(), Problem> {
    if project_of(one) == project_of(other) {
        return Ok(());
    }
    let (one, other) = (shown_name(one), shown_name(other));
    Err(invalid(format!("'{one}' and '{other}' are in different projects: use names of one project")))
}

pub(crate) fn validate_address(what: &str, text: &str) -> Result<(), Problem> {
    if text.is_empty() || text.len() > MAX_ADDRESS || text.chars().any(char::is_control) {
        return Err(invalid(format!("the {what} must be 1 to {MAX_ADDRESS} bytes of plain text")));
    }
    Ok(())
}

pub(crate) fn validate_reason(reason: &str) -> Result<(), Problem> {
    if reason.len() > MAX_REASON || reason.chars().any(char::is_control) {
        return Err(invalid(format!("a reason must be one line of at most {MAX_REASON} bytes")));
    }
    Ok(())
}
