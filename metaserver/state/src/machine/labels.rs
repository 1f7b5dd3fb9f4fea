//! Labels of volumes and snapshots. They mean nothing to the cluster, and nothing inherits them.

use crate::limits::MAX_LABELS;
use crate::machine::plain_text::validate_name;
use crate::machine::refusals::invalid;
use levee_proto::api::{MAX_NAME, Problem};
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;
/// A key without a value removes the label.
type Changes = BTreeMap<String, Option<String>>;

/// The most that one label adds to the weight of a command.
pub(crate) const LABEL_WEIGHT: usize = 2 * MAX_NAME;

pub(crate) fn validate_labels(labels: &Labels) -> Result<(), Problem> {
    validate_texts(MAX_LABELS, labels.keys(), labels.values())
}

pub(crate) fn validate_label_changes(changes: &Changes) -> Result<(), Problem> {
    // One request can remove all labels and set as many others.
    validate_texts(2 * MAX_LABELS, changes.keys(), changes.values().flatten())
}

pub(crate) fn changed_labels(labels: &Labels, changes: &Changes) -> Result<Labels, Problem> {
    let mut labels = labels.clone();
    for (key, value) in changes {
        match value {
            Some(value) => labels.insert(key.clone(), value.clone()),
            None => labels.remove(key),
        };
    }
    validate_labels(&labels).map(|()| labels)
}

fn validate_texts<'a>(
    most: usize,
    mut keys: impl ExactSizeIterator<Item = &'a String>,
    mut values: impl Iterator<Item = &'a String>,
) -> Result<(), Problem> {
    if keys.len() > most {
        return Err(invalid(format!("a volume can have at most {MAX_LABELS} labels")));
    }
    keys.try_for_each(|key| validate_name("label", key))?;
    values.try_for_each(|value| validate_name("label value", value))
}
